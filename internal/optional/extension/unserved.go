package extension

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/symlink"
)

const (
	// unservedPrefix starts the name of a record's extended attribute. It and the two patterns must match unserved.c.
	unservedPrefix = "user.lsnode.unserved."
	tenants        = "*"  // the databases in a directory
	nestedTenants  = "**" // the databases in a directory and its subdirectories

	// refreshInterval is how often the records are checked, because a directory can be replaced at any time.
	refreshInterval = 10 * time.Second
)

// Unserved records which files a node replicates without --extension. Such a file has no socket, so lsnode.so would
// otherwise take it for an unreplicated database, and report success for commits that a failover can lose.
//
// A record is an extended attribute of the file's directory. It therefore adds no file, and covers a database that does not
// exist yet. All tenants share one record, because a directory has little room for attributes. The value is the directory's
// inode number, which is the same under another mount point, as in the application's container, but differs in a copy.
//
// Unserved is not safe for concurrent use.
type Unserved struct {
	set *catalog.Set
	// recorded holds the paths that need a record. A path may end in one of the patterns.
	recorded map[string]bool
}

// NewUnserved returns an Unserved that has recorded nothing yet.
func NewUnserved(set *catalog.Set) *Unserved { return &Unserved{set: set} }

// Run keeps the records up to date until ctx is canceled, and leaves them in place.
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

// Reconcile records the node's databases, and removes the records of those that it no longer replicates.
func (u *Unserved) Reconcile() {
	wanted := replicatedPaths(u.set)
	for path := range u.recorded {
		if !wanted[path] {
			removeRecord(path)
		}
	}
	for path := range wanted {
		err := writeRecord(path)
		// Most nodes have no application that loads lsnode.so, so a file system without attributes deserves no warning.
		if isNew := !u.recorded[path]; isNew && err != nil && !errors.Is(err, fs.ErrNotExist) {
			u.set.Shared.Logger.Debug("cannot record for lsnode.so that this node lacks --extension", "path", path, "error", err)
		}
	}
	u.recorded = wanted
}

// Remove removes the records, so that a host that no longer runs a node behaves like a developer's machine. Call it after
// the databases are closed. Only a sole voter leaves them writable then, and it has no failover that could lose a commit.
// A nil Unserved does nothing.
func (u *Unserved) Remove() {
	if u == nil {
		return
	}
	for path := range u.recorded {
		removeRecord(path)
	}
	u.recorded = nil
}

// replicatedPaths returns the paths that a node without --extension records.
func replicatedPaths(set *catalog.Set) map[string]bool {
	paths := map[string]bool{}
	cfg := set.Config
	switch {
	case cfg.DBDir != "" && cfg.DBDirNested:
		paths[filepath.Join(cfg.DBDir, nestedTenants)] = true
	case cfg.DBDir != "":
		paths[filepath.Join(cfg.DBDir, tenants)] = true
	}
	tenantDir := cfg.DBDir + string(filepath.Separator)
	for _, name := range set.Names() {
		path, known := set.Registry.Lookup(name)
		if known && !(set.IsTenant(name) && strings.HasPrefix(path, tenantDir)) {
			paths[filePath(set, name, path)] = true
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
	for path := range replicatedPaths(set) {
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
	removeRecord(file)
	removeRecord(filepath.Join(filepath.Dir(file), tenants))
	for dir := filepath.Dir(file); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		removeRecord(filepath.Join(dir, nestedTenants))
	}
	return errors.Join(Remove(database), Remove(file))
}

// writeRecord records a path, unless the record is already correct.
func writeRecord(path string) error {
	dir, attribute := filepath.Dir(path), unservedPrefix+filepath.Base(path)
	var info unix.Stat_t
	if err := unix.Stat(dir, &info); err != nil {
		return err
	}
	inode := strconv.FormatUint(info.Ino, 10)
	value := make([]byte, len(inode))
	if n, err := unix.Getxattr(dir, attribute, value); err == nil && string(value[:n]) == inode {
		return nil
	}
	return unix.Setxattr(dir, attribute, []byte(inode), 0)
}

// removeRecord removes a path's record. It ignores errors, because usually there is no record.
func removeRecord(path string) {
	_ = unix.Removexattr(filepath.Dir(path), unservedPrefix+filepath.Base(path))
}
