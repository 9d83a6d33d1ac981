package database

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store/spool"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/durable"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// MakePast makes a copy that does not exist: the content of a point in the past,
// fenced, from which the log begins anew. What it fetches is kept until it
// has succeeded, so that it goes on where it was cut off. It comes in the name of the epoch
// authority.
func (d *Database) MakePast(ctx context.Context, authority walstream.Epoch, p *restore.Point) error {
	spooled, err := spool.Open(p.Store, d.archivedPath())
	if err != nil {
		return err
	}
	from := *p
	from.Store = spooled
	err = d.makePastOnce(ctx, authority, &from)
	if errors.Is(err, restore.ErrDamaged) { // it may be what a crash has left in the spool
		if rerr := spooled.Remove(); rerr != nil {
			return errors.Join(err, rerr)
		}
		err = d.makePastOnce(ctx, authority, p)
	}
	if err != nil {
		return err
	}
	return spooled.Remove()
}

// archivedPath is where what comes from the archive is kept until the copy is made.
func (d *Database) archivedPath() string { return filepath.Join(d.Dir, "archive") }

func (d *Database) makePastOnce(ctx context.Context, authority walstream.Epoch, p *restore.Point) (err error) {
	if err := d.clearCopy(); err != nil {
		return err
	}
	var (
		made    walstream.Header
		table   *pagesum.Table
		release = func() {}
	)
	defer func() { release() }()
	options := d.Create
	options.StatePath = d.AppliedPath()
	err = apply.CreateWith(ctx, d.Path, options, func(w io.WriterAt) (*walstream.Header, *pagesum.Table, error) {
		h, sums, err := p.Write(ctx, w, sqlitefile.MarkFenced, d.ShowRestore)
		if err != nil {
			return nil, nil, err
		}
		if table, err = pagesum.Open(d.TablePath(), h.PageSize); err != nil {
			return nil, nil, err
		}
		sums.Into(table)
		made = *h
		// Only now: what was fetched has taken long, and a promise waits for this.
		leave, err := d.Gate.Enter(authority)
		if err == nil {
			release = leave
		}
		return h, table, err
	})
	if table != nil {
		err = errors.Join(err, table.Close())
	}
	if err != nil {
		return err
	}
	if err := d.restored(ctx, &walstream.Txn{Header: made}, 0); err != nil {
		return err
	}
	return d.Fence(ctx)
}

// clearCopy makes room for a new copy's file, table and record.
func (d *Database) clearCopy() error {
	if err := os.MkdirAll(d.Dir, 0o700); err != nil {
		return fmt.Errorf("make state directory: %w", err)
	}
	if err := os.MkdirAll(filepath.Dir(d.Path), 0o755); err != nil {
		return fmt.Errorf("make directory of the copy: %w", err)
	}
	for _, path := range []string{d.TablePath(), d.AppliedPath()} {
		if err := durable.Remove(path); err != nil {
			return err
		}
	}
	if err := d.clearStrayWAL(); err != nil {
		return err
	}
	return apply.RemoveLeftovers(d.Path)
}

// clearStrayWAL takes a -wal out of the way whose database is gone: SQLite would delete it. One beside a
// place that is held for the copy came later, as the second file of a backup does.
func (d *Database) clearStrayWAL() error {
	if _, err := os.Lstat(d.Path); !errors.Is(err, fs.ErrNotExist) && !apply.Held(d.Path) {
		return err
	}
	wal := d.Path + "-wal"
	if st, err := os.Lstat(wal); err == nil && st.Size() > 0 { // of a file that was being put aside, perhaps
		aside := d.AsidePath() + "-wal"
		d.Logger.Warn("put a WAL aside whose database is gone", "database", d.Name, "path", wal, "aside", aside)
		if err := os.Rename(wal, aside); err != nil {
			return fmt.Errorf("put a WAL aside: %w", err)
		}
	}
	return errors.Join(durable.Remove(wal), durable.Remove(d.Path+"-shm"))
}

// ShowRestore tells how far a restore is, and logs it every few seconds.
func (d *Database) ShowRestore(p restore.Progress) {
	d.Progress.SetCopied(api.Progress{Done: p.Bytes, Total: p.AllBytes, Unit: "bytes"})
	if now := time.Now(); now.Sub(d.reported) > progressEvery {
		d.reported = now
		d.Logger.Info("restoring from the archive", "database", d.Name, "objects", p.Objects, "of", p.AllObjects,
			"bytes", p.Bytes, "of_bytes", p.AllBytes)
	}
}

// Way is what is at the path where a database is to be restored.
type Way int

const (
	free    Way = iota // nothing
	Ours               // what an attempt has made that was cut off before the log had it
	Foreign            // something else
)

// InTheWay tells what is where the database is to be restored, of which the log
// has nothing.
func (d *Database) InTheWay(ctx context.Context) (Way, error) {
	if _, err := os.Lstat(d.Path); errors.Is(err, fs.ErrNotExist) || apply.Held(d.Path) {
		return free, nil
	}
	if _, err := os.Stat(d.AppliedPath()); err != nil {
		return Foreign, nil // so it was not made here
	}
	if err := d.Open(ctx, false); err != nil {
		return Foreign, nil
	}
	start := d.Replica.Start()
	if err := d.Close(ctx); err != nil {
		return Foreign, err
	}
	if start == apply.StartUnknown {
		return Foreign, nil
	}
	return Ours, nil
}
