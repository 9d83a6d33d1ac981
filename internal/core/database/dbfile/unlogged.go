package dbfile

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/retained"
	"github.com/lsnode/lsnode/internal/sys/vdisk"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream/capture"
)

// SyncWithoutLog makes all commits durable in the database's files, although capture has not logged them.
func (d *Database) SyncWithoutLog(ctx context.Context) error {
	file, open := d.borrow()
	if !open {
		return d.syncClosed()
	}
	err := reseal(ctx, file)
	if replaced, why := file.Replaced(); replaced {
		err = errors.Join(capture.ErrReplaced, why)
	}
	d.borrowers.Done()
	if err != nil {
		return err
	}
	return d.SyncFiles(ctx)
}

// syncClosed fsyncs the files of a database that the node has no room to open, such as a new tenant's.
func (d *Database) syncClosed() error {
	d.content.Lock()
	defer d.content.Unlock()
	if d.state.get().Handle != reconcile.Closed {
		return api.ErrNotServed
	}
	// The WAL comes first, so that the second fsync covers a checkpoint in between.
	path := d.Target()
	wal, err := os.Open(path + "-wal")
	if err == nil {
		err = errors.Join(vdisk.Fdatasync(wal), wal.Close())
	}
	return errors.Join(ignore(err, fs.ErrNotExist), d.useClosedLocked(vdisk.Fdatasync), durable.SyncDir(filepath.Dir(path)))
}

// useClosedLocked calls use with a descriptor of the closed database file. It keeps the locks of an embedded application.
func (d *Database) useClosedLocked(use func(*os.File) error) error {
	f, err := retained.Open(d.Target(), os.O_RDONLY)
	if err != nil {
		return err
	}
	if err = use(f); d.Embedded {
		retained.Keep(f, os.O_RDONLY)
		return err
	}
	return errors.Join(err, f.Close())
}
