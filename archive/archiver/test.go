package archiver

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store/pace"
	"github.com/lsnode/lsnode/walstream"
)

// Between tests that fail.
const (
	testRetryFirst   = time.Minute
	testRetryLongest = 6 * time.Hour
)

// tests is what a planner knows of real restores.
type tests struct {
	last    Proof         // the newest one that went well, in any term
	after   time.Time     // none begins before
	wait    time.Duration // until the next one, since the last has failed
	damaged bool          // it has found damage, and there was no snapshot since
	wanted  bool          // somebody waits for one
}

// testAt returns when the archive is restored for real; zero: not before something happens. Within the
// last quarter of the interval the times are spread, so that many databases don't stay together that
// once were.
func (s *planner) testAt() time.Time {
	t := &s.tests
	switch every := s.policy.Test; {
	case s.archived.IsZero() && s.told.TXID == 0, t.damaged:
		return time.Time{}
	case t.wanted:
		return longAgo
	case every < 0:
		return time.Time{}
	case t.last.At.IsZero():
		return t.after
	default:
		const bits = 24
		share := uint64(t.last.At.UnixNano()) * 0x9e3779b97f4a7c15 >> (64 - bits) // Fibonacci hashing
		early := time.Duration(float64(every) / 4 * float64(share) / (1 << bits))
		return later(t.last.At.Add(every-early), t.after)
	}
}

// passed: the archive was restored.
func (t *tests) passed(p Proof) { *t = tests{last: p} }

// failed: it could not be tried, or was found damaged, and is tried again later.
func (t *tests) failed(now time.Time, damaged bool) {
	t.wait = min(max(2*t.wait, testRetryFirst), testRetryLongest)
	t.after, t.damaged, t.wanted = now.Add(t.wait), damaged, false
}

// healed: there is a new snapshot. If the one before was damaged this one is tried out.
func (t *tests) healed(now time.Time) {
	if t.damaged {
		t.after, t.damaged, t.last.At = now.Add(t.wait), false, time.Time{}
	}
}

// test restores the newest state of a database for real, into nothing. What it finds damaged is made
// good by a snapshot of the database.
func (a *Archiver) test(ctx context.Context, d *Database) error {
	began, restoring := time.Now(), a.cfg.Test
	if restoring == nil {
		restoring = a.testHere
	}
	r, err := restoring(ctx, d.name)
	if err == nil {
		err = a.agrees(d, r.Position)
	}
	if err != nil {
		return a.untested(ctx, d, err)
	}
	a.update(d, func(p *planner, now time.Time) {
		p.tests.passed(Proof{TXID: r.Position.TXID, At: now.UTC()})
		d.errs[laneTest] = nil
	})
	a.cfg.Observe(Event{Database: d.name, Kind: KindTest, TXID: r.Position.TXID, Bytes: r.Bytes, Time: time.Now()})
	a.cfg.Logger.Info("restored the archive to try it out: it is whole", "database", d.name, "txid", r.Position.TXID,
		"bytes", r.Bytes, "took", time.Since(began))
	return nil
}

// untested takes in that a test has failed. Only damage says something of the archive: a store that is
// away is told of by what has to be written there.
func (a *Archiver) untested(ctx context.Context, d *Database, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	a.cfg.Observe(Event{Database: d.name, Kind: KindError, Time: time.Now()})
	if !Unusable(err) {
		err = fmt.Errorf("restore the archive of %s to try it out: %w", d.name, err)
		a.update(d, func(p *planner, now time.Time) { p.tests.failed(now, false) })
		a.cfg.Logger.Warn("the archive is tried out later", "database", d.name, "error", err)
		return err
	}
	a.cfg.Observe(Event{Database: d.name, Kind: KindDamage, Err: err, Time: time.Now()})
	err = fmt.Errorf("the archive of %s was restored to try it out, is damaged, and goes on from a snapshot of the database: %w",
		d.name, err)
	d.folder.renew()
	a.update(d, func(p *planner, now time.Time) {
		p.tests.failed(now, true)
		p.broken(now)
		p.distrusted, d.errs[laneTest] = true, err
	})
	a.cfg.Logger.Error("the archive is damaged", "database", d.name, "error", err)
	return err
}

// testHere restores on this node.
func (a *Archiver) testHere(ctx context.Context, name string) (restore.Result, error) {
	s, err := a.cfg.Node.Store(ctx)
	if err != nil {
		return restore.Result{}, err
	}
	return restore.NewSource(pace.Reads(s, a.policy().TestRate), name).Test(ctx, restore.Options{Parallelism: 1})
}

// agrees compares what was restored with this node's log, if that goes back so far: the archive's own
// checksums may be right, and of another line.
func (a *Archiver) agrees(d *Database, pos walstream.Position) error {
	own, ok := a.cfg.Log.At(d.name, pos.TXID)
	if !ok || own.TXID != pos.TXID || own.Checksum == pos.Checksum {
		return nil
	}
	return fmt.Errorf("%w: it restores to %s, and the database was at %s", restore.ErrDamaged, pos, own)
}

// Test restores the newest state of a database for real now, into nothing, and returns up to where that
// went well. It returns the error of a try that fails; a damaged archive is made good all the same.
func (a *Archiver) Test(ctx context.Context, name string) (Proof, error) {
	a.mu.Lock()
	d := a.databases[name]
	if d == nil {
		a.mu.Unlock()
		return Proof{}, fmt.Errorf("try out the archive of %s: %w", name, ErrUnknown)
	}
	ended := make(chan error, 1)
	d.testers = append(d.testers, ended)
	d.plan.tests.wanted = true
	a.scheduleLocked(d, time.Now())
	a.mu.Unlock()
	a.wakeUp()
	var err error
	select {
	case err = <-ended:
	case <-ctx.Done():
		err = fmt.Errorf("try out the archive of %s: %w", name, ctx.Err())
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	d.testers = slices.DeleteFunc(d.testers, func(c chan error) bool { return c == ended })
	if err != nil {
		return Proof{}, err
	}
	return d.plan.tests.last, nil
}
