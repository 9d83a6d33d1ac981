package daemon

import (
	"context"
	"errors"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/sys/pathowner"
)

// recordPaths records this member's data directory at its database paths; see package pathowner.
func (n *Node) recordPaths() {
	for _, path := range n.configuredPaths() {
		pathowner.Set(path, n.cfg.DataDir)
	}
}

// forgetPaths removes those records once this node is no longer a member.
func (n *Node) forgetPaths() {
	for _, path := range n.configuredPaths() {
		if pathowner.Get(path) == n.cfg.DataDir {
			pathowner.Clear(path)
		}
	}
}

func (n *Node) configuredPaths() (paths []string) {
	if n.cfg.Witness {
		return nil
	}
	for _, db := range n.cfg.Databases {
		paths = append(paths, db.Path)
	}
	if n.cfg.DBDir != "" {
		paths = append(paths, pathowner.AllOf(n.cfg.DBDir))
	}
	return paths
}

// checkAccess returns an error if this user can open none of the databases with which the node would bootstrap a
// cluster. That cluster would replicate nothing, but it would claim the archive and obstruct a start as the right user.
func (n *Node) checkAccess(ctx context.Context) error {
	if len(n.cfg.Peers) > 0 || n.cfg.DBDir != "" || n.cfg.Replace {
		return nil
	}
	var errs []error
	for _, db := range n.cfg.Databases {
		err := dbfile.CheckAccess(ctx, db.Path, n.cfg.Embedded)
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
