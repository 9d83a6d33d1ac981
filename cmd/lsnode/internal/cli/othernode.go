//go:build linux && cgo

package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os/user"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/internal/sys/pathowner"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream/apply"
)

// checkNoOtherNode returns an error if a default data directory would create a node for a database that belongs to
// another node of this host. The default depends on the user, so the same command with and without sudo would otherwise
// evict this host's member, or start a second cluster on the same file.
func (a *app) checkNoOtherNode(cfg node.Config) error {
	if cluster, err := identity.ClusterOf(cfg.DataDir); cluster != "" || err != nil { // the node reports the error
		return nil
	}
	if len(cfg.Databases) == 0 && cfg.DBDir == "" { // the replicas are in the data directory, so only the token is shared
		for _, dir := range a.defaultDataDirs() {
			token, err := api.LocalToken(dir)
			if cluster, _ := identity.ClusterOf(dir); err == nil && cluster != "" && token == cfg.Token {
				return otherNodeError("this cluster's token", dir, cfg)
			}
		}
	}
	databases := cfg.Databases
	if cfg.DBDir != "" {
		databases = append([]node.Database{{Path: pathowner.AllOf(cfg.DBDir)}}, databases...)
	}
	for _, db := range databases {
		for _, dir := range append(a.dataDirsThatRecord(db), pathowner.Get(db.Path)) {
			if dir == "" {
				continue
			}
			// This user usually cannot read another user's data directory.
			if cluster, err := identity.ClusterOf(dir); cluster != "" || errors.Is(err, fs.ErrPermission) {
				return fmt.Errorf("%w; if that node was deleted, run lsnode release on the database", otherNodeError(db.Path, dir, cfg))
			}
		}
	}
	return nil
}

func otherNodeError(what, dir string, cfg node.Config) error {
	return fmt.Errorf("%s belongs to this host's node with --data-dir %s, but this user's default is %s; "+
		"run the command as that node's user, or pass --data-dir to choose", what, printable(dir), cfg.DataDir)
}

// defaultDataDirs returns the default data directories of the system, of the user who ran sudo, and of the given users.
func (a *app) defaultDataDirs(uids ...string) []string {
	dirs := []string{a.systemDataDir()}
	sudoer, _ := lookupEnv(a.settings.environ, "SUDO_UID")
	for _, uid := range append(uids, sudoer) {
		if u, err := user.LookupId(uid); err == nil {
			dirs = append(dirs, filepath.Join(u.HomeDir, ".local", "state", "lsnode"))
		}
	}
	return dirs
}

// dataDirsThatRecord returns the default data directories whose state refers to a database's file. It finds the nodes
// that left no [pathowner] record, such as those of earlier versions.
func (a *app) dataDirsThatRecord(db node.Database) (found []string) {
	var file unix.Stat_t
	if unix.Stat(db.Path, &file) != nil {
		return nil
	}
	for _, dir := range a.defaultDataDirs(strconv.Itoa(int(file.Uid))) {
		state := filepath.Join(node.Config{DataDir: dir}.StateDir(db.Name), "applied")
		if r, err := apply.Recorded(state, db.Path); err == nil && r.Mine {
			found = append(found, dir)
		}
	}
	return found
}
