package engine

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/internal/sql/dump"
	"github.com/lsnode/lsnode/node/internal/sql/worker"
)

// streamDump writes the database to rows as SQL text. A dump counts as a streaming cursor and has the time
// limit of a read transaction. An error means that nothing was written; a later failure is reported in the
// text.
func (s *Server) streamDump(ctx context.Context, t worker.Task, rows Cursor) error {
	r := &request{stream: &stream{path: t.Path}, server: s, ctx: ctx, task: t}
	if !r.trySlot(s.cursors) {
		return errBusy
	}
	defer r.releaseSlot()
	if err := r.connect(false); err != nil {
		return err
	}
	defer r.disconnect()
	limit, start := timeoutsFor(t, true, false).total, time.Now()
	r.conn.limit(limit, 0)
	defer r.conn.unlimit()
	// Write reports a read error in the text. After a write error, nobody is left to report to.
	_ = dump.Write(rows.Stream(), func(sql string, row func([]any) error) error {
		err := r.conn.query(sql, row)
		if err != nil && time.Since(start) >= limit {
			return fmt.Errorf("timed out after %s", limit)
		}
		return err
	})
	return nil
}
