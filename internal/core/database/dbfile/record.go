package dbfile

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// record returns this node's metadata about the database file: the file's position, and whether applications
// may have written to it. It also works while the database is closed.
func (d *Database) record() (apply.Record, error) {
	d.content.Lock()
	defer d.content.Unlock()
	if d.state.isOpen() {
		return d.replica.Record(), nil
	}
	r, err := apply.Recorded(d.AppliedPath(), d.Path)
	if why, derr := d.legacy.read(); derr == nil && why == doubtRepairing && r.Mine {
		r = apply.Record{Mine: true}
	}
	return r, err
}

// These are the possible contents of a legacy file named "doubt". Earlier versions of lsnode wrote that file to
// note why a database might differ from its transaction log. This version reads and migrates the file, but
// never writes it.
const (
	// doubtWasPrimary means that this node was primary, so the database file may have application commits that
	// are missing from the transaction log.
	doubtWasPrimary = "reigned"
	// doubtRepairing is a value in the legacy state file named "doubt". It means that the database file awaits
	// repair and is safe to overwrite, because any unreplicated commits have already been saved in the
	// quarantine directory.
	doubtRepairing = "repairing"
)

// doubtFile is the path of that legacy file.
type doubtFile string

func (f doubtFile) read() (string, error) {
	text, err := os.ReadFile(string(f))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(text)), err
}

// migrate converts and removes a legacy file named "doubt". Earlier lsnode versions created that file when
// a database might differ from its transaction log. This information is now stored together with the replica's
// position.
func (f doubtFile) migrate(ctx context.Context, r *apply.Replica) error {
	why, err := f.read()
	if err != nil || why == "" {
		return err
	}
	mark, err := r.Mark()
	if err != nil {
		return err
	}
	switch {
	case why == doubtRepairing && mark > sqlitefile.MarkWAL:
		err = r.Forget(ctx)
	case why == doubtRepairing, why == doubtWasPrimary:
		err = r.Suspect()
	default:
		err = fmt.Errorf("read %s: unknown value %q", string(f), why)
	}
	if err != nil {
		return err
	}
	return durable.Remove(string(f))
}

// migrateFenceMark copies the fence mark from the WAL to the main file, if the replica has not changed since the shutdown.
//
// The first two releases left that to a checkpoint, so a former primary can have stopped without it. Such a file would
// look as if another database had been copied over it, and would lose its WAL. Those releases also recorded no
// modification time at a clean shutdown, so the state file's own time stands in for it.
func (d *Database) migrateFenceMark(ctx context.Context, file *sqlitedb.DB, r *apply.Replica) error {
	record := r.Record()
	if r.Start() != apply.StartClean || record.Ended || !notNewerThan(d.Path, d.AppliedPath()) {
		return nil
	}
	// The reconciliation handles a file that cannot be read, so read errors do not fail the migration.
	if mark, err := sqlitefile.FileMark(file.Files()); err != nil || mark != sqlitefile.MarkWAL {
		return nil
	}
	if sum, fenced := fencedChecksum(ctx, file); !fenced || sum != record.Position.Checksum {
		return ctx.Err()
	}
	return file.MarkFile(ctx, sqlitefile.MarkFenced)
}

// notNewerThan reports whether the file at path is known to have been last modified no later than the other file.
func notNewerThan(path, other string) bool {
	first, err := os.Stat(path)
	second, otherErr := os.Stat(other)
	return err == nil && otherErr == nil && !first.ModTime().After(second.ModTime())
}

// LacksReplica reports whether this node has a log of the database but no usable replica: the file is
// missing or awaits repair.
func (d *Database) LacksReplica() bool {
	if !d.History.exists() {
		return false
	}
	r, err := d.record()
	return d.Missing() || err == nil && r.Mine && !r.Open && r.Position.IsZero()
}

// MoveUnrepairedAside renames a replica that still awaits repair. Call it after closing a database that is no
// longer replicated.
//
// The node remembers the broken file by its inode. If the file stayed, an operator might copy a good database
// over it, which keeps the inode. When replication resumes, the node would take the good data for the broken
// file and overwrite it. After the rename, such a copy gets a new inode.
func (d *Database) MoveUnrepairedAside() error {
	if d.Missing() || !d.LacksReplica() {
		return nil
	}
	return d.moveAside()
}
