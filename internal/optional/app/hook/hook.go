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

	"github.com/lsnode/lsnode/internal/core/tokenenv"
	"github.com/lsnode/lsnode/internal/sys/notify"
)

// Kind is the type of event that triggers a hook.
type Kind string

// The event kinds. The command receives the value in LSNODE_EVENT.
const (
	Promote       Kind = "promote"        // this node is primary and its databases are writable
	Demote        Kind = "demote"         // this node is no longer primary
	PrimaryChange Kind = "primary-change" // the cluster has a new primary
)

// Event is an occurrence that triggers a hook.
type Event struct {
	Kind  Kind
	Epoch uint64
	Env   []string // "NAME=value" entries added to the process's environment
}

// Config configures a Runner.
type Config struct {
	Commands map[Kind]string // passed to /bin/sh -c; kinds without a command run nothing
	Timeout  time.Duration   // a command is killed after this time; default 30 s
	// Marker is the optional path of a file that exists from the promote hook until the matching demote hook.
	// If the node crashes in between, it finds the file at startup and runs the demote hook.
	Marker string
	// DataDir is the node's data directory, whose token file replaces an inherited token; see [tokenenv.ForChild].
	DataDir string
	// Ended, if set, is called after each command, with its error or nil. It must not block.
	Ended func(Event, error)
	// TimeLeft limits how long hook commands can delay a shutdown. It is called when Run's context is done, and
	// returns the total time allowed for the running and queued commands. If it is nil, only Timeout applies.
	TimeLeft func() time.Duration
	Logger   *slog.Logger // optional
}

// queueSize limits how many events can wait behind a slow command. If more arrive, the oldest are dropped.
const queueSize = 64

// Runner runs hooks. A nil *Runner does nothing. It is safe for concurrent use, but Run must be called only
// once.
type Runner struct {
	config Config

	mu    sync.Mutex
	queue []Event       // guarded by mu
	wake  chan struct{} // Wakes Run when an event is queued; buffered.
	last  Kind          // Promote or Demote, whichever was queued last; guarded by mu
}

// New returns a Runner for the user's hook commands, or nil if none is configured.
//
// The previous process may have exited after a promotion without finishing its "demote" hook. New detects that
// by the file at [Config.Marker], and queues the given event so that the hook runs now.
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
	if config.Ended == nil {
		config.Ended = func(Event, error) {}
	}
	r := &Runner{config: config, wake: make(chan struct{}, 1), last: Demote}
	if config.Marker == "" {
		return r, nil
	}
	_, err := os.Lstat(config.Marker)
	switch {
	case err == nil:
		r.last = Promote
		r.Enqueue(demote)
	case !errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("prepare hooks: %w", err)
	}
	return r, nil
}

// Enqueue queues an event without blocking. It ignores a Demote unless a Promote has been queued since the
// last Demote.
func (r *Runner) Enqueue(e Event) {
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
		r.config.Logger.Warn("hooks are too slow; skipping the oldest queued ones", "event", r.queue[0].Kind)
		r.queue = r.queue[excess:]
	}
	notify.Signal(r.wake)
}

// next removes and returns the oldest queued event, if any.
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

// Run runs the queued hooks until ctx is done and the queue is empty.
//
// Once ctx is done, [Config.TimeLeft] determines how much longer hooks may run. That limit can cut off the
// "demote" hook, which follows the loss of the primary role. If [Config.Marker] is set, that hook runs again at
// the next start.
func (r *Runner) Run(ctx context.Context) {
	if r == nil {
		return
	}
	working, end := context.WithCancelCause(context.Background())
	defer end(nil)
	if r.config.TimeLeft != nil {
		defer context.AfterFunc(ctx, func() { time.AfterFunc(r.config.TimeLeft(), func() { end(errStopping) }) })()
	}
	for {
		e, ok := r.next()
		if ok {
			r.runHook(working, e)
			continue
		}
		select {
		case <-r.wake:
		case <-ctx.Done():
			if e, ok = r.next(); !ok {
				return
			}
			r.runHook(working, e)
		}
	}
}

// errStopping means that a command was killed or skipped because the node is shutting down.
var errStopping = errors.New("the node's shutdown timeout expired")

// runHook runs the user's command for the event e until the command exits or ctx is done.
//
// Every promotion must be followed by a demote hook, even if lsnode crashes in between. runHook therefore
// creates the file [Config.Marker] before a promote hook, and removes it after a demote hook.
func (r *Runner) runHook(ctx context.Context, e Event) {
	if e.Kind == Promote {
		// Note the promotion on disk first. Even if the node crashes halfway through the promote hook, its next
		// start then runs the demote hook to clean up.
		r.setMarker(true)
	}
	if command := r.config.Commands[e.Kind]; command != "" {
		began := time.Now()
		env := tokenenv.ForChild(os.Environ(), append(e.Env, "LSNODE_EVENT="+string(e.Kind)), r.config.DataDir)
		err := run(ctx, command, env, r.config.Timeout, func(line string) {
			r.config.Logger.Info("hook says", "event", e.Kind, "line", line)
		})
		if err != nil {
			err = fmt.Errorf("run the %s hook: %w", e.Kind, err)
			r.config.Logger.Error("hook failed", "event", e.Kind, "took", time.Since(began), "error", err)
		} else {
			r.config.Logger.Info("hook done", "event", e.Kind, "took", time.Since(began))
		}
		r.config.Ended(e, err)
	}
	if e.Kind == Demote && ctx.Err() == nil {
		// No shutdown has interrupted the demote hook, so the next start need not repeat it.
		r.setMarker(false)
	}
}

// setMarker creates or removes the file [Config.Marker], which tells the next start of lsnode to run the demote
// hook. The running process does not depend on the file, so errors are only logged.
func (r *Runner) setMarker(promoted bool) {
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
		r.config.Logger.Warn("cannot record the promotion state for the next start", "error", err)
	}
}
