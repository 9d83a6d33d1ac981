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
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
)

// Destination is an archive destination, such as a bucket or a directory, that holds the database.
type Destination struct {
	URL string
	// Open connects to the destination. The Follower calls it on each poll until one call succeeds, and then
	// reuses the result.
	Open func(context.Context) (*restore.Source, error)
}

// Config configures a [Follower].
type Config struct {
	Path         string        // path of the replica; required
	Destinations []Destination // at least one is required
	// Interval is the delay after a poll that found new data. The default is one second. While polls find
	// nothing, the delay grows exponentially, up to Interval * [MaxPauses].
	Interval time.Duration
	Progress func(restore.Progress) // optional; receives the download progress while no replica exists yet
	Logger   *slog.Logger           // Default: slog.Default()
}

// ErrBehind means that an archive store cannot update the replica, because the store is out of date or holds a
// different timeline.
var ErrBehind = restore.ErrBehind

// pollTimeout is how long a poll may take before its destination is reported as unresponsive.
const pollTimeout = 5 * time.Second

// maxInitialPauses is the longest pause between polls, as a multiple of Config.Interval, while waiting for a
// database to appear in the archive.
const maxInitialPauses = 5

// MaxPauses is the longest backoff between polls, as a multiple of Config.Interval.
const MaxPauses = 60

// Status describes the state of a replica.
type Status struct {
	Path     string
	Position walstream.Position // position visible to readers; zero if there is no replica yet
	Time     time.Time          // commit time at Position; zero until this Follower has applied a change
	// The Current field says how fresh the replica is: it has every commit that was archived before this time.
	// The time is zero if unknown.
	//
	// Successful polls normally advance the time, even for an idle database. An unreachable archive store may
	// hold newer commits, so during such an outage the time advances no further than the replica's last commit.
	Current      time.Time
	Anew         int // number of times that a download of the entire database was started for an existing replica
	Destinations []DestinationStatus
}

// DestinationStatus reports whether a destination is readable.
type DestinationStatus struct {
	URL string
	// Err says why the replica cannot follow this archive destination, or is nil if there is no problem. It is
	// also set if the replica's content does not match its checksum.
	Err    error
	Polled bool // at least one poll of this destination has succeeded, failed or timed out
}

// Follower keeps a replica at an archive's newest state. Only one Run or Promote may be active at a time.
// The other methods are safe for concurrent use.
type Follower struct {
	cfg Config
	// The timeout field limits how long a poll may take before its archive store is reported as unresponsive.
	//
	// The grace field applies to [Follower.Promote], which updates the replica one last time before making it
	// writable. It limits the wait for a slow store when another store is available.
	//
	// Tests override both fields.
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
	for _, p := range cfg.Destinations {
		f.status.Destinations = append(f.status.Destinations, DestinationStatus{URL: p.URL})
	}
	return f
}

// Status returns the current status.
func (f *Follower) Status() Status {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.status
	s.Destinations = slices.Clone(s.Destinations)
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

// Run follows the archive until ctx is done, and then closes the replica. The replica stays read-only after Run
// returns, and the next Run resumes from it.
//
// While there is no replica, Run waits for destinations that do not respond or have no snapshot of the database
// yet. If every destination fails for another reason, Run returns their errors. Once a replica exists, failed
// polls are retried. If the replica's path is unusable, the error may wrap [ErrFollowed], [ErrInTheWay],
// [ErrReleased] or [ErrReplaced].
func (f *Follower) Run(ctx context.Context) (err error) {
	l, err := openLive(ctx, f.cfg.Path, f.cfg.Logger)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.close(ctx)) }()
	f.update(func(s *Status) { s.Path, s.Position = l.path, l.position() })
	ctx, cancel := context.WithCancel(ctx) // ends the polls that are still running
	defer cancel()
	p := newPoller(f.cfg.Destinations, f.timeout)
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

// worthWaiting reports whether to keep waiting for an archive to deliver the first copy of the database. err is
// that archive's latest error. A nil err means only that nothing has failed so far, so the result is then true.
func worthWaiting(err error) bool {
	return err == nil || errors.Is(err, restore.ErrNoDatabase) || errors.Is(err, restore.ErrMissing) ||
		errors.Is(err, restore.ErrNoResponse)
}

// Promote turns the replica into an ordinary, writable database that no longer follows the archive. It first
// verifies the replica's checksum and updates the replica to the newest readable state in the archive. It
// repairs a corrupt replica from the archive, and fails if it cannot. At least one archive destination must be
// readable. Promote logs a warning for each unreadable one. Run must not be active.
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

// catchUp verifies the replica's checksum and updates the replica from the archive once. It returns nil if
// [Follower.Promote] may go on to make the replica a writable database.
func (f *Follower) catchUp(ctx context.Context, l *live) error {
	if l.db != nil && !l.verified {
		if err := l.verify(ctx, false); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p := newPoller(f.cfg.Destinations, f.timeout)
	p.start(ctx, l.head())
	p.awaitAll(ctx, f.grace, func(url string) { f.cfg.Logger.Info("waiting for archive destination", "archive", url) })
	// The update below tries the archive destinations in order, and does not return to one that has failed. Use
	// a short stall timeout while another destination remains as a fallback. The last destination has no
	// fallback, so give it a much longer timeout.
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
	if moved {
		return interval
	}
	return backoff.Double(before, interval, MaxPauses*interval)
}

// The evaluate method assesses how fresh the replica is and which archive destinations have problems. Each
// destination gets the first of these errors that applies:
//   - The error from polling the destination.
//   - [ErrBehind], if the destination holds a timeline that the replica cannot follow. A destination that
//     merely lags also gets this error, unless another one is at the replica's position.
//   - The error from updating the replica from the destination.
//   - errContent, if the replica itself is corrupt.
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

// publish updates the Follower's status with the replica's position and with the freshness and errors in s. It
// also logs when an archive store fails or recovers.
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
			status.Destinations[i].Err, status.Destinations[i].Polled = s.errs[i], !d.answer.began.IsZero()
		}
		// Publish the time up to which the replica is known to be up to date. If a store did not respond, the
		// new value is just the time of the replica's last commit, which may be long ago. In that case, do not
		// move the published time backward.
		if !s.current.IsZero() && (s.complete || s.current.After(status.Current)) {
			status.Current = s.current
		}
	})
}
