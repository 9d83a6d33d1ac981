package catalog

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/core/dbname"
	"github.com/lsnode/lsnode/internal/core/rootowned"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/internal/sys/volume"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/walstream"
)

// registryVersion is the format version of DATA-DIR/databases.json.
const registryVersion = 1

// Registry maps this node's databases to their paths. It persists the paths that it chose for replicas, so
// that a restart with different flags still finds them. It is safe for concurrent use.
type Registry struct {
	// File looks up a database's file name in the cluster state, and returns "" if there is none.
	File func(name string) string
	// Volumes holds the mounts on which the paths lie.
	Volumes *volume.Set

	file        string                         // DATA-DIR/databases.json
	replicaPath func(name, file string) string // returns the default path for a replica
	watched     string                         // the directory that is scanned for databases, or empty
	nested      bool                           // Subdirectories of the watched directory are watched too.
	log         *slog.Logger
	watch       folderWatch
	onFile      func(name string) // see nominate

	mu    sync.Mutex
	flags map[string]string // Paths by database name, from the configuration (such as --db). Guarded by mu.
	// remembered maps a database name to a path that this node used for it earlier, so that the node can pick
	// the same path again. Configured, registered and discovered paths take precedence. It is persisted, and
	// guarded by mu.
	remembered map[string]string
	adopted    map[string]bool // Databases whose remembered path this node did not choose. Persisted. Guarded by mu.
	former     formerFiles
	flagPaths  map[string]flagPath // The path of each database's last --db, also from earlier runs. Persisted. Guarded by mu.
	added      map[string]string   // Paths by database name, registered at run time. Persisted. Guarded by mu.
	detached   map[string]bool     // Databases that were unregistered and closed on this node. Persisted. Guarded by mu.
	purged     map[string]Purged   // The last deletion of each name that this node has carried out. Persisted. Guarded by mu.
	// Paths by database name, from the watched directory. An entry stays after its file has disappeared. Guarded
	// by mu.
	found map[string]string
	// gone holds the names of databases whose file has disappeared from the watched directory, as of the last
	// scan. Guarded by mu.
	gone map[string]bool
	// refused holds the reason for each database name, file or directory that the last scan rejected. Guarded
	// by mu.
	refused map[string]string
	// rejected holds the paths of those files and directories. Guarded by mu.
	rejected map[string]bool
	// appeared holds the time at which each file or rejected directory was discovered, unless the first scan found
	// it. Moving a directory into place changes no timestamp of the files in it. Guarded by mu.
	appeared map[string]time.Time
	unsaved  atomic.Bool // set while newly discovered database paths have yet to be stored
	// Notified when a database is registered or discovered, is added by [Registry.Declare], or is removed by
	// [Registry.Forget]. Also notified when a directory scan finds that a database file has disappeared or
	// returned.
	changed notify.Notifier
}

// registryFile is the content of databases.json.
type registryFile struct {
	Version int               `json:"version"`
	Paths   map[string]string `json:"paths"`
	// Adopted lists the databases whose entry in Paths the application or the operator chose.
	Adopted []string `json:"adopted,omitempty"`
	// Registered holds the databases registered at run time.
	Registered map[string]string `json:"registered,omitempty"`
	// Names of the databases that this node has stopped replicating. lsnode leaves their files unchanged, even
	// at startup before it knows the cluster state.
	Unregistered []string `json:"unregistered,omitempty"`
	// Purged lists the deleted databases that this node has removed.
	Purged map[string]Purged `json:"purged,omitempty"`
	// Flags holds the path of each database's last --db flag. Older versions drop this field when they write the file.
	Flags map[string]flagPath `json:"flags,omitempty"`
}

// Open loads the registry from the data directory. For file, see [Registry.File].
func Open(cfg config.Config, file func(name string) string) (*Registry, error) {
	r := &Registry{
		file:        filepath.Join(cfg.DataDir, "databases.json"),
		File:        file,
		replicaPath: cfg.ReplicaPath,
		watched:     cfg.DBDir,
		nested:      cfg.DBDirNested,
		flags:       map[string]string{},
		remembered:  map[string]string{},
		adopted:     map[string]bool{},
		added:       map[string]string{},
		detached:    map[string]bool{},
		purged:      map[string]Purged{},
		found:       map[string]string{},
		appeared:    map[string]time.Time{},
		log:         cmp.Or(cfg.Logger, slog.Default()),
		watch:       folderWatch{due: make(chan struct{}, 1)},
		onFile:      func(string) {},
	}
	for _, d := range cfg.Databases {
		r.flags[d.Name] = d.Path
	}
	var stored registryFile
	if err := durable.ReadJSON(r.file, registryVersion, &stored); err != nil {
		return nil, err
	}
	maps.Copy(r.remembered, stored.Paths)
	maps.Copy(r.added, stored.Registered)
	maps.Copy(r.purged, stored.Purged)
	for _, name := range stored.Unregistered {
		r.detached[name] = true
	}
	for _, name := range stored.Adopted {
		r.adopted[name] = true
	}
	r.flagPaths = stored.Flags
	r.former = newFormerFiles(cfg, stored)
	var err error
	r.Volumes, err = volume.Open(filepath.Join(cfg.DataDir, "volumes"), r.log)
	return r, err
}

