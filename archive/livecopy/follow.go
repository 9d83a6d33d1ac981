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
	Progress func(restore.Progress) // optional; receives the download progress while no replica exists yet
	Logger   *slog.Logger           // Default: slog.Default()
}

// ErrBehind means that a destination cannot update the replica. The destination has only an older state, a
// history that the cluster has discarded, or an unrelated history.
var ErrBehind = restore.ErrBehind

// pollTimeout is how long a poll may take before its destination is reported as unresponsive.
const pollTimeout = 5 * time.Second

// maxInitialPauses is the longest backoff between polls while there is no replica yet, as a multiple of
// Config.Interval.
const maxInitialPauses = 5

// MaxPauses is the longest backoff between polls, as a multiple of Config.Interval.
const MaxPauses = 60

// Status describes the state of a replica.
type Status struct {
	Path     string
	Position walstream.Position // position visible to readers; zero if there is no replica yet
	Time     time.Time          // commit time at Position; zero until this Follower has applied a change
	// Current is the time up to which the replica is known to have every archived commit, or zero if that is
	// unknown. It advances with each poll in which all destinations respond and the replica has the newest
	// state among them. While a destination does not respond, it advances only to the commit time of newly
	// applied commits.
	Current time.Time
	Anew    int // number of times that a download of the entire database was started for an existing replica
	Places  []PlaceStatus
}

// PlaceStatus reports whether a destination is readable.
type PlaceStatus struct {
	URL    string
	Err    error // why the destination cannot be followed, or that the replica's content is corrupt; nil if there is no problem
	Polled bool  // at least one poll of this destination has succeeded, failed or timed out
}

// Follower keeps a replica at an archive's newest state. Only one Run or Promote may be active at a time.
// The other methods are safe for concurrent use.
type Follower struct {
	cfg Config
	// timeout limits one poll, and grace is how long Promote waits for a slow destination. They equal
	// pollTimeout and [restore.ShortPatience], except in tests.
	timeout, grace time.Duration
	// committed is the commit time of the replica's position, if known. Only Run and Promote use it.
	committed time.Time

	mu      sync.Mutex
	status  Status          // guarded by mu
	changed notify.Notifier // notified whenever status is updated
}

// New returns a Follower. Call Run to start it.
func New(cfg Config) *Follower {
	if cfg.Interval <= 0 {
		cfg.Interval = time.Second
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.Default())
	f := &Follower{cfg: cfg, timeout: pollTimeout, grace: restore.ShortPatience, status: Status{Path: cfg.Path}}
	for _, p := range cfg.Places {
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

// Changed returns a channel that is closed at the next status update. An update may leave the status
// unchanged.
func (f *Follower) Changed() <-chan struct{} {
	return f.changed.Next()
}

func (f *Follower) update(change func(*Status)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(&f.status)
	f.changed.Notify()
}

// Run follows the archive until ctx is done, and then closes the replica. If the archive has no snapshot of the
// database yet, Run waits for one. If there is no replica and every destination fails for another reason, Run
// returns their errors. Once a replica exists, failed polls are retried. If the replica's path is unusable, the
// error may wrap [ErrFollowed], [ErrInTheWay], [ErrReleased] or [ErrReplaced]. The replica stays read-only
// after Run returns, and the next Run resumes from it.
func (f *Follower) Run(ctx context.Context) (err error) {
	l, err := openLive(ctx, f.cfg.Path, f.cfg.Logger)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.close(ctx)) }()
	f.update(func(s *Status) { s.Path, s.Position = l.path, l.position() })
	ctx, cancel := context.WithCancel(ctx) // ends the polls that are still running
	defer cancel()
	p := newPoller(f.cfg.Places, f.timeout)
	for delay := time.Duration(0); ctx.Err() == nil; p.sleep(ctx, delay) {
		p.start(ctx, l.head())
		p.await(ctx)
		if err := l.checkFile(ctx); err != nil && ctx.Err() == nil {
			return fmt.Errorf("follow to %s: %w", l.path, err)
		}
		moved := f.advance(ctx, l, p)
		if ctx.Err() != nil {
			break
		}
		s := f.evaluate(l, p)
		if l.db == nil && !slices.ContainsFunc(s.errs, worthWaiting) {
			return fmt.Errorf("follow to %s: %w", l.path, errors.Join(s.errs...))
		}
		f.publish(l, p, s)
		if delay = nextDelay(delay, f.cfg.Interval, moved); l.db == nil {
			delay = min(delay, maxInitialPauses*f.cfg.Interval)
		}
	}
	return nil
}

// worthWaiting reports whether to keep polling a destination that returned err while there is no replica yet.
// It is true if the first snapshot may still appear without the operator's help.
func worthWaiting(err error) bool {
	return err == nil || errors.Is(err, restore.ErrNoDatabase) || errors.Is(err, restore.ErrMissing) ||
		errors.Is(err, restore.ErrNoResponse)
}

