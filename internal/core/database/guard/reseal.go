package guard

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/internal/sys/symlink"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// UnsealedFile is an empty file in DATA-DIR/state/NAME. It exists while a sole voter's WAL has frames without checksums.
const UnsealedFile = "unsealed"

// resealWait limits the wait for an application's write transaction.
const resealWait = time.Second

// resealAll adds the WAL checksums that SQLite up to 3.49 has omitted, after a sole voter has died. The node's locks may have
// kept the last application from checkpointing when it closed, and the next one would then drop those commits.
func (g *guard) resealAll(databases []Database) {
	for _, db := range databases {
		if g.currentRunID() != g.runID {
			return
		}
		marker := filepath.Join(g.dataDir, "state", db.Name, UnsealedFile)
		if err := reseal(symlink.Target(db.Path), marker); err != nil && !errors.Is(err, fs.ErrNotExist) {
			g.log.Warn("guard cannot check a WAL for frames without checksums", "database", db.Name, "error", err)
		}
	}
}

// reseal bypasses SQLite, whose first connection would discard the wal-index, the only record of what is committed.
// Closing the files releases the locks. After a repair, reseal removes the marker, the database's [UnsealedFile].
func reseal(path, marker string) (err error) {
	var f sqlitefile.Files
	for suffix, file := range map[string]**os.File{"": &f.Main, "-wal": &f.Wal, "-shm": &f.Shm} {
		if *file, err = os.OpenFile(path+suffix, os.O_RDWR|syscall.O_NOFOLLOW, 0); err != nil {
			return err
		}
		defer (*file).Close()
	}
	// This lock makes new connections keep the wal-index.
	if ok, err := sqlitefile.TryLock(f.Shm, sqlitefile.LockDMS, 1, false); !ok {
		return err
	}
	if f.Index, err = sqlitefile.MapIndex(f.Shm); err != nil {
		return err
	}
	defer f.Index.Close()
	h, ok := f.Index.Header()
	if !ok {
		return nil
	}
	f.PageSize = h.PageSize
	// The write lock can fail an application's transaction, so it is taken only for a repair.
	if found, err := sqlitefile.HasUnsealed(f, h); !found {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), resealWait)
	defer cancel()
	if err := sqlitefile.Lock(ctx, f.Shm, sqlitefile.LockWrite, 1, true); err != nil {
		return err
	}
	if err := sqlitefile.CheckWAL(f.Wal, f.Index); err != nil {
		return err
	}
	if err := sqlitefile.Reseal(f); err != nil {
		return err
	}
	return os.Remove(marker)
}
