package archiver

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

const (
	// proveAfter is the delay between an upload and the next restorability check.
	proveAfter = 15 * time.Second
	// proveFirst is the delay before a term's first check. Each further database adds proveFirstEach, so that a
	// failover with many databases does not flood the store.
	proveFirst     = 2 * time.Second
	proveFirstEach = 250 * time.Millisecond
	// proveIdleEach is the interval between checks while nothing is being archived, per registered database, so
	// that the rate of requests does not grow with the number of databases. proveIdle is the longest interval.
	proveIdleEach = time.Hour
	proveIdle     = 24 * time.Hour
	// fullListInterval is how often a check lists all objects. Other checks list only the objects of the
	// previous plan and newer ones.
	fullListInterval = time.Hour
	// healFirst and healLongest are the limits of the backoff between snapshots of an unrestorable archive. The
	// delay doubles as long as the snapshots do not help.
	healFirst   = 15 * time.Second
	healLongest = 6 * time.Hour
)

// prove runs the restorability check: it plans a restore from the contents of the store, not from this
// node's state, and inspects the plan's objects. It repairs damage from the log where possible, and
// otherwise schedules a snapshot from the database.
func (a *Archiver) prove(ctx context.Context, s store.Store, d *Database) error {
	if time.Since(d.fullListAt) >= fullListInterval {
		d.outline, d.fullListAt = nil, time.Now()
	}
	all := d.outline == nil
	var plan *restore.Plan
	var outline *restore.Outline
	var good map[string]int64
	archived := a.expectedEnd(d)
	err := a.withRepair(ctx, s, d, func() (err error) {
		plan, outline, good, err = restore.NewSource(s, d.name).Prove(ctx, d.outline, a.trustedSizes(d))
		return err
	})
	if err == nil {
		err = checkReaches(plan, archived)
	}
	if Unusable(err) {
		a.cfg.Observe(Event{Database: d.name, Kind: KindError, Time: time.Now()})
		d.proven, d.outline, d.heal = nil, nil, true
		d.folder.invalidateManifest()
		a.update(d, func(p *planner, now time.Time) { p.broken(now) })
		return fmt.Errorf("the archive of %s can't be restored, and goes on from a snapshot of the database: %w", d.name, err)
	}
	if err != nil {
		return fmt.Errorf("look whether the archive of %s can be restored: %w", d.name, err)
	}
	if all {
		err = a.repairLevelGaps(ctx, s, d, plan)
	}
	d.proven, d.outline = good, outline
	a.update(d, func(p *planner, now time.Time) {
		p.proved(plan.TXID, now)
		p.proveBy(now.Add(a.idleIntervalLocked()))
		d.checked = checked{outline, good}
	})
	return errors.Join(err, a.renewManifests(ctx, s, plan), a.snapshotForNewRecipients(ctx, s, d, plan))
}

// expectedEnd returns the last transaction of this node's timeline that is known to have been archived, in this
// term or an earlier one, or zero.
func (a *Archiver) expectedEnd(d *Database) walstream.TXID {
	a.mu.Lock()
	r := d.plan.report()
	a.mu.Unlock()
	if !a.logConfirms(d, r.TXID, r.Checksum) {
		return 0
	}
	return r.TXID
}

// checkReaches returns an error if plan ends before a transaction that was archived. No object refers to the
// newest objects, so only the archiver can notice their loss.
func checkReaches(plan *restore.Plan, archived walstream.TXID) error {
	if plan.TXID < archived {
		return fmt.Errorf("%w: the archive ends at transaction %d, but %d was archived", restore.ErrMissing, plan.TXID,
			archived)
	}
	return nil
}

// idleIntervalLocked returns the interval between restorability checks of an idle database.
func (a *Archiver) idleIntervalLocked() time.Duration {
	return min(time.Duration(max(1, len(a.databases)))*proveIdleEach, proveIdle)
}

// trustedSizes returns the sizes, by key, of the objects that a check need not open if the store lists the
// same size: those that passed the previous check and those uploaded since. It resets the latter set.
// Compactions and test restores still read these objects in full.
func (a *Archiver) trustedSizes(d *Database) map[string]int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	all := maps.Clone(d.uploadedSizes)
	d.uploadedSizes = nil
	if all == nil {
		return d.proven
	}
	maps.Copy(all, d.proven)
	return all
}

// renewManifests rewrites the plan's manifests once they are older than half the retention period, because
// a store's lifecycle rules may delete objects older than the retention period.
func (a *Archiver) renewManifests(ctx context.Context, s store.Store, plan *restore.Plan) error {
	renewed := map[string]bool{}
	for _, step := range plan.Steps {
		key := step.Folder.Folder.Manifest()
		if renewed[key] || time.Since(step.Folder.Written) < a.policy().Retention/2 {
			continue
		}
		renewed[key] = true
		if err := rewrite(ctx, s, key); err != nil {
			return err
		}
	}
	return nil
}

// rewrite stores a manifest again with the same content and metadata.
func rewrite(ctx context.Context, s store.Store, key string) error {
	o, err := s.Stat(ctx, key)
	if err != nil {
		return err
	}
	text, err := readManifest(ctx, s, key)
	if err != nil {
		return err
	}
	if _, err := s.Replace(ctx, key, o.Version, text, o.Meta); err != nil && !errors.Is(err, store.ErrChanged) {
		return fmt.Errorf("write %s anew: %w", key, err)
	}
	return nil
}

// proveBy schedules a restorability check no later than at.
func (s *planner) proveBy(at time.Time) {
	if s.proveAt.IsZero() || at.Before(s.proveAt) {
		s.proveAt = at
	}
}

// proved records that the archive is restorable up to txid.
func (s *planner) proved(txid walstream.TXID, now time.Time) {
	s.proven = Proof{TXID: txid, At: now.UTC()}
	s.proveAt, s.healWait = now.Add(proveIdle), 0
	if s.archived.IsZero() && !s.renewAt().After(now) {
		s.sawCommit(now) // Trigger an upload, which finds where the archive ends.
	}
}

// broken records that the archive is not restorable and schedules a snapshot: immediately the first time,
// and then with exponential backoff.
func (s *planner) broken(now time.Time) {
	s.healAt = now.Add(s.healWait)
	s.healWait = min(max(2*s.healWait, healFirst), healLongest)
	s.proveAt = s.healAt.Add(proveAfter)
	if s.archived.IsZero() {
		s.sawCommit(now) // Trigger an upload, which finds where the archive ends even if the database is idle.
	}
}