// Promote verifies the replica's checksum, brings it to the newest state in the destinations, and turns it into
// an ordinary, writable database that is no longer followed. A corrupt replica is repaired from the archive,
// or else not promoted. At least one destination must be readable; Promote logs a warning for each of the
// others. Run must not be active.
func (f *Follower) Promote(ctx context.Context) error {
	l, err := openLive(ctx, f.cfg.Path, f.cfg.Logger)
	if err != nil {
		return err
	}
	if err = errors.Join(f.catchUp(ctx, l), l.closeReplica(context.WithoutCancel(ctx))); err == nil {
		if err = apply.Release(ctx, l.path); err == nil {
			err = os.RemoveAll(l.dir)
		}
	}
	if err = errors.Join(err, l.close(ctx)); err != nil {
		return fmt.Errorf("promote %s: %w", l.path, err)
	}
	return nil
}

// catchUp verifies the replica and updates it once. It returns nil if the replica is fit for promotion.
func (f *Follower) catchUp(ctx context.Context, l *live) error {
	if l.db != nil && !l.verified {
		if err := l.verify(ctx); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p := newPoller(f.cfg.Places, f.timeout)
	p.start(ctx, l.head())
	p.awaitAll(ctx, f.grace, func(url string) { f.cfg.Logger.Info("waiting for archive destination", "archive", url) })
	// Promote makes only one attempt. So give up early on a stalled download only if another destination is
	// left to try.
	usable := candidates(p.answers(), l.head())
	for n, i := range usable {
		if p.all[i].stallMax = f.grace; n == len(usable)-1 {
			p.all[i].stallMax = restore.Patience
		}
	}
	f.advance(ctx, l, p)
	f.update(func(s *Status) { s.Position = l.position() })
	if err := ctx.Err(); err != nil {
		return err
	}
	errs := f.evaluate(l, p).errs
	switch {
	case l.db == nil:
		return errors.Join(errs...)
	case !l.matchesPosition():
		return errors.Join(append(errs, fmt.Errorf("%w, and no destination could repair it", errContent))...)
	case len(usable) > 0 && (answer{head: l.head()}).superseded(p.all[usable[0]].answer.head):
		return fmt.Errorf("the replica's history was replaced by the one in %s, which cannot be read; "+
			"to make the replica writable as it is, run lsnode release: %w", p.all[usable[0]].URL, errors.Join(errs...))
	case !slices.ContainsFunc(errs, func(err error) bool { return err == nil || errors.Is(err, ErrBehind) }):
		return fmt.Errorf("%w; to make the replica writable without the archive, run lsnode release", errors.Join(errs...))
	}
	for i, err := range errs {
		if errors.Is(err, ErrBehind) {
			f.cfg.Logger.Warn("promoting the replica, which is newer than this destination", "path", l.path,
				"archive", p.all[i].URL, "position", l.position(), "destination_position", p.all[i].answer.head.Position)
		} else if err != nil {
			f.cfg.Logger.Warn("promoting the replica without this destination, which may hold newer commits", "path", l.path,
				"archive", p.all[i].URL, "error", err)
		}
	}
	return nil
}

// nextDelay returns the delay before the next poll, given the previous delay and whether the last poll
// found new data.
func nextDelay(before, interval time.Duration, moved bool) time.Duration {
	if moved || before == 0 {
		return interval
	}
	return min(2*before, MaxPauses*interval)
}

// evaluate assesses the replica's freshness after a round of polls, as assess does. It adds the errors of
// failed downloads, and an error if the replica's content does not match its position.
func (f *Follower) evaluate(l *live, p *poller) assessment {
	s := assess(p.answers(), l.head(), f.committed)
	intact := l.matchesPosition()
	if !intact {
		s.current = time.Time{}
	}
	for i, d := range p.all {
		if s.errs[i] = cmp.Or(s.errs[i], d.readErr); s.errs[i] == nil && l.db != nil && !intact {
			s.errs[i] = errContent
		}
	}
	return s
}

// publish updates the status after a round, and logs when a destination fails or recovers.
func (f *Follower) publish(l *live, p *poller, s assessment) {
	for i, d := range p.all {
		switch err := s.errs[i]; {
		case err != nil && !d.logged && l.db == nil:
			f.cfg.Logger.Warn("waiting for the first snapshot", "path", l.path, "archive", d.URL, "error", err)
		case err != nil && !d.logged:
			f.cfg.Logger.Warn("cannot follow this archive destination; retrying", "path", l.path, "archive", d.URL,
				"error", err)
		case err == nil && d.logged:
			f.cfg.Logger.Info("archive destination recovered", "path", l.path, "archive", d.URL)
		}
		d.logged = s.errs[i] != nil
	}
	f.update(func(status *Status) {
		status.Position = l.position()
		for i, d := range p.all {
			status.Places[i].Err, status.Places[i].Polled = s.errs[i], !d.answer.began.IsZero()
		}
		// If every destination answered, s.current is exact and replaces the old value even if that was later.
		// Otherwise it is an estimate from commit times, and may only advance the value.
		if !s.current.IsZero() && (s.complete || s.current.After(status.Current)) {
			status.Current = s.current
		}
	})
}
