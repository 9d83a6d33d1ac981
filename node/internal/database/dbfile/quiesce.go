package dbfile

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

const (
	pathPollInterval = 50 * time.Millisecond
	// replaceTimeout and overwriteTimeout limit the wait for another program to finish replacing or overwriting
	// the database file. replaceTimeout is shorter because a replacement file may never stop changing: it is
	// not read-only yet, so applications can keep writing to it.
	replaceTimeout   = 3 * time.Second
	overwriteTimeout = 10 * time.Second
)

// awaitQuiescent blocks until the files at the database's path stop changing, or until a timeout expires.
func (d *Database) awaitQuiescent(ctx context.Context) error {
	atMost, files := replaceTimeout, []string{d.Path, d.Path + "-wal"}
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
	return d.pollPath(ctx, sqlitedb.NewPlacing(replaceTimeout, d.Path, d.Path+"-wal").Ended)
}

// pollPath waits until the callback returns true or ctx is done. It is used while another program is replacing
// the database file. If this node is blocking writes at the database's path, each poll extends the block to any
// new file that has appeared there.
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
