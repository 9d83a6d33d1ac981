package verify

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// repairAttempts is how many times one integrity check tries to repair a damaged database file before it gives
// up. With backoff, the attempts take about half a minute.
const repairAttempts = 20

// Check reads a database's file and tries to repair any damaged pages. It returns the damage found. The
// repaired result is true only if there was damage and all of it was repaired. Check calls throttle between
// chunks to limit the read rate.
func (v *Verifier) Check(ctx context.Context, d *database.Database,
	throttle func(context.Context, time.Duration)) (found *dbfile.Report, repaired bool, err error) {
	readInTerm := v.Roles.Session()
	if found, err = d.Examine(ctx, throttle); err != nil {
		return found, false, err
	}
	d.Progress.SetDamaged(found.Count())
	if found.Count() == 0 {
		return found, false, nil
	}
	d.Counts.DamagedPages.Add(float64(found.Count()))
	first := slices.Min(slices.Collect(maps.Keys(found.Damaged)))
	d.Logger.Error("damage found: the file was modified outside SQLite, or the disk is failing",
		"database", d.Name, "path", d.Path, "pages", found.Count(), "first", first, "what", found.Damaged[first])
	d.Events.Add(events.Event{
		Type: events.Repair, Change: events.ChangeDamaged, Database: d.Name, Pages: found.Count(),
		Reason: found.Damaged[first],
	})
	remaining, retry := found, backoff.Backoff{}
	for range repairAttempts {
		// A promotion may have repaired the file. A new primary therefore reads the pages again before it gives up its role.
		term := v.Roles.Session()
		if term == nil || term == readInTerm {
			err = v.repair(ctx, d, remaining)
		}
		readInTerm = term
		now, lerr := d.Recheck(ctx, remaining)
		if lerr == nil {
			remaining = now
			d.Progress.SetDamaged(remaining.Count())
		}
		if remaining.Count() == 0 {
			d.Logger.Warn("damage is repaired", "database", d.Name, "path", d.Path, "pages", found.Count())
			d.Events.Add(events.Event{Type: events.Repair, Change: events.ChangeDone, Database: d.Name, Pages: found.Count()})
			return found, true, nil
		}
		retry.Wait(ctx)
		if err = errors.Join(err, lerr); ctx.Err() != nil {
			return found, false, ctx.Err()
		}
	}
	d.Logger.Error("DAMAGE IS NOT REPAIRED; retrying at the next verification",
		"database", d.Name, "path", d.Path, "pages", remaining.Count(), "error", err)
	d.Events.Add(events.Event{
		Type: events.Repair, Change: events.ChangeFailed, Database: d.Name, Pages: remaining.Count(), Reason: reasonOf(err),
	})
	return found, false, err
}

func reasonOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// ExamineWritten checks and repairs a replica that another process has written to.
func (v *Verifier) ExamineWritten(ctx context.Context, d *database.Database) {
	if _, _, err := v.Check(ctx, d, dbfile.AtHalfSpeed); err != nil && ctx.Err() == nil {
		v.Shared.Logger.Warn("cannot verify a file that was modified externally", "database", d.Name, "error", err)
	}
}
