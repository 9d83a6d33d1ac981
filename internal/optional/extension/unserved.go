package extension

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/symlink"
)

const (
	// These patterns take the place of a file name. They must match unserved.c.
	tenants       = "*"  // the databases in a directory
	nestedTenants = "**" // the databases in a directory and its subdirectories

	// refreshInterval is how often the locks are checked, because a directory can be replaced at any time.
	refreshInterval = 10 * time.Second
)

// Unserved marks the files that a node replicates without --extension. Such a file has no socket, so lsnode.so would
// otherwise take it for an unreplicated database, and report success for commits that a failover can lose.
//
// A mark is a read lock on one byte of the file's directory, which the file's name selects. It therefore adds no file, needs
// neither disk space nor extended attributes, and covers a database that does not exist yet. It is visible under another
// mount point, as in the application's container, but not in a copy of the directory. All tenants share one mark, which thus
// covers future ones.
//
// The locks end with the process. If the guard dies too, as in a killed container or a power failure, the files stay writable
// while another host becomes primary. Each mark is therefore also recorded in an extended attribute, where there is room for one.
//
// Unserved is not safe for concurrent use.
type Unserved struct {
	set    *catalog.Set
	locks  map[string]*dirLocks // by directory
	failed map[string]bool      // the directories whose last error has been logged
	paths  map[string]bool      // the marked paths
}

// NewUnserved returns an Unserved that has marked nothing yet.
func NewUnserved(set *catalog.Set) *Unserved {
	return &Unserved{set: set, locks: map[string]*dirLocks{}}
}

// Run keeps the marks up to date until ctx is canceled, and leaves them in place.
func (u *Unserved) Run(ctx context.Context) error {
	tick := time.NewTicker(refreshInterval)
	defer tick.Stop()
	for {
		changed, found, checkedAt := u.set.Cluster.Changed(), u.set.Registry.Changed(), time.Now()
		u.Reconcile()
		backoff.Throttle(ctx, time.Since(checkedAt))
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-found:
		case <-tick.C:
		}
	}
}

// Reconcile marks the node's databases, and unmarks those that it no longer replicates.
func (u *Unserved) Reconcile() {
	failed := map[string]bool{}
	for dir, err := range u.mark(replicatedPaths(u.set)) {
		if failed[dir] = true; !u.failed[dir] {
			u.set.Shared.Logger.Warn("cannot lock a directory, so lsnode.so would not notice there that this node lacks --extension; "+
				"set that flag if an application loads lsnode.so", "directory", dir, "error", err)
		}
	}
	u.failed = failed
}

// mark marks exactly the given paths, which may end in a pattern. It returns the errors by directory. A directory that does
// not exist yet is no error.
func (u *Unserved) mark(paths []string) map[string]error {
	u.record(paths)
	wanted := map[string]map[string]bool{}
	for _, path := range paths {
		dir := filepath.Dir(path)
		if wanted[dir] == nil {
			wanted[dir] = map[string]bool{}
		}
		wanted[dir][filepath.Base(path)] = true
	}
	errs := map[string]error{}
	for dir, names := range wanted {
		if u.locks[dir] == nil {
			u.locks[dir] = &dirLocks{path: dir}
		}
		if err := u.locks[dir].hold(names); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs[dir] = err
		}
	}
	for dir, locks := range u.locks {
		if wanted[dir] == nil {
			locks.close()
			delete(u.locks, dir)
		}
	}
	return errs
}

// record keeps records for exactly the given paths.
func (u *Unserved) record(paths []string) {
	wanted := map[string]bool{}
	for _, path := range paths {
		wanted[path] = true
		_ = writeRecord(path) // The lock suffices while the node runs.
	}
	for path := range u.paths {
		if !wanted[path] {
			removeRecord(path)
		}
	}
	u.paths = wanted
}

// Remove removes the marks, so that a program whose embedded node has stopped behaves as on a developer's machine. Call it
// after the databases are closed. Only a sole voter leaves them writable then, and it has no failover that could lose a
// commit. A nil Unserved does nothing.
func (u *Unserved) Remove() {
	if u != nil {
		u.mark(nil)
	}
}

// replicatedPaths returns the paths that a node without --extension marks.
func replicatedPaths(set *catalog.Set) (paths []string) {
	cfg := set.Config
	switch {
	case cfg.DBDir != "" && cfg.DBDirNested:
		paths = append(paths, filepath.Join(cfg.DBDir, nestedTenants))
	case cfg.DBDir != "":
		paths = append(paths, filepath.Join(cfg.DBDir, tenants))
	}
	tenantDir := cfg.DBDir + string(filepath.Separator)
	for _, name := range set.Names() {
		path, known := set.Registry.Lookup(name)
		if known && !(set.IsTenant(name) && strings.HasPrefix(path, tenantDir)) {
			paths = append(paths, filePath(set, name, path))
		}
	}
	return paths
}

// filePath returns the path by which lsnode.so knows a database. SQLite follows a symbolic link to the file, but the node
// follows only links that the operator has named.
func filePath(set *catalog.Set, name, path string) string {
	if set.Explicit(name) {
		return symlink.Target(path)
	}
	return path
}

// removeStaleRecords removes the records that a killed node without --extension has left.
func removeStaleRecords(set *catalog.Set) {
	for _, path := range replicatedPaths(set) {
		removeRecord(path)
	}
}

// Release makes lsnode.so treat a database file as unreplicated. It removes the file's socket, and any record that covers
// the file. A running node renews the record of its tenants.
func Release(database string) error {
	file, err := filepath.Abs(symlink.Resolve(database))
	if err != nil {
		return err
	}
	removeCoveringRecords(file)
	return errors.Join(Remove(database), Remove(file))
}
