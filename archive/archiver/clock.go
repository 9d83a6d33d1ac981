package archiver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

// errClocks means that Config.Agree found a clock to be wrong, so the age of archived objects cannot be
// determined.
var errClocks = errors.New("clocks disagree")

// retryClocks is how long deletions are postponed before the clocks are compared again.
const retryClocks = time.Minute

// storeTime returns the current time by the clock that timestamps objects. That is the store's clock or, for a
// directory store, this host's. The error wraps [errClocks] if Config.Agree reports that a clock may be wrong.
// The caller must then delete nothing, because a wrong clock could make the only copy of the data look expired.
func (a *Archiver) storeTime(ctx context.Context, s store.Store) (time.Time, error) {
	// Read this host's time before checking that its clock can be trusted. If the check came first, the clock
	// could jump in between, and a wrong time would be used unnoticed.
	here := time.Now()
	now, err := store.Now(ctx, s)
	if err != nil {
		return now, err
	}
	if err := a.cfg.Agree(s.URL(), now); err != nil {
		return now, fmt.Errorf("%w: %w", errClocks, err)
	}
	if now.IsZero() {
		now = here
	}
	return now.UTC(), nil
}

// postponeDeletes pauses retention for database d. Until retryClocks has elapsed, the archiver neither searches
// for expired objects nor deletes them.
func (a *Archiver) postponeDeletes(d *Database, why error) {
	// Debug level is enough because the node's status reports the clock problem.
	a.cfg.Logger.Debug("postponing deletion of expired archive objects", "database", d.name, "retry_in", retryClocks,
		"reason", why)
	a.update(d, func(p *planner, now time.Time) {
		p.noDeletesUntil = now.Add(retryClocks)
		p.sweepAt = later(p.sweepAt, p.noDeletesUntil)
	})
}

// clampToNow returns the earlier of t and now. A clock that ran ahead may have recorded t in the future.
func clampToNow(t, now time.Time) time.Time {
	if t.After(now) {
		return now
	}
	return t
}
