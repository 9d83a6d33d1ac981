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

// Place is an archive destination that holds the database.
type Place struct {
	URL string
	// Open connects to the destination. The Follower calls it on each poll until one call succeeds, and then
	// reuses the result.
	Open func(context.Context) (*restore.Source, error)
}

// Config configures a [Follower].
type Config struct {
	Path   string  // path of the replica; required
	Places []Place // at least one is required
	// Interval is the delay after a poll that found new data. While polls find nothing, the delay doubles up to
	// [MaxPauses] times Interval. The default is one second.
	Interval time.Duration
	Progress func(restore.Progress) // optional; receives the progress of the initial restore
	Logger   *slog.Logger           // Default: slog.Default()
}

// ErrBehind means that the replica needs a full restore, but the destination has only an older state than
// the replica.
var ErrBehind = errors.New("the archive is older than the copy")

// MaxPauses is the longest backoff between polls, as a multiple of Config.Interval.
const MaxPauses = 60

// Status describes the state of a replica.
type Status struct {
	Path     string
	Position walstream.Position // position visible to readers; zero if there is no replica yet
	Time     time.Time          // commit time at Position; zero until this Follower has applied a change
	// Current is when the last successful poll started. The replica has everything that the polled destination
	// held at that time. Current is zero until a poll succeeds.
	Current time.Time
	Anew    int // number of times that an existing replica needed a download of the entire database
	Places  []PlaceStatus
}

// PlaceStatus reports whether a destination is readable.
type PlaceStatus struct {
	URL    string
	Err    error // error of the last poll, if any
	Polled bool  // at least one poll of this destination has finished, successfully or not
}

// Follower keeps a replica at an archive's newest state. Only one Run or Promote may be active at a time.
// The other methods are safe for concurrent use.
type Follower struct {
	cfg    Config
	places []*destination // used only by Run and Promote

	mu      sync.Mutex
	status  Status          // guarded by mu
	changed notify.Notifier // notified when status changes
}

// destination is a Place with its polling state.
type destination struct {
	Place
	trail *restore.Trail // nil until Open succeeds
	next  time.Time      // time of the next poll
	pause time.Duration
	err   error // error of the last poll
}

// New returns a Follower. Call Run to start it.
func New(cfg Config) *Follower {
	if cfg.Interval <= 0 {
		cfg.Interval = time.Second
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.Default())
	f := &Follower{cfg: cfg, status: Status{Path: cfg.Path}}
	for _, p := range cfg.Places {
		f.places = append(f.places, &destination{Place: p})
		f.status.Places = append(f.status.Places, PlaceStatus{URL: p.URL})
	}
	return f
}

// Status returns the current status.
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

// Run follows the archive until ctx is done, and then closes the replica. If there is no replica yet and
// every destination fails, Run returns their errors. Once a replica exists, failed polls are retried. If
// the replica's path is unusable, the error may wrap [ErrFollowed], [ErrInTheWay], [ErrReleased] or
// [ErrReplaced]. The replica stays read-only after Run returns, and the next Run resumes from it.
func (f *Follower) Run(ctx context.Context) (err error) {
	l, err := openLive(ctx, f.cfg.Path, f.cfg.Logger)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.close(ctx)) }()
	f.update(func(s *Status) { s.Path, s.Position = l.path, l.position() })
	for {
		w := slices.MinFunc(f.places, func(a, b *destination) int { return a.next.Compare(b.next) })
		select {
		case <-time.After(time.Until(w.next)):
		case <-ctx.Done():
			return nil
		}
		if err := l.checkNotReplaced(); err != nil {
			return fmt.Errorf("follow to %s: %w", l.path, err)
		}
		began := time.Now()
		moved, err := f.poll(ctx, l, w)
		if ctx.Err() != nil {
			return nil
		}
		prevErr := w.err
		w.err = err
		if l.db == nil {
			if err := f.allFailed(); err != nil {
				return fmt.Errorf("follow to %s: %w", l.path, err)
			}
		}
		f.recordPoll(l, w, began, prevErr)
		w.pause = nextDelay(w.pause, f.cfg.Interval, moved)
		if err != nil { // After a failure, wait at least as long as the failed poll took.
			w.pause = max(w.pause, time.Since(began))
		}
		w.next = time.Now().Add(w.pause)
	}
}

