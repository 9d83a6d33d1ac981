package node

import (
	"context"
	"errors"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/node/internal/host/pathowner"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// recordPaths records this member's data directory at its database paths; see package pathowner.
func (n *Node) recordPaths() {
	if n.cfg.Witness {
		return
	}
	for _, db := range n.cfg.Databases {
		pathowner.Set(db.Path, n.cfg.DataDir)
	}
	if n.cfg.DBDir != "" {
		pathowner.Set(pathowner.AllOf(n.cfg.DBDir), n.cfg.DataDir)
	}
}

// checkAccess returns an error if this user can open none of the databases with which the node would bootstrap a
// cluster. That cluster would replicate nothing, but it would claim the archive and obstruct a start as the right user.
func (n *Node) checkAccess(ctx context.Context) error {
	if len(n.cfg.Peers) > 0 || n.cfg.DBDir != "" || n.cfg.Replace {
		return nil
	}
	var errs []error
	for _, db := range n.cfg.Databases {
		if unix.Access(db.Path, unix.R_OK|unix.W_OK) == nil && unix.Access(filepath.Dir(db.Path), unix.W_OK) == nil {
			return nil
		}
		file, err := sqlitedb.Open(ctx, db.Path, sqlitedb.Options{Shared: n.cfg.Embedded})
		if err == nil {
			return file.Close()
		}
		if sqlitedb.Refused(err) != sqlitedb.NoAccess {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
