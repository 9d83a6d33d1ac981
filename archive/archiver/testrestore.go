package archiver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/pace"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/walstream"
)

// Limits of the backoff between failed test restores.
const (
	testRetryFirst   = time.Minute
	testRetryLongest = 6 * time.Hour
)

// testState is the planner's state for test restores.
type testState struct {
	// The most recent successful test restore, possibly under an earlier primary. If a later test finds damage,
	// this record's timestamp is zeroed so that another test runs soon, also under the next primary.
	last Proof
	// When a test restore last found damage, or that damage was repaired; zero if neither has followed the
	// last successful test. An archive that goes untested for too long is reported as an error, and that period
	// restarts at this time.
	cleared time.Time
	after   time.Time     // earliest start of the next scheduled test
	wait    time.Duration // current backoff after a failure
	damaged bool          // a test found damage and no snapshot has been made since
	cold    bool          // a test met cold storage, and none has passed since
	wanted  bool          // Test has requested a test restore, which has not finished yet
}

// testAt returns when the next test restore is due, or zero if none is scheduled. The time is jittered
// within the last quarter of the interval, so that databases tested together drift apart.
func (s *planner) testAt() time.Time {
	t := &s.tests
	switch every := s.policy.Test; {
	case s.archived.IsZero() && s.lastReport.TXID == 0, t.damaged:
		return time.Time{}
	case t.wanted:
		return longAgo
	case every < 0 && t.cleared.IsZero(): // only a test restore ends the report of damage
		return time.Time{}
	case t.last.At.IsZero():
		return t.after
	default:
		const bits = 24
		// Derive a pseudo-random 24-bit number from the last test's time (Fibonacci hashing).
		share := uint64(t.last.At.UnixNano()) * 0x9e3779b97f4a7c15 >> (64 - bits)
		early := time.Duration(float64(every) / 4 * float64(share) / (1 << bits))
		return later(t.last.At.Add(every-early), t.after)
	}
}

// passed records a successful test restore.
func (t *testState) passed(p Proof) { *t = testState{last: p} }

// failed records that a test restore could not run or found damage, and backs off.
func (t *testState) failed(now time.Time, damaged bool) {
	t.wait = backoff.Double(t.wait, testRetryFirst, testRetryLongest)
	t.after, t.damaged, t.wanted = now.Add(t.wait), damaged, false
	if damaged {
		t.last.At, t.cleared = time.Time{}, now
	}
}

// metColdStorage records that a test restore needed an object in cold storage. As after damage, tests repeat until one
// passes. They do not wait for a snapshot, because the operator may restore the object instead.
func (t *testState) metColdStorage(now time.Time) {
	t.failed(now, false)
	t.cold = true
	t.last.At, t.cleared = time.Time{}, now
}

// testState.healed records the upload of a new snapshot. If the last test restore found the archive damaged,
// the method schedules a new test restore to confirm that the snapshot repaired it: immediately after the
// first failure, and then with a backoff. After cold storage, the test always follows immediately.
func (t *testState) healed(now time.Time) {
	if t.damaged {
		t.after, t.damaged, t.cleared = now.Add(t.wait-testRetryFirst), false, now
	} else if t.cold {
		t.after = now
	}
}

// The test method verifies the archive of d by restoring its newest state and discarding the output. If the
// archive is damaged, the method schedules a new snapshot to repair it.
func (a *Archiver) test(ctx context.Context, d *Database) error {
	began, restoring := time.Now(), a.cfg.Test
	if restoring == nil {
		restoring = a.testLocally
	}
	r, err := restoring(ctx, d.name)
	if err == nil {
		err = a.compareWithLog(d, r.Position)
	}
	if err != nil {
		return a.recordTestFailure(ctx, d, err)
	}
	a.update(d, func(p *planner, now time.Time) {
		p.tests.passed(Proof{TXID: r.Position.TXID, At: now.UTC()})
		d.testErr = nil
	})
	a.cfg.Observe(Event{Database: d.name, Kind: KindTest, TXID: r.Position.TXID, Bytes: r.Bytes, Time: time.Now()})
	a.cfg.Logger.Info("test restore succeeded", "database", d.name, "txid", r.Position.TXID,
		"bytes", r.Bytes, "took", time.Since(began))
	return nil
}

