package dbfile

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/internal/database/guard"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// captureWait bounds how long a switchover waits for a database that applications can write to
// and nobody captures at the moment: its file is opened anew, or can't be.
const captureWait = time.Second

// captureLook is how often it is looked for one meanwhile.
const captureLook = 20 * time.Millisecond

// AwaitCapture returns who captures; nil if nobody does.
func (d *Database) AwaitCapture(ctx context.Context) *capture.Capture {
	for end := time.Now().Add(captureWait); ; backoff.Wait(ctx, captureLook) {
		d.content.Lock()
		c := d.capture
		d.content.Unlock()
		if c != nil || !d.writable.Load() || ctx.Err() != nil || time.Now().After(end) {
			return c
		}
	}
}

// handed is what another node has taken over: all that applications had committed up to the log's
// end since the database was opened for writing.
type handed struct {
	end   walstream.Position
	since int64 // as [Database.ClosedAt]
}

// NoteHanded notes that another node has everything that was committed here until the
// database was closed to writers.
func (d *Database) NoteHanded() {
	d.handed.Store(&handed{end: d.TXLog.Last(d.Name), since: d.ClosedAt.Load()})
}

// HandedSince returns up to where a node has taken the database over from this one, if that has
// everything that was committed since begun, by [Clock].
func (d *Database) HandedSince(begun int64) (end walstream.Position, ok bool) {
	h := d.handed.Load()
	if h == nil || h.end.IsZero() || h.since > begun {
		return end, false
	}
	return h.end, true
}

// ShutHeld closes a database to writers, who are held already: all that they have committed is in
// the log.
func (d *Database) ShutHeld(ctx context.Context, lock *sqlitedb.WriteLock) error {
	if err := d.Replica.FenceHeld(ctx, lock); err != nil {
		// A revoked wal-index keeps writers out too. The guard stays responsible until Fence has made that durable.
		return ignore(err, sqlitefile.ErrRevoked)
	}
	if end := d.TXLog.Last(d.Name); d.knownTable(end) != nil && !d.Replica.Record().Odd {
		d.Replica.Settle(end)
	}
	d.Counts.Fences.Inc()
	d.tellFence(false)
	return d.Guard.Closed(d.Name)
}

// OpenHeld undoes [Database.ShutHeld], also one that has failed, or was not tried: writers are let in
// again if this node may write, as valid says. The mark is taken out if it was written; one that
// had no room is not tried once more.
func (d *Database) OpenHeld(ctx context.Context, lock *sqlitedb.WriteLock, valid func() bool) error {
	if !d.Replica.Fenced() {
		return lock.Release()
	}
	if err := d.Guard.Opening(guard.Database{Name: d.Name, Path: d.Path}); err != nil {
		return err
	}
	if !valid() {
		return fmt.Errorf("open %s for writing again: %w", d.Path, ErrDeposed)
	}
	if _, err := d.Replica.Unfence(ctx); err != nil {
		return err
	}
	d.tellFence(true)
	return nil
}

// Marked tells whether the file says that nobody may write to it.
func (d *Database) Marked() (bool, error) {
	mark, err := d.Replica.Mark()
	return mark > sqlitefile.MarkWAL, err
}
