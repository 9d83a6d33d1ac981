package dbfile

import (
	"fmt"
	"path/filepath"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/core/rootowned"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// CheckVolume returns a [sqlitedb.Refusal] while the database's volume is not mounted, or a symbolic link to its file is
// missing. The node must then neither use nor create a file at the path.
func (d *Database) CheckVolume() error { return d.checkVolume(d.links.check) }

// AwaitsVolume reports whether [Database.CheckVolume] fails. It accesses no disk while the database is available, so it
// reports a missing link only after CheckVolume has.
func (d *Database) AwaitsVolume() bool { return d.checkVolume(d.links.recheck) != nil }

func (d *Database) checkVolume(checkLinks func() error) error {
	reason, err := sqlitedb.Reason(health.AwaitsVolume), d.Volumes.Check(d.Path)
	if err == nil {
		// Without a log, the link has led to an unrelated file, which the node has only inspected.
		if reason, err = AwaitsLink, checkLinks(); err == nil || !d.History.exists() {
			return nil
		}
	}
	d.missedVolume.Store(true)
	return &sqlitedb.Refusal{Path: d.Path, Reason: reason, Err: err}
}

// MissedVolume reports, once, that the volume or a link has been absent since the database was last settled.
func (d *Database) MissedVolume() bool { return d.missedVolume.Swap(false) }

// Missing is like [Location.Missing], but a file beneath the mount point of an absent volume does not count.
func (d *Database) Missing() bool { return d.CheckVolume() != nil || d.Location.Missing() }

// CreateDirectory creates the directory of a new replica, unless its volume is absent.
func (d *Database) CreateDirectory() error {
	if err := d.CheckVolume(); err != nil {
		return err
	}
	if err := rootowned.MkdirAll(filepath.Dir(d.Path)); err != nil {
		return fmt.Errorf("create replica directory: %w", err)
	}
	return nil
}
