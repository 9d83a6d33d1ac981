package archiver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
)

// Reset starts a new archive after the store has lost its content, as when its disk was replaced.
//
// It waits for running jobs and then calls prepare, which must make the store writable. No job starts
// meanwhile, because it could upload a segment that depends on the lost objects. If prepare succeeds, Reset
// forgets the progress of every database and waits until all are archived again. If an upload fails, Reset
// returns the error and the archiver keeps retrying.
func (a *Archiver) Reset(ctx context.Context, prepare func(context.Context) error) error {
	names, err := a.forgetProgress(ctx, prepare)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := a.Flush(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// forgetProgress pauses the archiver, waits for running jobs and calls prepare. If prepare succeeds, it
// discards the record of what was archived for each database, and returns the databases' names.
func (a *Archiver) forgetProgress(ctx context.Context, prepare func(context.Context) error) (names []string, err error) {
	a.addPause(1)
	defer a.addPause(-1)
	for !a.idle() {
		if err := store.Pause(ctx, 20*time.Millisecond); err != nil {
			return nil, fmt.Errorf("wait for running archive jobs: %w", err)
		}
	}
	if err := prepare(ctx); err != nil {
		return nil, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, m := range a.marks {
		m.stored = Registration{}
	}
	now := time.Now()
	for name, d := range a.databases {
		d.resetLocked(now)
		a.scheduleLocked(d, now)
		names = append(names, name)
	}
	return names, nil
}

func (a *Archiver) addPause(n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pauses += n
	a.wakeUp()
}

// idle reports whether no job is running.
func (a *Archiver) idle() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.running == [lanes]int{}
}

// resetLocked discards the archiver's record of what it has uploaded for d, and schedules an upload that starts
// by inspecting the store. Requests for a snapshot or a restore point stay pending. Pending calls to
// [Archiver.Test] fail with errReset. The caller must ensure that no job is running.
func (d *Database) resetLocked(now time.Time) {
	d.a.forgetNewestLocked(d)
	old := d.plan
	d.plan = newPlanner(old.policy, Report{}, now)
	d.plan.restorePoint, d.plan.wanted, d.plan.wantedTXID = old.restorePoint, old.wanted, old.wantedTXID
	d.plan.hold = old.hold
	d.plan.requestFlush(now)
	d.testErr, d.uploadedSizes, d.checked, d.retryEnd, d.pageSize = nil, nil, checked{}, 0, 0
	d.heal, d.proven, d.outline, d.rekeyRequested, d.renewed = false, nil, nil, false, layout.Listed{}
	d.recheckAnchors, d.snapshotDamage = false, nil
	d.snapshotSize = snapshotSize{}
	d.testWaiters.notify(errReset)

	d.folder.mu.Lock()
	defer d.folder.mu.Unlock()
	d.folder.parent, d.folder.hasManifest, d.folder.text = archiveEnd{}, false, nil
}

// errReset is returned to callers that are waiting for a test restore when Reset starts a new archive.
var errReset = errors.New("the archive was reinitialized; retry the test restore")
