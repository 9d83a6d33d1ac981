package hook

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/lsnode/lsnode/walstream/nudge"
)

// Kind is what has happened.
type Kind string

// The kinds, as LSNODE_EVENT has them.
const (
	Promote       Kind = "promote"        // this node is primary, its databases are open for writing
	Demote        Kind = "demote"         // it is primary no longer
	PrimaryChange Kind = "primary-change" // the cluster has another primary
)

// Event is something to run a command for.
type Event struct {
	Kind Kind
	Env  []string // "NAME=value", beside the process's own environment
}

// Config says what is run.
type Config struct {
	Commands map[Kind]string // for /bin/sh -c; a kind without one: nothing is run
	Timeout  time.Duration   // after which a command is killed; default 30 s
	Marker   string          // path of the file that says that Promote was told last; default none
	// Failed is told of each command that fails, with why. It must not block.
	// Default: nobody.
	Failed func(Kind, error)
	// Left returns for how long commands may go on once Run's ctx has ended; it is asked then.
	// Default: each for its timeout.
	Left   func() time.Duration
	Logger *slog.Logger // default none
}

// queueSize bounds what waits for a command that takes long. More than this is
// only told by somebody whose role changes all the time.
const queueSize = 64

// Runner runs commands. A nil *Runner runs none. Its methods are safe for
// concurrent use, but Run is called once.
type Runner struct {
	config Config

	mu    sync.Mutex
	queue []Event       // guarded by mu
	more  chan struct{} // holds a token when the queue has grown; buffered
	last  Kind          // Promote or Demote, whichever was told last; guarded by mu
}

// New returns a runner, or nil if no command is configured. demote is told first
// if an earlier life of this node was promoted when it was killed.
func New(config Config, demote Event) (*Runner, error) {
	some := false
	for _, command := range config.Commands {
		some = some || command != ""
	}
	if !some {
		return nil, nil
	}
	config.Timeout = cmp.Or(config.Timeout, 30*time.Second)
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	if config.Failed == nil {
		config.Failed = func(Kind, error) {}
	}
	r := &Runner{config: config, more: make(chan struct{}, 1), last: Demote}
	if config.Marker == "" {
		return r, nil
	}
	_, err := os.Lstat(config.Marker)
	switch {
	case err == nil:
		r.last = Promote
		r.Tell(demote)
	case !errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("prepare hooks: %w", err)
	}
	return r, nil
}

// Tell puts an event into the queue and does not wait. A demotion without a
// promotion before it is none.
func (r *Runner) Tell(e Event) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if e.Kind == Demote && r.last == Demote {
		return
	}
	if e.Kind != PrimaryChange {
		r.last = e.Kind
	}
	r.queue = append(r.queue, e)
	if excess := len(r.queue) - queueSize; excess > 0 {
		r.config.Logger.Warn("commands take too long: some are not run", "event", r.queue[0].Kind)
		r.queue = r.queue[excess:]
	}
	nudge.Send(r.more)
}

// next takes an event from the queue.
func (r *Runner) next() (Event, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.queue) == 0 {
		return Event{}, false
	}
	e := r.queue[0]
	r.queue = r.queue[1:]
	return e, true
}

// Run runs commands until ctx ends and what was told before that was run as well:
// a node that stops in order still has its demotion told. What [Config.Left] doesn't leave
// time for is killed or not run; a demotion is then told at the next start.
func (r *Runner) Run(ctx context.Context) {
	if r == nil {
		return
	}
	working, end := context.WithCancelCause(context.Background())
	defer end(nil)
	if r.config.Left != nil {
		defer context.AfterFunc(ctx, func() { time.AfterFunc(r.config.Left(), func() { end(errStopping) }) })()
	}
	for {
		e, ok := r.next()
		if ok {
			r.one(working, e)
			continue
		}
		select {
		case <-r.more:
		case <-ctx.Done():
			if e, ok = r.next(); !ok {
				return
			}
			r.one(working, e)
		}
	}
}

// errStopping says that a command was cut off, or left out, since the node ends.
var errStopping = errors.New("the node stops, and there is no more time")

// one runs the command of one event, to its end or that of ctx.
func (r *Runner) one(ctx context.Context, e Event) {
	if e.Kind == Promote {
		r.mark(true) // before: the command may have done half of it when we are killed
	}
	if command := r.config.Commands[e.Kind]; command != "" {
		began := time.Now()
		err := run(ctx, command, append(e.Env, "LSNODE_EVENT="+string(e.Kind)), r.config.Timeout, func(line string) {
			r.config.Logger.Info("hook says", "event", e.Kind, "line", line)
		})
		if err != nil {
			err = fmt.Errorf("run the command for %s: %w", e.Kind, err)
			r.config.Logger.Error("hook failed", "event", e.Kind, "took", time.Since(began), "error", err)
			r.config.Failed(e.Kind, err)
		} else {
			r.config.Logger.Info("hook done", "event", e.Kind, "took", time.Since(began))
		}
	}
	if e.Kind == Demote && ctx.Err() == nil {
		r.mark(false) // after: else what it could not do is forgotten
	}
}

// mark makes or removes the file. Without it, a demotion after a kill would not be
// told; nothing else depends on it.
func (r *Runner) mark(promoted bool) {
	if r.config.Marker == "" {
		return
	}
	var err error
	if promoted {
		err = os.WriteFile(r.config.Marker, []byte("promoted\n"), 0o600)
	} else if err = os.Remove(r.config.Marker); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err != nil {
		r.config.Logger.Warn("note for the next start whether this node is promoted", "error", err)
	}
}
