package dbfile

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

const (
	pathPollInterval = 50 * time.Millisecond
	// replaceTimeout limits the wait for another program to move a new database file into place. The wait
	// normally ends when the file stops changing. That may never happen if applications write to the new file,
	// so the limit is short.
	//
	// overwriteTimeout limits the wait for a program that overwrites the existing file.
	replaceTimeout   = 3 * time.Second
	overwriteTimeout = 10 * time.Second
)

// awaitQuiescent blocks until the files at the database's path stop changing, or until a timeout expires.
func (d *Database) awaitQuiescent(ctx context.Context) error {
	atMost, files := replaceTimeout, []string{d.Path, d.Target() + "-wal"}
	if d.matchesRecord() {
		atMost, files = overwriteTimeout, files[:1]
	}
	began := time.Now()
	return d.pollPath(ctx, func() bool { return sqlitedb.Still(files...) || time.Since(began) >= atMost })
}

// AwaitReplacement blocks until the files at the path have been unchanged for a while, or replaceTimeout
// has passed. Replacing a database takes several steps, such as removing the old file, copying the new one
// and copying its WAL.
func (d *Database) AwaitReplacement(ctx context.Context) error {
	return d.pollPath(ctx, sqlitedb.NewPlacing(replaceTimeout, d.Path, d.Target()+"-wal").Ended)
}

// pollPath calls the "ended" function periodically, until it returns true or ctx is done.
//
// Another program may replace the database file during the wait, and writes to the new file would not be
// replicated. On a current or former primary, [Database.holdPath] turns on protection against that. While the
// protection is on, pollPath also checks for a new file and locks writers out of it.
func (d *Database) pollPath(ctx context.Context, ended func() bool) error {
	for !ended() {
		if !backoff.Sleep(ctx, pathPollInterval) {
			return fmt.Errorf("wait for the replacement of %s to finish: %w", d.Path, ctx.Err())
		}
		if err := d.renewHold(ctx); err != nil {
			d.Logger.Debug("cannot lock writers out of the file that replaced the database", "database", d.Name, "error", err)
		}
	}
	return nil
}