// Local returns the names and paths of the databases that the operator specified on this node. They come from
// the configuration, from [Registry.Register], and from the watched directory.
func (r *Registry) Local() map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := make(map[string]string, len(r.found))
	maps.Copy(all, r.found)
	maps.Copy(all, r.added)
	maps.Copy(all, r.flags)
	return all
}

// Declare applies a reloaded list of configured databases. It returns the names of the new databases (added),
// of those configured with a different file (moved), and of those no longer configured (gone). Moves and
// removals are reported but not applied. If a new database's file already belongs to another database, Declare
// skips the new database and reports it in err.
func (r *Registry) Declare(databases []config.Database) (added, moved, gone []string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	named := map[string]bool{}
	var errs []error
	for _, d := range databases {
		named[d.Name] = true
		path, ok := r.knownLocked(d.Name)
		switch {
		case !ok:
			if other, at := r.ownerLocked(d.Name, d.Path); other != "" {
				errs = append(errs, fmt.Errorf("cannot replicate %s as %s: it is already the file of database %s (%s)", d.Path,
					d.Name, other, at))
				continue
			}
			added = append(added, d.Name)
			r.flags[d.Name] = d.Path
		case path != d.Path && config.FileIdentity(path) != config.FileIdentity(d.Path):
			moved = append(moved, d.Name)
		default:
			// The configuration names the same file as before, though perhaps by another path, such as a
			// symbolic link. Use the configured path from now on.
			r.flags[d.Name] = d.Path
		}
	}
	for name := range r.flags {
		if !named[name] {
			gone = append(gone, name)
		}
	}
	slices.Sort(gone)
	if len(added) > 0 {
		r.changed.Notify()
	}
	return added, moved, gone, errors.Join(errs...)
}

// ownerLocked returns the name and path of another database that uses the file at path, or empty strings if
// there is none. It considers only databases that were configured, registered or found by a directory scan.
func (r *Registry) ownerLocked(name, path string) (other, at string) {
	id := config.FileIdentity(path)
	for _, known := range []map[string]string{r.flags, r.added, r.found} {
		for other, at := range known {
			if other != name && (at == path || config.FileIdentity(at) == id) {
				return other, at
			}
		}
	}
	return "", ""
}

// Configured returns the databases from the node's configuration, sorted by name.
func (r *Registry) Configured() (all []config.Database) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(r.flags)) {
		all = append(all, config.Database{Name: name, Path: r.flags[name]})
	}
	return all
}

// knownLocked returns a database's path, if one has been assigned.
func (r *Registry) knownLocked(name string) (path string, ok bool) {
	for _, known := range []map[string]string{r.flags, r.added, r.found, r.remembered} {
		if path, ok := known[name]; ok {
			return path, true
		}
	}
	return "", false
}

// Lookup returns a database's path, if one has been assigned.
func (r *Registry) Lookup(name string) (path string, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.knownLocked(name)
}

// Path returns a database's path. If it has none, Path chooses one and persists it.
func (r *Registry) Path(name string) (string, error) { return r.AssignPath(name, r.File(name)) }

// AssignPath is like [Registry.Path], but if it has to choose a path, it uses the given file name.
func (r *Registry) AssignPath(name, file string) (string, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if path, ok := r.knownLocked(name); ok {
		return path, nil
	}
	path := r.replicaPath(name, file)
	if err := r.createDirectoryOf(path); err != nil {
		return "", fmt.Errorf("create replica directory: %w", err)
	}
	if err := r.changeLocked(func() { r.remembered[name] = path }); err != nil {
		return "", err
	}
	return path, nil
}

// createDirectoryOf creates the directory of a new replica. If its volume is absent, the follower does that later.
func (r *Registry) createDirectoryOf(path string) error {
	if r.Volumes.Check(path) != nil {
		return nil
	}
	return rootowned.MkdirAll(filepath.Dir(path))
}

// AssignPaths is like [Registry.Path] for many databases, but writes the registry only once. It skips those that fail,
// for which Path then reports the error.
func (r *Registry) AssignPaths(names []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	chosen := map[string]string{}
	for _, name := range names {
		if _, known := r.knownLocked(name); known || !walstream.ValidName(name) {
			continue
		}
		if path := r.replicaPath(name, r.File(name)); r.createDirectoryOf(path) == nil {
			chosen[name] = path
		}
	}
	if len(chosen) > 0 {
		_ = r.changeLocked(func() { maps.Copy(r.remembered, chosen) })
	}
}

