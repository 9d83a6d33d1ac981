package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/walstream"
)

// FlushVerified polls a damaged archive until it has been repaired. The delay between polls doubles from
// recheckFirst to recheckLongest.
const (
	recheckFirst   = 250 * time.Millisecond
	recheckLongest = 8 * time.Second
)

// The checked type is an immutable record of the objects that passed a check of the archive. The next check
// uses the record to avoid listing and reading those objects again.
type checked struct {
	outline *restore.Outline
	// sizes holds the size of each archived object that passed the restorability check, by key.
	sizes map[string]int64
}

// FlushVerified uploads a database's unarchived commits by calling [Archiver.Flush]. If there is nothing to
// upload, or this primary has not checked the objects that the uploads build on, it also checks that the archive is
// restorable up to the end of the log. If that check finds damage, FlushVerified starts a repair and waits for the result.
//
// A database without transactions is not checked.
func (a *Archiver) FlushVerified(ctx context.Context, name string) error {
	err := a.flushAndVerify(ctx, name)
	// Uploads still succeed after a takeover, but no restore reads them.
	if a.cfg.ConfirmOwner != nil && (err == nil || errors.Is(err, errOvertaken)) {
		err = cmp.Or(a.cfg.ConfirmOwner(ctx), err)
	}
	return err
}

func (a *Archiver) flushAndVerify(ctx context.Context, name string) error {
	goal := a.cfg.Log.Last(name).TXID
	a.mu.Lock()
	d := a.databases[name]
	// Record whether Flush has anything to upload. If it has nothing, Flush can succeed even though the
	// archived objects were deleted from the store. The archive must then be verified separately.
	uploads := d != nil && d.plan.report().TXID < goal
	based := d != nil && (d.checked.outline != nil || !d.plan.snapshotPos.IsZero()) && d.plan.healAt.IsZero()
	a.mu.Unlock()
	if err := a.Flush(ctx, name); err != nil || uploads && based || goal == 0 {
		return err
	}
	return a.awaitRestorable(ctx, name, goal)
}

// Verify checks that a database can be restored up to its last archived transaction. If it finds damage, it starts a
// repair and waits for the result. If ctx is done during that wait, the error is [Unusable].
func (a *Archiver) Verify(ctx context.Context, name string) error {
	for damage := a.unrepairedDamage(name); damage != nil; damage = a.unrepairedDamage(name) {
		if backoff.Sleep(ctx, recheckFirst); ctx.Err() != nil {
			return fmt.Errorf("wait for the repair of the archive of %s: %w: %w", name, ctx.Err(), damage)
		}
	}
	return a.awaitRestorable(ctx, name, a.Status(name).TXID)
}

// unrepairedDamage returns the damage that a test restore has found, until a new snapshot is stored. A restorability
// check can miss that damage, because it reads no pages.
func (a *Archiver) unrepairedDamage(name string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if d := a.databases[name]; d != nil && !d.plan.healAt.IsZero() && Unusable(d.testErr) {
		return d.testErr
	}
	return nil
}

func (a *Archiver) awaitRestorable(ctx context.Context, name string, goal walstream.TXID) error {
	var damage error
	for retry := (backoff.Backoff{Min: recheckFirst, Max: recheckLongest}); ; {
		err := a.verify(ctx, name, goal)
		if err == nil {
			return nil
		}
		if Unusable(err) {
			damage = err
		} else if damage == nil || ctx.Err() == nil {
			return fmt.Errorf("check the archive of %s: %w", name, err)
		}
		if !retry.Wait(ctx) {
			return fmt.Errorf("wait for the repair of the archive of %s: %w: %w", name, ctx.Err(), damage)
		}
	}
}

// verify checks that the archive can be restored up to goal. If it finds damage, it schedules a repair but does
// not write to the store itself.
//
// The check bypasses the archiver's job queue, where a running snapshot might delay it for minutes.
func (a *Archiver) verify(ctx context.Context, name string, goal walstream.TXID) error {
	d, last := a.lastChecked(name)
	if d == nil {
		return ErrUnknown
	}
	s, err := a.cfg.Node.Store(ctx)
	if err != nil {
		return err
	}
	result, err := a.checkChain(ctx, s, d, last)
	if err == nil {
		err = cmp.Or(a.checkEnd(ctx, s, d, result.plan, goal, last.sizes), a.knownSnapshotDamage(d, result.plan))
	}
	a.update(d, func(p *planner, now time.Time) {
		switch {
		case err == nil:
			d.checked = result.checked
		// The archive is damaged. Start a check that repairs it, unless a repair snapshot is already scheduled.
		case Unusable(err) && p.healAt.IsZero():
			p.proveBy(now)
			a.scheduleLocked(d, now)
		}
	})
	return err
}

// lastChecked returns the named database and its archive objects that are presumed intact. These objects either
// passed the last check of the archive or were uploaded recently. The database is nil if it is not registered.
func (a *Archiver) lastChecked(name string) (*Database, checked) {
	a.mu.Lock()
	defer a.mu.Unlock()
	d := a.databases[name]
	if d == nil {
		return nil, checked{}
	}
	sizes := map[string]int64{}
	maps.Copy(sizes, d.checked.sizes)
	maps.Copy(sizes, d.uploadedSizes)
	return d, checked{d.checked.outline, sizes}
}
