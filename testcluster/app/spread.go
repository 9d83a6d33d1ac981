package app

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
)

// runSpread commits single rows at the configured rate, round-robin over the *.db files in the --db
// directory.
func runSpread(ctx context.Context, r *run) (err error) {
	paths, err := filepath.Glob(filepath.Join(r.db, "*.db"))
	if err != nil || len(paths) == 0 {
		return errors.Join(err, fmt.Errorf("spread over %s: there is no database", r.db))
	}
	if r.maxDatabases > 0 {
		paths = paths[:min(r.maxDatabases, len(paths))]
	}
	inserts := make([]*sql.Stmt, len(paths))
	for i, path := range paths {
		one := *r
		one.db = path
		c, err := one.loadTable()
		if err != nil {
			return err
		}
		defer c.Close()
		if inserts[i], err = c.Prepare("INSERT INTO load(payload) VALUES(randomblob(?))"); err != nil {
			return fmt.Errorf("prepare insert into %s: %w", path, err)
		}
	}
	if err := enablePreciseSleep(); err != nil {
		return err
	}
	start := Clock()
	r.report.First = start
	for n := int64(1); r.shouldContinue(ctx, start, n); n++ {
		r.waitUntilDue(start, n)
		if _, err := inserts[n%int64(len(inserts))].Exec(r.payload); err != nil {
			return fmt.Errorf("commit %d: %w", n, err)
		}
		r.report.Count++
		r.report.Last = Clock()
		if err := r.maybeReport(); err != nil {
			return err
		}
	}
	return nil
}
