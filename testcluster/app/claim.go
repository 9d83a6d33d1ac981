package app

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
)

// runClaim commits once to each *.db file in the --db directory, in name order. It retries each database
// until it is writable. In the report, First and Last are the times of the first and the latest commit, and
// Count is the number of databases written.
func runClaim(ctx context.Context, r *run) error {
	paths, err := filepath.Glob(filepath.Join(r.db, "*.db"))
	if err != nil || len(paths) == 0 {
		return errors.Join(err, fmt.Errorf("claim %s: there is no database", r.db))
	}
	for _, path := range paths {
		for {
			err := claim(path)
			if err == nil {
				break
			}
			if !IsReadonly(err) && !IsBusy(err) && !isMissing(err) {
				return fmt.Errorf("claim %s: %w", path, err)
			}
			if sleep(ctx, r.retry); ctx.Err() != nil {
				return nil
			}
		}
		if r.report.Last = Clock(); r.report.First == 0 {
			r.report.First = r.report.Last
		}
		r.report.Count++
		if err := r.maybeReport(); err != nil {
			return err
		}
	}
	return nil
}

// claim commits once to the database at path. It opens a new connection, because a connection that has seen
// the database as read-only stays read-only.
func claim(path string) error {
	c, err := Open(path, Settings{})
	if err != nil {
		return err
	}
	return errors.Join(c.Exec("CREATE TABLE IF NOT EXISTS claims(id INTEGER PRIMARY KEY); INSERT INTO claims DEFAULT VALUES"),
		c.Close())
}
