package livecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/notify"
)

// Place is one of the places in which an archive has the database.
type Place struct {
	URL  string
	Open func(context.Context) (*restore.Source, error) // until it succeeds
}

// Config says what is followed, and where to.
type Config struct {
	Path   string  // of the copy. Required
	Places []Place // one or more. Required
	// Interval is how long to wait after something has come. While nothing comes the pauses grow to
	// [MaxPauses] times that. Default: one second.
	Interval time.Duration
	Progress func(restore.Progress) // is told how far the first copy is. Default: nobody
	Logger   *slog.Logger           // Default: slog.Default()
}

// ErrBehind says that a place has an older state than the copy, which has to be made good from one.
var ErrBehind = errors.New("the archive is older than the copy")

// MaxPauses is how many intervals the longest pause has.
const MaxPauses = 60

// Status is what is known of a copy.
type Status struct {
	Path     string
	Position walstream.Position // that readers see; zero: there is no copy yet
	Time     time.Time          // of its newest commit; zero: not known since the start
	// Current is when the copy was last known to have all that a place had; zero: not since the start.
	Current time.Time
	Anew    int // times that the whole database had to be read, since nothing led on
	Places  []PlaceStatus
}

// PlaceStatus says whether a place of the archive can be read.
type PlaceStatus struct {
	URL    string
	Err    error // of the last poll; nil: it succeeded, or there was none
	Polled bool  // at least one poll has ended
}

// Follower keeps a copy at an archive's newest state. One Run at a time may be called; all else at any time.
type Follower struct {
	cfg    Config
	places []*watched // of Run

	mu      sync.Mutex
	status  Status          // guarded by mu
	changed notify.Notifier // notified when status changes
}

// watched is a place with what Run knows of it.
type watched struct {
	Place
	trail *restore.Trail // nil: it could not be opened yet
	next  time.Time      // when to look again
	pause time.Duration
	err   error // of the last look
}

// New returns a follower that does nothing yet.
func New(cfg Config) *Follower {
	if cfg.Interval <= 0 {
		cfg.Interval = time.Second
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.Default())
	f := &Follower{cfg: cfg, status: Status{Path: cfg.Path}}
	for _, p := range cfg.Places {
		f.places = append(f.places, &watched{Place: p})
		f.status.Places = append(f.status.Places, PlaceStatus{URL: p.URL})
	}
	return f
}

// Status returns what is known now.
func (f *Follower) Status() Status {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.status
	s.Places = slices.Clone(s.Places)
	return s
}

// Changed returns a channel that is closed when the status next changes.
func (f *Follower) Changed() <-chan struct{} {
	return f.changed.Next()
}

func (f *Follower) update(change func(*Status)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(&f.status)
	f.changed.Notify()
}

// Run follows until ctx ends, and returns nil then. While there is no copy yet, it is an error that none can be
// made; later what fails is tried again. Other errors wrap [ErrFollowed], [ErrInTheWay], [ErrReleased] or
// [ErrReplaced]. The copy stays, read-only, and the next Run goes on with it.
func (f *Follower) Run(ctx context.Context) (err error) {
	l, err := openLive(ctx, f.cfg.Path, f.cfg.Logger)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.close(ctx)) }()
	f.update(func(s *Status) { s.Path, s.Position = l.path, l.at() })
	for {
		w := slices.MinFunc(f.places, func(a, b *watched) int { return a.next.Compare(b.next) })
		select {
		case <-time.After(time.Until(w.next)):
		case <-ctx.Done():
			return nil
		}
		if err := l.inPlace(); err != nil {
			return fmt.Errorf("follow to %s: %w", l.path, err)
		}
		began := time.Now()
		moved, err := f.look(ctx, l, w)
		if ctx.Err() != nil {
			return nil
		}
		was := w.err
		w.err = err
		if l.db == nil {
			if err := f.hopeless(); err != nil {
				return fmt.Errorf("follow to %s: %w", l.path, err)
			}
		}
		f.note(l, w, began, was)
		w.pause = pause(w.pause, f.cfg.Interval, moved)
		if err != nil { // what has taken long in vain is not to be tried all the time
			w.pause = max(w.pause, time.Since(began))
		}
		w.next = time.Now().Add(w.pause)
	}
}

