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

// record returns what is known, beside it, of the file that is there, open or not.
func (d *Database) record() (apply.Record, error) {
	d.content.Lock()
	defer d.content.Unlock()
	if d.opened != nil {
		return d.Replica.Record(), nil
	}
	r, err := apply.Recorded(d.AppliedPath(), d.Path)
	if why, derr := d.doubt(); derr == nil && why == repairing && r.Mine {
		r = apply.Record{Mine: true}
	}
	return r, err
}

// What earlier versions wrote into a file of its own while a database's file could differ from its log.
const (
	reigned   = "reigned"   // applications could write
	repairing = "repairing" // what was worth keeping is kept
)

func (d *Database) doubtPath() string { return filepath.Join(d.Dir, "doubt") }

func (d *Database) doubt() (string, error) {
	text, err := os.ReadFile(d.doubtPath())
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(text)), err
}

// takeDoubt takes over what an earlier version has written, once: the file goes when the record says the same.
func (d *Database) takeDoubt(ctx context.Context, r *apply.Replica) error {
	why, err := d.doubt()
	if err != nil || why == "" {
		return err
	}
	mark, err := r.Mark()
	if err != nil {
		return err
	}
	switch {
	case why == repairing && mark > sqlitefile.MarkWAL:
		err = r.Forget(ctx)
	case why == repairing, why == reigned:
		err = r.Suspect()
	default:
		err = fmt.Errorf("read %s: %q is not known", d.doubtPath(), why)
	}
	if err != nil {
		return err
	}
	return durable.Remove(d.doubtPath())
}

// Lacking tells whether this node has a log of the database and no copy that anybody could go on from:
// there is no file, or one that is only good for being repaired.
func (d *Database) Lacking() bool {
	if d.TXLog.Last(d.Name).IsZero() {
		return false
	}
	r, err := d.record()
	return d.Missing() || err == nil && r.Mine && !r.Open && r.Position.IsZero()
}

// LeaveUnrepaired puts a file aside that was to be repaired, and now won't be: whatever an operator puts
// in its place is not taken for it. The database is closed.
func (d *Database) LeaveUnrepaired() error {
	if d.Missing() || !d.Lacking() {
		return nil
	}
	return d.PutAside()
}