// Promote brings the replica to the newest state in the destinations and turns it into an ordinary,
// writable database that is no longer followed. At least one destination must respond. Run must not be
// active.
func (f *Follower) Promote(ctx context.Context) (err error) {
	l, err := openLive(ctx, f.cfg.Path, f.cfg.Logger)
	if err != nil {
		return err
	}
	for _, w := range f.places {
		for moved := true; moved && w.err == nil; {
			moved, w.err = f.poll(ctx, l, w)
		}
		if w.err != nil {
			f.cfg.Logger.Warn("the copy is promoted without what this place may have", "path", l.path, "archive", w.URL,
				"error", w.err)
		}
	}
	f.update(func(s *Status) { s.Position = l.position() })
	if err = f.allFailed(); err != nil {
		err = fmt.Errorf("%w; lsnode release makes it an ordinary database as it is", err)
	}
	if err = errors.Join(err, ctx.Err(), l.closeReplica(ctx)); err == nil {
		if err = apply.Release(ctx, l.path); err == nil {
			err = os.RemoveAll(l.dir)
		}
	}
	if err = errors.Join(err, l.close(ctx)); err != nil {
		return fmt.Errorf("promote %s: %w", l.path, err)
	}
	return nil
}

// allFailed returns the destinations' errors if the last poll of each one failed, and nil otherwise.
func (f *Follower) allFailed() error {
	var errs []error
	for _, w := range f.places {
		if w.err == nil {
			return nil
		}
		errs = append(errs, w.err)
	}
	return errors.Join(errs...)
}

// nextDelay returns the delay before the next poll, given the previous delay and whether the last poll
// found new data.
func nextDelay(before, interval time.Duration, moved bool) time.Duration {
	if moved || before == 0 {
		return interval
	}
	return min(2*before, MaxPauses*interval)
}

// recordPoll updates the status after a poll that started at began, and logs when a destination fails or
// recovers. prevErr is the error of the previous poll.
func (f *Follower) recordPoll(l *live, w *destination, began time.Time, prevErr error) {
	switch {
	case w.err != nil && prevErr == nil:
		f.cfg.Logger.Warn("the copy can't follow the archive; it is tried again", "path", l.path, "archive", w.URL,
			"error", w.err)
	case w.err == nil && prevErr != nil:
		f.cfg.Logger.Info("the copy follows the archive again", "path", l.path, "archive", w.URL)
	}
	f.update(func(s *Status) {
		place := &s.Places[slices.Index(f.places, w)]
		place.Err, place.Polled = w.err, true
		if s.Position = l.position(); w.err == nil {
			s.Current = began
		}
	})
}

// poll brings the replica to the newest state in one destination. moved reports whether it applied
// anything.
func (f *Follower) poll(ctx context.Context, l *live, w *destination) (moved bool, err error) {
	if w.trail == nil {
		source, err := w.Open(ctx)
		if err != nil {
			return false, err
		}
		w.trail = restore.NewTrail(source)
	}
	start := l.position()
	// The loop repeats if the replica's content does not match the archive. It then plans from the zero
	// position, which forces a full restore.
	for at := start; ; at = (walstream.Position{}) {
		plan, why, err := w.trail.Next(ctx, at)
		switch {
		case err != nil:
			return false, err
		case plan == nil && l.matchesPosition():
			return false, nil
		case plan == nil:
			f.cfg.Logger.Warn("the copy is not what the archive has at its position", "path", l.path, "position", at)
			continue
		// Refuse a full restore that would move the replica back to an earlier transaction.
		case at != start && plan.TXID < start.TXID:
			return false, fmt.Errorf("%w: it ends with transaction %d, and the copy had %d", ErrBehind, plan.TXID, start.TXID)
		}
		err = f.applyPlan(ctx, l, w.trail, plan, why)
		if plan.After != 0 && (errors.Is(err, apply.ErrChecksum) || errors.Is(err, apply.ErrPageSize)) {
			f.cfg.Logger.Warn("what is new in the archive does not fit the copy", "path", l.path, "position", at, "error", err)
			continue
		}
		return err == nil, err
	}
}

// applyPlan downloads the pages of a plan and applies them to the replica. If the plan restores the entire
// database into an existing replica, the argument why is logged as the reason. A nil why means that the
// full restore is the smaller download.
func (f *Follower) applyPlan(ctx context.Context, l *live, trail *restore.Trail, plan *restore.Plan, why error) (err error) {
	if plan.After == 0 && l.db != nil {
		if why == nil {
			why = errors.New("that is less than what has changed")
		}
		f.cfg.Logger.Warn("the whole database is read from the archive, and the pages that differ become one transaction",
			"path", l.path, "position", l.position(), "to", plan.TXID, "bytes", plan.Bytes(), "reason", why)
		f.update(func(s *Status) { s.Anew++ })
	}
	var progress func(restore.Progress)
	if l.db == nil {
		progress = f.cfg.Progress
		defer func() {
			if err == nil {
				f.cfg.Logger.Info("the copy is there, and follows the archive", "path", l.path, "position", l.position())
			}
		}()
	}
	got, err := fetch(ctx, trail, plan, l.dir, progress)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, got.close()) }()
	if err := l.applyFetched(ctx, got); err != nil {
		return err
	}
	f.cfg.Logger.Debug("the copy has moved on", "path", l.path, "position", l.position(), "objects", got.Objects,
		"bytes", got.Bytes)
	f.update(func(s *Status) { s.Position, s.Time = l.position(), got.Time })
	return nil
}
