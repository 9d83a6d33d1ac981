package dbfile

import (
	"fmt"
	"path/filepath"
	"sync/atomic"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/core/rootowned"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// Mount tracks whether a database's path is available: its volume is mounted, and its symbolic links exist.
type Mount struct {
	node    *Shared
	name    string
	at      *Location
	history *History

	links        pathLinks
	missedVolume atomic.Bool // see MissedVolume
}

// CheckVolume returns a [sqlitedb.Refusal] while the database's volume is not mounted, or a symbolic link to its file is
// missing. The node must then neither use nor create a file at the path.
func (m *Mount) CheckVolume() error { return m.checkVolume(m.links.check) }

// AwaitsVolume reports whether [Mount.CheckVolume] fails. It accesses no disk while the database is available, so it
// reports a missing link only after CheckVolume has.
func (m *Mount) AwaitsVolume() bool { return m.checkVolume(m.links.recheck) != nil }

func (m *Mount) checkVolume(checkLinks func() error) error {
	reason, err := sqlitedb.Reason(health.AwaitsVolume), m.node.Volumes.Check(m.at.Path)
	if err == nil {
		// Without a log, the link has led to an unrelated file, which the node has only inspected.
		if reason, err = AwaitsLink, checkLinks(); err == nil || !m.history.exists() {
			return nil
		}
	}
	m.missedVolume.Store(true)
	return &sqlitedb.Refusal{Path: m.at.Path, Reason: reason, Err: err}
}

// MissedVolume reports, once, that the volume or a link has been absent since the database was last settled.
func (m *Mount) MissedVolume() bool { return m.missedVolume.Swap(false) }

// Missing is like [Location.Missing], but a file beneath the mount point of an absent volume does not count.
func (d *Database) Missing() bool { return d.CheckVolume() != nil || d.Location.Missing() }

// CreateDirectory creates the directory of a new replica, unless its volume is absent.
func (m *Mount) CreateDirectory() error {
	if err := m.CheckVolume(); err != nil {
		return err
	}
	if err := rootowned.MkdirAll(filepath.Dir(m.at.Path)); err != nil {
		return fmt.Errorf("create replica directory: %w", err)
	}
	return nil
}
