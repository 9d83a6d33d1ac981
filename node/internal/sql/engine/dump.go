package engine

// #include "sqlite.h"
import "C"

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/lsnode/lsnode/node/internal/sql/dump"
	"github.com/lsnode/lsnode/node/internal/sql/worker"
)

// streamDump writes the database to w as SQL text. A dump counts as a streaming cursor and has the time
// limit of a read transaction. An error means that nothing was written; a later failure is reported in the
// text.
func (s *Server) streamDump(ctx context.Context, w http.ResponseWriter, t worker.Task) error {
	select {
	case s.cursors <- struct{}{}:
		defer func() { <-s.cursors }()
	default:
		return errBusy
	}
	c, err := open(t.Path, false, false, maxValue)
	if err != nil && !t.Primary {
		return errNeedsPrimary
	}
	if err != nil {
		return err
	}
	defer c.close()
	limit := timeoutsFor(t, true, false).total
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("it took more than %s", limit))
	defer cancel()
	w.Header().Set(worker.HeaderRows, "true")
	c.dump(ctx, w)
	return nil
}

// dump writes the connection's database to w, until ctx ends.
func (c *conn) dump(ctx context.Context, w io.Writer) {
	defer context.AfterFunc(ctx, c.interrupt)()
	// Write reports a read error in the text. After a write error, nobody is left to report to.
	_ = dump.Write(w, func(sql string, row func([]any) error) error {
		err := c.queryRaw(sql, row)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return err
	})
}

// queryRaw implements [dump.Query]. Unlike a client's query, it passes on text that is not UTF-8.
func (c *conn) queryRaw(sql string, row func([]any) error) error {
	s, err := c.prepareSingle(sql)
	if err != nil {
		return err
	}
	defer s.finalize()
	var values []any
	for {
		switch rc := C.sqlite3_step(s.s); rc {
		case codeRow:
		case codeDone:
			return nil
		default:
			return c.fail(rc)
		}
		values = values[:0]
		for i := range int(C.sqlite3_column_count(s.s)) {
			values = append(values, s.value(i))
		}
		if err := row(values); err != nil {
			return err
		}
	}
}
