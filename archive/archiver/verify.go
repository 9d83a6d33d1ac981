package archiver

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/walstream"
)

// Limits of the backoff between checks while FlushVerified waits for a repair.
const (
	recheckFirst   = 250 * time.Millisecond
	recheckLongest = 8 * time.Second
)

// checked is the result of a successful restorability check. It makes the next check cheaper, and is never
// modified.
type checked struct {
	outline *restore.Outline
	sizes   map[string]int64 // sizes, by key, of the objects that passed the check
}

// FlushVerified is like [Archiver.Flush], but if there is nothing to upload, it checks that the archive is
// restorable up to the end of the log. If the check finds damage, FlushVerified starts the repair and waits
// for it. A database without transactions is not checked.
func (a *Archiver) FlushVerified(ctx context.Context, name string) error {
	goal := a.cfg.Log.Last(name).TXID
	a.mu.Lock()
	d := a.databases[name]
	// If Flush has nothing to upload, it succeeds without contacting the store. In that case, the store must
	// be checked below.
	uploads := d != nil && d.plan.report().TXID < goal
	a.mu.Unlock()
	if err := a.Flush(ctx, name); err != nil || uploads || goal == 0 {
		return err
	}
	for wait := recheckFirst; ; wait = min(2*wait, recheckLongest) {
		err := a.verify(ctx, name, goal)
		if err == nil {
			return nil
		}
		if !Unusable(err) {
			return fmt.Errorf("check the archive of %s: %w", name, err)
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return fmt.Errorf("wait for the repair of the archive of %s: %w: %w", name, ctx.Err(), err)
		}
	}
}

// verify checks that the archive is restorable up to goal. If it finds damage, it schedules a repair, but
// does not write to the store itself. It runs in the caller's goroutine, because a maintenance job could wait
// minutes behind a snapshot.
func (a *Archiver) verify(ctx context.Context, name string, goal walstream.TXID) error {
	d, last := a.lastChecked(name)
	if d == nil {
		return ErrUnknown
	}
	s, err := a.cfg.Node.Store(ctx)
	if err != nil {
		return err
	}
	plan, outline, sizes, err := restore.NewSource(s, name).Prove(ctx, last.outline, last.sizes)
	if err == nil {
		err = checkReaches(plan, goal)
	}
	a.update(d, func(p *planner, now time.Time) {
		switch {
		case err == nil:
			d.checked = checked{outline, sizes}
		// The archive is damaged. Start a check that repairs it, unless a repair snapshot is already scheduled.
		case Unusable(err) && p.healAt.IsZero():
			p.proveBy(now)
			a.scheduleLocked(d, now)
		}
	})
	return err
}

// lastChecked returns the named database, or nil if it is not registered. It also returns what the next
// restorability check can reuse: the last check's result, plus the sizes of the objects uploaded since. The
// next check need not open objects whose size it knows.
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
