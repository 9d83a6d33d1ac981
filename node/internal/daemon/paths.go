package daemon

import (
	"context"
	"errors"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/sys/pathowner"
)

// hostPaths manages the databases' paths on this host: which node uses them, and with which permissions.
type hostPaths struct {
	cfg       *Config
	cluster   *cluster.Cluster
	databases *catalog.Set

	claims dbfile.PathClaims
}

// claim claims the configured database paths. It fails if this node is about to join with a path that another
// node uses. A member starts anyway, and refuses only that database.
func (p *hostPaths) claim() error {
	p.claims = dbfile.PathClaims{}
	if p.cfg.Witness {
		return nil
	}
	for _, db := range p.cfg.Databases {
		if err := p.claims.Add(db.Path, p.cluster.Self()); err != nil && p.cluster.Fresh() && len(p.cfg.Peers) > 0 {
			return err
		}
	}
	return nil
}

// record records this member's data directory at its database paths; see package pathowner.
func (p *hostPaths) record() {
	for _, path := range p.configured() {
		pathowner.Set(path, p.cfg.DataDir)
	}
}

// forget removes those records once this node is no longer a member.
func (p *hostPaths) forget() {
	for _, path := range p.configured() {
		if pathowner.Get(path) == p.cfg.DataDir {
			pathowner.Clear(path)
		}
	}
}

func (p *hostPaths) configured() (paths []string) {
	if p.cfg.Witness {
		return nil
	}
	for _, db := range p.cfg.Databases {
		paths = append(paths, db.Path)
	}
	if p.cfg.DBDir != "" {
		paths = append(paths, pathowner.AllOf(p.cfg.DBDir))
	}
	return paths
}

// checkAccess returns an error if this user can open none of the databases with which the node would bootstrap a
// cluster. That cluster would replicate nothing, but it would claim the archive and obstruct a start as the right user.
func (p *hostPaths) checkAccess(ctx context.Context) error {
	if len(p.cfg.Peers) > 0 || p.cfg.DBDir != "" || p.cfg.Replace {
		return nil
	}
	var errs []error
	for _, db := range p.cfg.Databases {
		err := dbfile.CheckAccess(ctx, db.Path, p.cfg.Embedded)
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
