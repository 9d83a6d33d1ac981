package archiving

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/fanout"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
	"golang.org/x/sync/errgroup"
)

// WithArchiver runs a callback with the primary's archiver. It first copies the named database's latest commits
// from the WAL to the transaction log, which the archiver uploads. The callback's context is canceled when this
// node stops being primary. op names the operation in errors.
//
// WithArchiver fails if this node is not the primary, has no archive, or cannot read the database's commits.
func (a *Archives) WithArchiver(ctx context.Context, op, name string,
	do func(context.Context, *fanout.Archiver) error) error {
	r, err := a.Role.Serving(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("%s %s: %w", op, name, err)
	case r.Archiver == nil:
		return fmt.Errorf("%s %s: %w: this node has no archive; start it with --archive URL", op, name, api.ErrRefused)
	}
	d := a.Databases.Known(name)
	if d == nil {
		return fmt.Errorf("%s %s: %w", op, name, api.ErrUnknownDatabase)
	}
	if _, err := d.Flush(ctx); err != nil {
		return fmt.Errorf("%s %s: %w", op, name, err)
	}
	defer d.Pacing.Waiting()() // The archive may need its first snapshot.
	ctx, cancel := r.Within(ctx)
	defer cancel()
	err = do(ctx, r.Archiver)
	if errors.Is(err, archiver.ErrUnknown) || err != nil && r.Ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", api.ErrNotServed, err)
	}
	return err
}

// Snapshot implements [httpapi.Backend].
func (a *Archives) Snapshot(ctx context.Context, name string) (api.Snapshotted, error) {
	var (
		pos walstream.Position
		url string
	)
	if d := a.Databases.Known(name); d != nil {
		defer d.Pacing.Requested()()
	}
	err := a.WithArchiver(ctx, "archive a snapshot of", name, func(ctx context.Context, a *fanout.Archiver) (err error) {
		url, pos, err = a.Snapshot(ctx, name)
		return err
	})
	if err != nil {
		return api.Snapshotted{}, err
	}
	return api.Snapshotted{Database: name, TXID: pos.TXID.String(), Checksum: pos.Checksum.String(), Archive: url}, nil
}

const (
	// finalFlushTimeout is the minimum time that shutdown allows for the last uploads.
	finalFlushTimeout = 3 * time.Second
	// finalFlushConcurrency limits how many databases are flushed concurrently at shutdown.
	finalFlushConcurrency = 16
	// maxFinalChecks is the number of databases up to which shutdown looks even for the idle ones in the store. With
	// more, there is no time for that, and the recorded progress has to suffice.
	maxFinalChecks = 8
)

// Archived blocks until at least one destination has all commits made to the database before the call,
// regardless of the archiving interval. It fails unless this node is the primary. It implements
// [httpapi.Backend.Archived].
func (a *Archives) Archived(ctx context.Context, name string) error {
	return a.WithArchiver(ctx, "archive", name, func(ctx context.Context, destinations *fanout.Archiver) error {
		d, pos := a.Databases.Known(name), a.TXLog.Last(name)
		err := destinations.FlushVerified(ctx, name)
		if err == nil && d != nil {
			d.LastArchived.Store(&pos)
		}
		return err
	})
}

// FlushOnShutdown is like [Archives.Flush] for a primary that stops without a successor, because its disk may
// disappear with it. Its timeout is the given duration or finalFlushTimeout, whichever is longer.
func (a *Archives) FlushOnShutdown(r *role.Session, left time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), max(finalFlushTimeout, left))
	defer cancel()
	if r.Archiver == nil {
		return nil
	}
	a.awaitConsolidation(ctx, r, min(finalFlushTimeout, left/2))
	var damage error
	began := time.Now()
	err := a.Flush(ctx, r)
	deadline, _ := ctx.Deadline()
	// With other voters, the writers are blocked by now. The check then runs when a voter's exit ends the quorum, or under
	// the next primary.
	if err == nil && a.Cluster.SoleVoter() && hasTimeForCheck(time.Since(began), time.Until(deadline)) {
		damage = a.CheckBeforeStop(ctx, r)
		err = a.Flush(ctx, r) // applications can commit during the check
	}
	// Other voters wait after their term, when that delays no writer. A sole voter must wait before it records its stop,
	// which invites the next host to recover from the archive.
	if err == nil && a.Cluster.SoleVoter() {
		err = a.AwaitListings(ctx, a.Unlisted(r))
	}
	if err = cmp.Or(a.checkNotTaken(ctx, r), err); err != nil { // after a takeover, a restart archives nothing
		return err
	}
	a.recordStop(ctx)
	return damage
}

