package dbfile

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/durable"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// record returns the state record for the file at the database's path, whether or not the database is open.
// The record stores the file's log position and whether applications may have written to it.
func (d *Database) record() (apply.Record, error) {
	d.content.Lock()
	defer d.content.Unlock()
	if d.opened != nil {
		return d.Replica.Record(), nil
	}
	r, err := apply.Recorded(d.AppliedPath(), d.Path)
	if why, derr := d.doubt(); derr == nil && why == doubtRepairing && r.Mine {
		r = apply.Record{Mine: true}
	}
	return r, err
}

// Contents of the "doubt" file, which earlier versions wrote while a database file could differ from its
// log.
const (
	doubtWasPrimary = "reigned"   // applications could write to the file
	doubtRepairing  = "repairing" // the file awaits repair, and needs no further quarantine
)

func (d *Database) doubtPath() string { return filepath.Join(d.Dir, "doubt") }

func (d *Database) doubt() (string, error) {
	text, err := os.ReadFile(d.doubtPath())
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(text)), err
}

// migrateDoubt reads the "doubt" file, which earlier versions wrote while a database could differ from its
// log. It stores that fact in the state record and removes the file.
func (d *Database) migrateDoubt(ctx context.Context, r *apply.Replica) error {
	why, err := d.doubt()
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
		err = fmt.Errorf("read %s: unknown value %q", d.doubtPath(), why)
	}
	if err != nil {
		return err
	}
	return durable.Remove(d.doubtPath())
}

// LacksReplica reports whether this node has a log of the database but no usable replica: the file is
// missing or awaits repair.
func (d *Database) LacksReplica() bool {
	if d.TXLog.Last(d.Name).IsZero() {
		return false
	}
	r, err := d.record()
	return d.Missing() || err == nil && r.Mine && !r.Open && r.Position.IsZero()
}

// MoveUnrepairedAside renames a replica that still awaits repair, when its database is no longer replicated.
// Otherwise a file that an operator later copies over it could be mistaken for the broken replica. The
// database must be closed.
func (d *Database) MoveUnrepairedAside() error {
	if d.Missing() || !d.LacksReplica() {
		return nil
	}
	return d.MoveAside()
}