// recordTestFailure handles a failed test restore and returns the error to report. If the archive is damaged,
// it schedules a repair and shows the error in the status. Cold storage is shown too, but not repaired, because the
// lifecycle rule would move each new snapshot as well. Other failures are just logged and retried.
func (a *Archiver) recordTestFailure(ctx context.Context, d *Database, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	a.cfg.Observe(Event{Database: d.name, Kind: KindError, Time: time.Now()})
	if errors.Is(err, store.ErrOffline) {
		err = fmt.Errorf("test restore of %s failed: %w", d.name, adviseIfCold(d, err))
		a.update(d, func(p *planner, now time.Time) {
			p.tests.metColdStorage(now)
			d.testErr = err
		})
		a.cfg.Logger.Error("a restore needs an object in cold storage", "database", d.name, "error", err)
		return err
	}
	if !Unusable(err) || a.causedByLateListing(ctx, d, err) {
		err = fmt.Errorf("test restore of %s: %w", d.name, err)
		a.update(d, func(p *planner, now time.Time) { p.tests.failed(now, false) })
		a.cfg.Logger.Warn("test restore did not complete; retrying later", "database", d.name, "error", err)
		return err
	}
	a.cfg.Observe(Event{Database: d.name, Kind: KindDamage, Err: err, Time: time.Now()})
	err = fmt.Errorf("test restore of %s failed; the archive is damaged and continues from a new snapshot: %w",
		d.name, err)
	d.folder.invalidateManifest()
	a.update(d, func(p *planner, now time.Time) {
		p.tests.failed(now, true)
		p.broken(now)
		p.distrusted, d.testErr = true, err
	})
	a.cfg.Logger.Error("the archive is damaged", "database", d.name, "error", err)
	return err
}

// adviseIfCold adds the quickest remedy to an error that cold storage has caused. It returns other errors unchanged.
func adviseIfCold(d *Database, err error) error {
	if !errors.Is(err, store.ErrOffline) {
		return err
	}
	return fmt.Errorf("%w; to make the newest state restorable now, run lsnode snapshot %s", err, d.name)
}

// testLocally runs a rate-limited test restore on this node.
func (a *Archiver) testLocally(ctx context.Context, name string) (restore.Result, error) {
	s, err := a.cfg.Node.Store(ctx)
	if err != nil {
		return restore.Result{}, err
	}
	return restore.NewSource(pace.Reads(s, a.policy().TestRate), name).Test(ctx, restore.Options{Parallelism: 1})
}

// compareWithLog returns an error if a restore reaches a position that is ahead of the database, or for which this
// node's log has a different checksum. This detects an archive that is intact but belongs to another timeline. A
// checksum that pos or the log lacks is not compared.
func (a *Archiver) compareWithLog(d *Database, pos walstream.Position) error {
	if last := a.cfg.Log.Last(d.name); pos.TXID > last.TXID {
		return fmt.Errorf("%w: a restore ends at %s on another timeline; the database is at %s", restore.ErrDamaged, pos, last)
	}
	own, ok := a.cfg.Log.At(d.name, pos.TXID)
	if !ok || own.TXID != pos.TXID || own.Checksum == pos.Checksum || pos.Checksum == 0 {
		return nil
	}
	return fmt.Errorf("%w: the restored position is %s, but the database was at %s", restore.ErrDamaged, pos, own)
}

// Test restores a database from the archive now, discards the output, and returns the restored TXID and the
// time of the test. If the restore fails, Test returns its error. If the cause is damage, the archiver also
// schedules a new snapshot.
func (a *Archiver) Test(ctx context.Context, name string) (Proof, error) {
	a.mu.Lock()
	d := a.databases[name]
	if d == nil {
		a.mu.Unlock()
		return Proof{}, fmt.Errorf("test restore of %s: %w", name, ErrUnknown)
	}
	ended := make(chan error, 1)
	d.testWaiters = append(d.testWaiters, ended)
	d.plan.tests.wanted = true
	a.scheduleLocked(d, time.Now())
	a.mu.Unlock()
	a.wakeUp()
	var err error
	select {
	case err = <-ended:
	case <-ctx.Done():
		err = fmt.Errorf("test restore of %s: %w", name, ctx.Err())
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	d.testWaiters = slices.DeleteFunc(d.testWaiters, func(c chan error) bool { return c == ended })
	if err != nil {
		return Proof{}, err
	}
	return d.plan.tests.last, nil
}
