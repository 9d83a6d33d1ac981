package database

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// repairRequest asks for a replica to be repaired even if it appears healthy.
type repairRequest struct {
	found *dbfile.Report // the damaged pages; nil to compare all pages
	done  chan error
}

// RequestRepair requests that the replica be compared with the primary page by page, or fetched in full if
// it cannot be opened. Pass the result to [Follower.AwaitRepair].
func (f *Follower) RequestRepair() <-chan error { return f.RequestPageRepair(nil) }

// RequestPageRepair requests that the pages listed as damaged in the report be fetched from the primary. A
// nil report requests a comparison of all pages. The returned channel receives the outcome once the replica has
// caught up again, and nothing if the follower stops first.
func (f *Follower) RequestPageRepair(found *dbfile.Report) <-chan error {
	done := make(chan error, 1)
	f.repairMu.Lock()
	f.pendingRepairs = append(f.pendingRepairs, repairRequest{found, done})
	f.repairMu.Unlock()
	notify.Signal(f.repairRequested)
	return done
}

// AwaitRepair returns the outcome of a requested repair. It fails if the follower stops first.
func (f *Follower) AwaitRepair(ctx context.Context, done <-chan error) error {
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-f.stopped:
		if len(done) > 0 {
			return <-done
		}
		return errRepairAbandoned
	}
}

var errRepairAbandoned = errors.New("replication from this primary has ended")

// errRepairRequested interrupts streaming so that a requested repair can start.
var errRepairRequested = errors.New("repairing the replica on request")

// replaceUnopenable handles an error from opening the replica. If the file is unusable or is not this cluster's
// replica, it is renamed. The result then wraps [dbfile.ErrAbsent], so that the caller downloads a new replica.
//
// Other errors are returned unchanged.
func (d *Database) replaceUnopenable(ctx context.Context, err error) error {
	if sqlitedb.Refused(err) == "" && !errors.Is(err, dbfile.ErrForeign) {
		return err
	}
	d.Logger.Warn("cannot open the replica; fetching the entire database", "database", d.Name, "error", err)
	if err := errors.Join(d.Close(ctx), d.Unadopted.ReplaceForeign(ctx)); err != nil {
		return err
	}
	return fmt.Errorf("open %s: %w", d.Path, dbfile.ErrAbsent)
}

// finishRepairs reports the outcome to the callers that requested a repair, once the replica has caught up.
// Requests that arrived after the repair began are not completed; they need another repair.
func (f *Follower) finishRepairs() {
	f.repairMu.Lock()
	defer f.repairMu.Unlock()
	for _, done := range f.activeRepairs {
		done <- f.repairErr
	}
	f.activeRepairs = nil
}

// startRepairs marks the pending repair requests as in progress, and reports whether there were any.
//
// If exactly one request was pending, it also returns that request's report of damaged pages. A nil report
// means that all pages must be checked.
func (f *Follower) startRepairs() (found *dbfile.Report, wanted bool) {
	select {
	case <-f.repairRequested:
	default:
	}
	f.repairMu.Lock()
	defer f.repairMu.Unlock()
	for _, r := range f.pendingRepairs {
		f.activeRepairs = append(f.activeRepairs, r.done)
		found = r.found
	}
	if wanted = len(f.pendingRepairs) > 0; len(f.pendingRepairs) != 1 {
		found = nil
	}
	f.pendingRepairs = nil
	return found, wanted
}
