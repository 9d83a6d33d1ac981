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
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// RestoreFromArchive creates a read-only replica from a restore point in the archive, and starts a new
// transaction log at that position. The replica must not exist yet. An interrupted restore can resume without
// repeating its downloads, if they are large and the data directory has ample room for them.
//
// The authority parameter is the current primary's epoch. The restore fails if this node has since taken part
// in electing a newer primary.
func (d *Database) RestoreFromArchive(ctx context.Context, authority walstream.Epoch, p *restore.Point) error {
	if smallRestore(p) {
		return d.restoreOnce(ctx, authority, p, nil)
	}
	spooled, err := spool.Open(p.Store, d.archiveSpoolPath())
	if err != nil {
		return err
	}
	from := *p
	if space.Check(d.Dir, cacheRoom*p.Plan.Bytes()) == nil {
		from.Store = spooled
	}
	err = d.restoreOnce(ctx, authority, &from, nil)
	// A crash may have corrupted the downloaded objects, or the replica may need their space. Delete them and read the
	// archive directly.
	if errors.Is(err, restore.ErrDamaged) || space.Full(err) {
		if rerr := spooled.Remove(); rerr != nil {
			return errors.Join(err, rerr)
		}
		err = d.restoreOnce(ctx, authority, p, nil)
	}
	if err != nil {
		return err
	}
	return spooled.Remove()
}

// smallRestore reports whether a restore downloads so little that creating the replica's files takes most of its time.
// Caching such downloads costs more than repeating them.
func smallRestore(p *restore.Point) bool { return p.Plan.Bytes() <= 256<<10 }

// cacheRoom is the free space, in multiples of a restore's downloads, from which they are cached. The objects are
// compressed, and the replica may share the disk.
const cacheRoom = 8

// archiveSpoolPath returns the path at which archive objects are stored until the replica is complete.
func (d *Database) archiveSpoolPath() string { return filepath.Join(d.Dir, "archive") }