// Misnamed reports whether a replica has the wrong file name, such as app.db where the cluster uses app.sqlite.
// Older lsnode versions created such replicas, and they do not decode an escaped name either. Misnamed also returns
// the current path and the correct one.
//
// A path that the operator configured or registered always counts as correct.
func (r *Registry) Misnamed(name string) (at, want string, ok bool) {
	file := r.File(name)
	r.mu.Lock()
	defer r.mu.Unlock()
	at, known := r.knownLocked(name)
	want = r.replicaPath(name, file)
	_, flag := r.flags[name]
	_, added := r.added[name]
	if file == "" || !known || flag || added || at == want {
		return at, want, false
	}
	return at, want, filepath.Dir(at) == filepath.Dir(want) || at == filepath.Join(r.watched, file) && dbname.Escaped(name)
}

// changeLocked applies a change and persists it. On error, it reverts the change.
func (r *Registry) changeLocked(change func()) error {
	placed, added, left, purged := maps.Clone(r.remembered), maps.Clone(r.added), maps.Clone(r.detached), maps.Clone(r.purged)
	adopted, flagPaths := maps.Clone(r.adopted), maps.Clone(r.flagPaths)
	change()
	err := r.storeLocked()
	if err != nil {
		r.remembered, r.adopted, r.added, r.detached, r.purged = placed, adopted, added, left, purged
		r.flagPaths = flagPaths
	}
	return err
}

func (r *Registry) storeLocked() error {
	return durable.WriteJSON(r.file, registryFile{
		Version: registryVersion, Paths: r.remembered, Registered: r.added, Unregistered: slices.Sorted(maps.Keys(r.detached)),
		Purged: r.purged, Adopted: slices.Sorted(maps.Keys(r.adopted)), Flags: r.flagPaths,
	}, 0o600)
}

// Detach durably records that a database was unregistered and closed on this node. lsnode then leaves its file
// alone until [Registry.Reattach] is called.
func (r *Registry) Detach(name string) error { return r.setDetached(name, true) }

// Reattach durably records that an unregistered database is registered again. It undoes [Registry.Detach].
func (r *Registry) Reattach(name string) error { return r.setDetached(name, false) }

func (r *Registry) setDetached(name string, left bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.detached[name] == left {
		return nil
	}
	return r.changeLocked(func() {
		r.forgetFlagPathLocked(name)
		if r.detached[name] = left; !left {
			delete(r.detached, name)
		}
	})
}

// Detached reports whether this node has recorded that the database was unregistered (removed from replication)
// and closed.
func (r *Registry) Detached(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.detached[name]
}

// Register durably adds a database. It rejects an invalid name, a path that belongs to another database, and a
// name that the operator has already given to another path.
func (r *Registry) Register(name, path string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !walstream.ValidName(name) {
		return fmt.Errorf("%w: invalid database name; use at most 64 letters, digits, dots, hyphens and underscores",
			api.ErrRefused)
	}
	if other, at := r.ownerLocked(name, path); other != "" {
		return fmt.Errorf("%w: database %s is at %s", api.ErrRefused, other, at)
	}
	for i, known := range []map[string]string{r.remembered, r.flags, r.added, r.found} {
		for other, at := range known {
			// Reject a name that is in use for another path, or a path that is in use for another name. A
			// database may still move away from a path that it only used in the past. Such paths are in
			// r.remembered, where i is 0.
			moved := i == 0 && other == name
			if (other == name) != (at == path) && !moved {
				return fmt.Errorf("%w: database %s is at %s", api.ErrRefused, other, at)
			}
		}
	}
	if err := r.changeLocked(func() { r.added[name] = path }); err != nil {
		return err
	}
	r.changed.Notify()
	return nil
}

// Forget durably removes a database's registration, if it was added at run time. The file stays on disk, and
// its path is retained. If another node registers the database again, this node puts its replica at that path.
func (r *Registry) Forget(name string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	path, ok := r.added[name]
	if !ok {
		return nil
	}
	err := r.changeLocked(func() {
		delete(r.added, name)
		r.remembered[name], r.adopted[name] = path, true
	})
	if err != nil {
		return err
	}
	r.changed.Notify()
	return nil
}

// Changed returns a channel that signals when to list the databases again. It is closed when a database is
// registered or discovered on this node, is added by [Registry.Declare], or is removed by [Registry.Forget]. It
// is also closed when a database's file disappears from the watched directory or returns to it.
func (r *Registry) Changed() <-chan struct{} {
	return r.changed.Next()
}

// Found reports whether a database was discovered in the watched directory.
func (r *Registry) Found(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.found[name] != ""
}

// Explicit reports whether the operator has configured or registered a database individually on this node.
func (r *Registry) Explicit(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.flags[name] != "" || r.added[name] != ""
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// Vacant reports whether the watched directory has no acceptable file for the named database, as of the last
// scan. It returns false before the first scan.
func (r *Registry) Vacant(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.gone != nil && (r.found[name] == "" || r.gone[name])
}

// Vanished reports whether a database is known only from a file that has since left the watched directory.
func (r *Registry) Vanished(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.gone[name] && r.flags[name] == "" && r.added[name] == ""
}

// Refusals returns the entries of the watched directory that were rejected, with the reasons.
func (r *Registry) Refusals() map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.refused)
}
