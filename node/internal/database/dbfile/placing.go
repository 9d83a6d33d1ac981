package dbfile

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

const (
	placeLook = 50 * time.Millisecond
	// How long it is waited for who changes the place: an application may go on with another file, but
	// not with a copy.
	replacing   = 3 * time.Second
	writingOver = 10 * time.Second
)

// awaitStill returns once nobody seems to change any more what somebody has put in the database's place.
func (d *Database) awaitStill(ctx context.Context) error {
	atMost, files := replacing, []string{d.Path, d.Path + "-wal"}
	if d.recorded() {
		atMost, files = writingOver, files[:1]
	}
	began := time.Now()
	return d.awaitPlace(ctx, func() bool { return sqlitedb.Still(files...) || time.Since(began) >= atMost })
}

// AwaitPlaced returns once nothing has changed in the database's place for a while: somebody removes a file before he
// puts another one there, or its WAL after it.
func (d *Database) AwaitPlaced(ctx context.Context) error {
	return d.awaitPlace(ctx, sqlitedb.NewPlacing(replacing, d.Path, d.Path+"-wal").Ended)
}

func (d *Database) awaitPlace(ctx context.Context, ended func() bool) error {
	for !ended() {
		if !backoff.Sleep(ctx, placeLook) {
			return fmt.Errorf("wait until %s is in its place: %w", d.Path, ctx.Err())
		}
	}
	return nil
}