// ErrNoTerm means that a sole voter has no term in which to upload. Its files stay writable between terms, so an empty
// backlog proves nothing.
var ErrNoTerm = errors.New("archive the last commits before stopping: this node has not become primary, or has lost that role; " +
	"they are archived when it starts again")

// Flush uploads the last commits of the term r. The error names the databases whose last commits reached no destination.
func (a *Archives) Flush(ctx context.Context, r *role.Session) error {
	if r.Archiver == nil {
		return nil
	}
	ctx, cancel := r.Within(ctx)
	defer cancel()
	// The commits are safe once any one archive destination has them. The remaining destinations therefore get
	// only finalFlushTimeout, even if the shutdown has more time left.
	othersCtx, cancelOthers := context.WithTimeout(r.Ctx, finalFlushTimeout)
	defer cancelOthers()
	var (
		mu      sync.Mutex
		missing []string
		why     error
		group   errgroup.Group
	)
	group.SetLimit(finalFlushConcurrency)
	all := a.Databases.All()
	for _, d := range all {
		group.Go(func() error {
			// Copy any remaining commits from the database's WAL to the transaction log, which the archiver
			// uploads. Even if that fails, the commits already in the log must be archived, so ignore the
			// error.
			_, _ = d.Flush(ctx)
			if len(all) > maxFinalChecks &&
				recordedAsArchived(r.Archiver.Status(d.Name), a.TXLog.Last(d.Name), d.SchemaRenewal.Load()) {
				return nil
			}
			lacking, err := r.Archiver.FlushAll(ctx, othersCtx, d.Name)
			for _, why := range lacking {
				a.Logger.Warn("an archive destination lacks the last commits, which another destination has; "+
					"it catches up when a node is primary again",
					"database", d.Name, "reason", why)
			}
			if err == nil || errors.Is(err, archiver.ErrUnknown) {
				return nil
			}
			mu.Lock()
			defer mu.Unlock()
			missing, why = append(missing, d.Name), err
			return nil
		})
	}
	_ = group.Wait() // the goroutines always return nil
	if r.Ctx.Err() != nil && a.Cluster.SoleVoter() {
		return ErrNoTerm
	}
	if len(missing) == 0 {
		return nil
	}
	slices.Sort(missing)
	return fmt.Errorf("archive the last commits before stopping: %w; "+
		"some commits of %s exist only in this node's files and will be archived when it starts again",
		why, strings.Join(missing, ", "))
}

// Unarchived returns the databases whose last commits no destination is known to have, after the given term.
func (a *Archives) Unarchived(r *role.Session) (names []string) {
	if r.Archiver == nil {
		return nil
	}
	reports := a.reports()
	for _, name := range a.Cluster.State().Databases {
		d, last := a.Databases.Known(name), a.TXLog.Last(name)
		if d == nil || last.IsZero() || d.Progress.State() == api.StateRefused {
			continue
		}
		archived := false
		for i, s := range r.Archiver.Status(name) {
			if s.TXID == 0 { // the term ended before the database was opened
				report := a.report(reports, name, i)
				s.TXID, s.Checksum = report.TXID, report.Checksum
			}
			archived = archived || reaches(s, last, d.SchemaRenewal.Load())
		}
		if !archived {
			names = append(names, name)
		}
	}
	return names
}

// SyncedButUnarchived returns the databases in which a sync of the given term has confirmed a commit that no destination
// is known to have.
func (a *Archives) SyncedButUnarchived(r *role.Session) (names []string) {
	for _, name := range a.Unarchived(r) {
		d := a.Databases.Known(name)
		if d == nil {
			continue
		}
		synced := d.LastSync.Load()
		if synced == nil || synced.Epoch != r.Epoch {
			continue
		}
		covers := func(s archiver.Status) bool {
			return s.TXID >= synced.TXID || reaches(s, *synced, d.SchemaRenewal.Load())
		}
		if !slices.ContainsFunc(r.Archiver.Status(name), covers) {
			names = append(names, name)
		}
	}
	return names
}

// recordedAsArchived reports whether every destination's recorded progress is at the end of the log, and nothing
// contradicts it.
func recordedAsArchived(destinations []archiver.Status, last walstream.Position, renewal *walstream.Header) bool {
	return !slices.ContainsFunc(destinations, func(s archiver.Status) bool {
		return !reaches(s, last, renewal) || !s.Since.IsZero()
	})
}

// reaches reports whether a destination is at the end of the log. A renewal of the schema version there holds no data,
// and may be missing.
func reaches(s archiver.Status, last walstream.Position, renewal *walstream.Header) bool {
	at := func(p walstream.Position) bool { return s.TXID == p.TXID && s.Checksum == p.Checksum }
	return at(last) || renewal != nil && renewal.Post == last && at(renewal.Pre)
}