// restoreOnce creates the replica from p. If rest is nil, it starts a new log there. Otherwise it adds rest, which leads
// from p to the end of the log.
func (d *Database) restoreOnce(ctx context.Context, authority walstream.Epoch, p *restore.Point, rest *walstream.Txn) (err error) {
	if err := d.prepareForReplica(); err != nil {
		return err
	}
	var (
		made    walstream.Header
		table   *pagesum.Table
		release = func() {}
	)
	defer func() { release() }()
	options, err := d.Modes.CreateOptions(ctx)
	if err != nil {
		return err
	}
	options.StatePath = d.AppliedPath()
	err = apply.CreateWith(ctx, d.Target(), options, func(w io.WriterAt) (*walstream.Header, *pagesum.Table, error) {
		h, sums, err := p.Write(ctx, w, sqlitefile.MarkFenced, d.ReportRestore)
		if err != nil {
			return nil, nil, err
		}
		if table, err = pagesum.Open(d.TablePath(), h.PageSize); err != nil {
			return nil, nil, err
		}
		sums.Into(table)
		if rest != nil {
			if err := advanceFile(w, h, table, rest); err != nil {
				return nil, nil, err
			}
		}
		made = *h
		d.Progress.Expect(h.Post)
		// Once this node has reported its position to an election candidate, it must accept no more data from
		// an earlier epoch. Gate.Enter enforces that rule. On success, it blocks new reports until the restore
		// is complete. Call it after the slow download, to block them only briefly.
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
	if rest == nil {
		if err := d.restartLog(ctx, &walstream.Txn{Header: made}, 0); err != nil {
			return err
		}
	}
	return d.Fence(ctx)
}

// prepareForReplica creates the directories for a new replica and removes the remains of an old one.
func (d *Database) prepareForReplica() error {
	if err := os.MkdirAll(d.Dir, 0o700); err != nil {
		return fmt.Errorf("create state directory: %w", err)
	}
	if err := d.CreateDirectory(); err != nil {
		return err
	}
	for _, path := range []string{d.TablePath(), d.AppliedPath()} {
		if err := durable.Remove(path); err != nil {
			return err
		}
	}
	if err := d.clearStrayWAL(); err != nil {
		return err
	}
	return apply.RemoveLeftovers(d.Target())
}

// clearStrayWAL removes the -wal and -shm files if the database file is missing or is a placeholder (an empty
// read-only database that reserves the path). It renames a non-empty -wal instead of deleting it, because that
// file may hold data. For example, an operator may be copying a backup into place file by file.
func (d *Database) clearStrayWAL() error {
	target, err := d.ResolvedTarget()
	if errors.Is(err, fs.ErrNotExist) { // A link to the directory may return at any moment, with a database and its WAL.
		return nil
	} else if err != nil {
		return err
	}
	if _, err := os.Lstat(target); !errors.Is(err, fs.ErrNotExist) && !apply.IsPlaceholder(target) {
		return err
	}
	wal := target + "-wal"
	// A non-empty WAL may hold commits, for example if someone moved the database file away without it. Rename
	// the WAL instead of deleting it.
	if st, err := os.Lstat(wal); err == nil && st.Size() > 0 {
		aside := d.AsidePath() + "-wal"
		d.Logger.Warn("renamed a WAL whose database file is missing", "database", d.Name, "path", wal, "aside", aside)
		if err := os.Rename(wal, aside); err != nil {
			return fmt.Errorf("rename orphaned WAL: %w", err)
		}
	}
	return errors.Join(durable.Remove(wal), durable.Remove(target+"-shm"))
}

// ReportRestore shows the progress of a restore in the database's status, and logs it every few seconds.
func (d *Database) ReportRestore(p restore.Progress) {
	d.Progress.SetCopied(api.Progress{Done: p.Bytes, Total: p.AllBytes, Unit: "bytes"})
	if d.progressDue() {
		d.Logger.Info("restoring from the archive", "database", d.Name, "objects", p.Objects, "of", p.AllObjects,
			"bytes", p.Bytes, "of_bytes", p.AllBytes)
	}
}

// Occupant describes what is at the path to which a database is to be restored.
type Occupant int

const (
	free    Occupant = iota // no file, or only the empty read-only database with which lsnode reserves the path
	Ours                    // a file that an earlier restore created before it was interrupted
	Foreign                 // any other file, such as a database that an application created
)

// PathOccupant classifies the file, if any, that is at the database's path. Call it before a bootstrap restores
// the database.
func (d *Database) PathOccupant(ctx context.Context) (Occupant, error) {
	if _, err := os.Lstat(d.Target()); errors.Is(err, fs.ErrNotExist) || apply.IsPlaceholder(d.Target()) {
		return free, nil
	}
	if _, err := os.Stat(d.AppliedPath()); err != nil {
		// Every restore writes a state file at d.AppliedPath. There is none, so the database at d.Path did not
		// come from an earlier restore.
		return Foreign, nil
	}
	if err := d.Open(ctx, false); err != nil {
		return Foreign, nil
	}
	start := d.Replica().Start()
	if err := d.Close(ctx); err != nil {
		return Foreign, err
	}
	if start == apply.StartUnknown {
		return Foreign, nil
	}
	return Ours, nil
}

// FileChecksum returns the checksum of the file at the database's path, which it does not change. The database must be
// closed.
func (d *Database) FileChecksum(ctx context.Context) (walstream.Checksum, error) {
	return ChecksumOf(ctx, d.Path, d.Embedded)
}

// ChecksumOf returns the checksum of a database file, and blocks its writers meanwhile. Set shared if the application
// runs in this process.
func ChecksumOf(ctx context.Context, path string, shared bool) (walstream.Checksum, error) {
	sum := walstream.ChecksumFlag
	if err := EachPageOf(ctx, path, shared, func(no uint32, data []byte) { sum = sum.XOR(pagesum.Page(no, data)) }); err != nil {
		return 0, err
	}
	return sum, nil
}

// EachPageOf calls [sqlitedb.Frozen.EachPage] on a database file, which it locks as [ChecksumOf] does.
func EachPageOf(ctx context.Context, path string, shared bool, visit func(no uint32, data []byte)) error {
	locking, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	f, err := sqlitedb.Freeze(locking, path, shared)
	if err != nil {
		return err
	}
	_, err = f.EachPage(ctx, visit)
	return errors.Join(err, f.Close())
}
