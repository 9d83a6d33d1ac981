package verify

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/lsnode/lsnode/node/events"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
)

// repairTries bounds how often a repair is tried before the damage is left to the
// next look: about half a minute.
const repairTries = 20

// Check examines the database and has what is damaged repaired. It returns what
// was found, and whether that is what it should be now.
func (v *Verifier) Check(ctx context.Context, d *database.Database,
	rest func(context.Context, time.Duration)) (found *dbfile.Report, repaired bool, err error) {
	if found, err = d.Examine(ctx, rest); err != nil {
		return found, false, err
	}
	d.Progress.SetDamaged(found.Count())
	if found.Count() == 0 {
		return found, false, nil
	}
	d.Counts.DamagedPages.Add(float64(found.Count()))
	first := slices.Min(slices.Collect(maps.Keys(found.Damaged)))
	d.Logger.Error("damage found: something else than its database has changed the file, or the disk fails",
		"database", d.Name, "path", d.Path, "pages", found.Count(), "first", first, "what", found.Damaged[first])
	d.Events.Add(events.Event{
		Type: events.Repair, Change: events.ChangeDamaged, Database: d.Name, Pages: found.Count(),
		Reason: found.Damaged[first],
	})
	left, wait := found, backoff.MinDelay
	for range repairTries {
		err = v.repair(ctx, d, left)
		now, lerr := d.Recheck(ctx, left)
		if lerr == nil {
			left = now
			d.Progress.SetDamaged(left.Count())
		}
		if left.Count() == 0 {
			d.Logger.Warn("damage is repaired", "database", d.Name, "path", d.Path, "pages", found.Count())
			d.Events.Add(events.Event{Type: events.Repair, Change: events.ChangeDone, Database: d.Name, Pages: found.Count()})
			return found, true, nil
		}
		wait = backoff.Wait(ctx, wait)
		if err = errors.Join(err, lerr); ctx.Err() != nil {
			return found, false, ctx.Err()
		}
	}
	d.Logger.Error("DAMAGE IS NOT REPAIRED: it is tried again at the next look",
		"database", d.Name, "path", d.Path, "pages", left.Count(), "error", err)
	d.Events.Add(events.Event{
		Type: events.Repair, Change: events.ChangeFailed, Database: d.Name, Pages: left.Count(), Reason: reasonOf(err),
	})
	return found, false, err
}

func reasonOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// auditIdle is how long the audit waits when there is nothing to read.
const auditIdle = time.Second

// Audit reads all databases from disk, again and again, a round in the
// configured time, and has repaired what is damaged. It returns when ctx ends.
func (v *Verifier) Audit(ctx context.Context) error {
	for ctx.Err() == nil {
		began := time.Now()
		for _, d := range v.Databases.All() {
			_, _, err := v.Check(ctx, d, v.slowly)
			if err != nil && ctx.Err() == nil && !errors.Is(err, dbfile.ErrAbsent) {
				v.Shared.Logger.Debug("audit", "database", d.Name, "error", err)
			}
		}
		// Small databases are read at once; the round takes its time all the same.
		wait := max(auditIdle, v.Config.AuditInterval-time.Since(began))
		backoff.Sleep(ctx, min(wait, v.Config.AuditInterval+auditIdle))
	}
	return nil
}

// slowly rests after a part so long that a round of all databases takes the
// configured time.
func (v *Verifier) slowly(ctx context.Context, _ time.Duration) {
	var bytes int64
	for _, d := range v.Databases.All() {
		if info, err := os.Stat(d.Path); err == nil {
			bytes += info.Size()
		}
	}
	if bytes <= dbfile.ExamineBytes {
		return
	}
	backoff.Sleep(ctx, time.Duration(float64(v.Config.AuditInterval)*dbfile.ExamineBytes/float64(bytes)))
}

// ExamineWritten looks at a file that somebody has written to, and has it repaired.
func (v *Verifier) ExamineWritten(ctx context.Context, d *database.Database) {
	if _, _, err := v.Check(ctx, d, dbfile.AtHalfSpeed); err != nil && ctx.Err() == nil {
		v.Shared.Logger.Warn("examine a file that somebody has written to", "database", d.Name, "error", err)
	}
}