// Promote brings the copy to the newest state that the places have, and makes it an ordinary database, to which
// applications can write and which is followed no more. At least one place has to answer. No Run may be on.
func (f *Follower) Promote(ctx context.Context) (err error) {
	l, err := openLive(ctx, f.cfg.Path, f.cfg.Logger)
	if err != nil {
		return err
	}
	for _, w := range f.places {
		for moved := true; moved && w.err == nil; {
			moved, w.err = f.look(ctx, l, w)
		}
		if w.err != nil {
			f.cfg.Logger.Warn("the copy is promoted without what this place may have", "path", l.path, "archive", w.URL,
				"error", w.err)
		}
	}
	f.update(func(s *Status) { s.Position = l.at() })
	if err = f.hopeless(); err != nil {
		err = fmt.Errorf("%w; lsnode release makes it an ordinary database as it is", err)
	}
	if err = errors.Join(err, ctx.Err(), l.shut(ctx)); err == nil {
		if err = apply.Release(ctx, l.path); err == nil {
			err = os.RemoveAll(l.dir)
		}
	}
	if err = errors.Join(err, l.close(ctx)); err != nil {
		return fmt.Errorf("promote %s: %w", l.path, err)
	}
	return nil
}

// hopeless returns why no place could be used, once every one was asked.
func (f *Follower) hopeless() error {
	var errs []error
	for _, w := range f.places {
		if w.err == nil {
			return nil
		}
		errs = append(errs, w.err)
	}
	return errors.Join(errs...)
}

// pause returns how long to wait after a look, by how long it was before.
func pause(before, interval time.Duration, moved bool) time.Duration {
	if moved || before == 0 {
		return interval
	}
	return min(2*before, MaxPauses*interval)
}

// note takes down how a look went that began then; was is the error of the one before.
func (f *Follower) note(l *live, w *watched, began time.Time, was error) {
	switch {
	case w.err != nil && was == nil:
		f.cfg.Logger.Warn("the copy can't follow the archive; it is tried again", "path", l.path, "archive", w.URL,
			"error", w.err)
	case w.err == nil && was != nil:
		f.cfg.Logger.Info("the copy follows the archive again", "path", l.path, "archive", w.URL)
	}
	f.update(func(s *Status) {
		place := &s.Places[slices.Index(f.places, w)]
		place.Err, place.Polled = w.err, true
		if s.Position = l.at(); w.err == nil {
			s.Current = began
		}
	})
}

// look brings the copy to the newest state that a place has. moved tells whether it had anything new.
func (f *Follower) look(ctx context.Context, l *live, w *watched) (moved bool, err error) {
	if w.trail == nil {
		source, err := w.Open(ctx)
		if err != nil {
			return false, err
		}
		w.trail = restore.NewTrail(source)
	}
	stood := l.at()
	for at := stood; ; at = (walstream.Position{}) { // the second time whatever it holds
		plan, why, err := w.trail.Next(ctx, at)
		switch {
		case err != nil:
			return false, err
		case plan == nil && l.sure():
			return false, nil
		case plan == nil:
			f.cfg.Logger.Warn("the copy is not what the archive has at its position", "path", l.path, "position", at)
			continue
		case at != stood && plan.TXID < stood.TXID: // readers would go back
			return false, fmt.Errorf("%w: it ends with transaction %d, and the copy had %d", ErrBehind, plan.TXID, stood.TXID)
		}
		err = f.take(ctx, l, w.trail, plan, why)
		if plan.After != 0 && (errors.Is(err, apply.ErrChecksum) || errors.Is(err, apply.ErrPageSize)) {
			f.cfg.Logger.Warn("what is new in the archive does not fit the copy", "path", l.path, "position", at, "error", err)
			continue
		}
		return err == nil, err
	}
}

// take executes a plan. why says what kept the copy from being led on.
func (f *Follower) take(ctx context.Context, l *live, trail *restore.Trail, plan *restore.Plan, why error) (err error) {
	if plan.After == 0 && l.db != nil {
		if why == nil {
			why = errors.New("that is less than what has changed")
		}
		f.cfg.Logger.Warn("the whole database is read from the archive, and the pages that differ become one transaction",
			"path", l.path, "position", l.at(), "to", plan.TXID, "bytes", plan.Bytes(), "reason", why)
		f.update(func(s *Status) { s.Anew++ })
	}
	var progress func(restore.Progress)
	if l.db == nil {
		progress = f.cfg.Progress
		defer func() {
			if err == nil {
				f.cfg.Logger.Info("the copy is there, and follows the archive", "path", l.path, "position", l.at())
			}
		}()
	}
	got, err := fetch(ctx, trail, plan, l.dir, progress)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, got.close()) }()
	if err := l.take(ctx, got); err != nil {
		return err
	}
	f.cfg.Logger.Debug("the copy has moved on", "path", l.path, "position", l.at(), "objects", got.Objects,
		"bytes", got.Bytes)
	f.update(func(s *Status) { s.Position, s.Time = l.at(), got.Time })
	return nil
}
