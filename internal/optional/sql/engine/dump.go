package engine

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/optional/sql/dump"
	"github.com/lsnode/lsnode/internal/optional/sql/worker"
)

// streamDump sends the client an SQL dump of the database, within the time limit of a read transaction. It
// returns an error only if nothing was sent. If the dump fails partway, its text lacks the final COMMIT.
func (s *Server) streamDump(ctx context.Context, t worker.Task, rows Cursor) error {
	r := &request{stream: &stream{path: t.Path}, server: s, ctx: ctx, task: t}
	if !r.trySlot(s.dumps) {
		return errBusy
	}
	defer r.releaseSlot()
	out := new(deadlineWriter)
	// If the client stops reading, a write to it may still be blocked in the background when the dump ends.
	// Wait for that write before returning. Defer the wait first, so that it runs last, after the database
	// connection has been released.
	defer out.pending.Wait()
	if err := r.connect(false); err != nil {
		return err
	}
	defer r.disconnect()
	limit, start := timeoutsFor(t, true, false).total, time.Now()
	out.to, out.deadline = rows.Stream(), start.Add(limit)
	r.conn.limit(limit, 0)
	defer r.conn.unlimit()
	// Ignore the error. If reading the database fails, dump.Write appends the cause to the dump as an SQL
	// comment. If sending fails, the client is gone or has stopped reading.
	_ = dump.Write(out, func(sql string, row func([]any) error) error {
		err := r.conn.query(sql, row)
		if err != nil && time.Since(start) >= limit {
			return fmt.Errorf("timed out after %s", limit)
		}
		return err
	})
	return nil
}

// stallGrace is how long a write to the client may block after a dump has timed out. It lets a client that is
// still reading receive the SQL comment that reports the timeout.
const stallGrace = 100 * time.Millisecond

// deadlineWriter stops waiting for a client that does not read. If a Write is still blocked after the deadline,
// it returns errStalled. The dump can then end its read transaction, which would otherwise keep the WAL from
// being reset.
//
// The blocked write continues in the background, so do not call Write again. Wait on the pending field before
// using the underlying writer.
type deadlineWriter struct {
	to       io.Writer
	deadline time.Time
	pending  sync.WaitGroup
}

// Write implements [io.Writer].
func (w *deadlineWriter) Write(p []byte) (int, error) {
	chunk, done := bytes.Clone(p), make(chan error, 1)
	w.pending.Go(func() {
		_, err := w.to.Write(chunk)
		done <- err
	})
	select {
	case err := <-done:
		if err != nil {
			return 0, err
		}
		return len(p), nil
	case <-time.After(max(time.Until(w.deadline), stallGrace)):
		return 0, errStalled
	}
}
