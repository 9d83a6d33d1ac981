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

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/durable"
	"github.com/lsnode/lsnode/walstream/notify"
)

// registryVersion is the version of DATA-DIR/databases.json.
const registryVersion = 1

// Registry knows which databases this node has and where their files are. The
// paths of copies that this node placed itself are remembered, so that a
// restart with other flags finds them again. It is safe for concurrent use.
type Registry struct {
	// File returns how the cluster calls the file of a database; "": it doesn't say. Set before use.
	File func(name string) string

	file    string                         // DATA-DIR/databases.json
	copy    func(name, file string) string // where the copy of a database without a path of its own goes
	watched string                         // the directory whose files are taken, or empty
	nested  bool                           // those in folders below it too
	log     *slog.Logger

	mu      sync.Mutex
	flags   map[string]string // guarded by mu; name to path, from --db
	placed  map[string]string // guarded by mu; name to path, as stored
	added   map[string]string // guarded by mu; name to path, as stored: registered while the node ran
	left    map[string]bool   // guarded by mu; as stored: unregistered, and let go of
	found   map[string]string // guarded by mu; name to path, from the watched directory
	gone    map[string]bool   // guarded by mu; names among them whose files the last look has not found
	refused map[string]string // guarded by mu; name, file or folder to reason, of what the last look left out
	folders []string          // guarded by mu; that were looked through last
	fresh   notify.Notifier   // notified when something new is found
}

// registryFile is the stored form.
type registryFile struct {
	Version int               `json:"version"`
	Paths   map[string]string `json:"paths"`
	// Registered are those that were registered while the node ran. Programs that
	// don't know them leave them out.
	Registered map[string]string `json:"registered,omitempty"`
	// Unregistered are those that were unregistered and closed here: whatever their files are by
	// now is not touched, also at a start, before the node knows the cluster's state again.
	// Programs that don't know them leave them out.
	Unregistered []string `json:"unregistered,omitempty"`
}

// Open reads what the data dir knows.
func Open(cfg config.Config) (*Registry, error) {
	r := &Registry{
		file:    filepath.Join(cfg.DataDir, "databases.json"),
		File:    func(string) string { return "" },
		copy:    cfg.CopyPlace,
		watched: cfg.DBDir,
		nested:  cfg.DBDirNested,
		flags:   map[string]string{},
		placed:  map[string]string{},
		added:   map[string]string{},
		left:    map[string]bool{},
		found:   map[string]string{},
		log:     cmp.Or(cfg.Logger, slog.Default()),
	}
	for _, d := range cfg.Databases {
		r.flags[d.Name] = d.Path
	}
	var stored registryFile
	if err := durable.ReadJSON(r.file, registryVersion, &stored); err != nil {
		return nil, err
	}
	maps.Copy(r.placed, stored.Paths)
	maps.Copy(r.added, stored.Registered)
	for _, name := range stored.Unregistered {
		r.left[name] = true
	}
	return r, nil
}

// Local returns the databases that this node's operator named, by flag or by
// putting a file into the watched directory.
func (r *Registry) Local() map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := map[string]string{}
	maps.Copy(all, r.found)
	maps.Copy(all, r.added)
	maps.Copy(all, r.flags)
	return all
}

// Declare takes the databases that the operator names now. added are the new ones;
// moved are those that are named elsewhere than they are, which stay where they are;
// gone are those that are named no more, which stay as well. Errors: for each new one whose
// file is another database's already, which is left out.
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
				errs = append(errs, fmt.Errorf("take %s as %s: it is the file of database %s, %s", d.Path, d.Name, other, at))
				continue
			}
			added = append(added, d.Name)
			r.flags[d.Name] = d.Path
		case path != d.Path && config.FileIdentity(path) != config.FileIdentity(d.Path):
			moved = append(moved, d.Name)
		default:
			r.flags[d.Name] = d.Path // found or placed before
		}
	}
	for name := range r.flags {
		if !named[name] {
			gone = append(gone, name)
		}
	}
	slices.Sort(gone)
	if len(added) > 0 {
		r.fresh.Notify()
	}
	return added, moved, gone, errors.Join(errs...)
}

// ownerLocked returns which other database than name has the file at a path, and where that is
// said to be, if there is one.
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

// Named returns the databases that the operator has named, sorted.
func (r *Registry) Named() (all []config.Database) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(r.flags)) {
		all = append(all, config.Database{Name: name, Path: r.flags[name]})
	}
	return all
}

// knownLocked returns where a database is or belongs, if that was settled before.
func (r *Registry) knownLocked(name string) (path string, ok bool) {
	for _, known := range []map[string]string{r.flags, r.added, r.found, r.placed} {
		if path, ok := known[name]; ok {
			return path, true
		}
	}
	return "", false
}

// Where returns where a database is or belongs, if that is settled.
func (r *Registry) Where(name string) (path string, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.knownLocked(name)
}

// Path returns where the copy of a database is or belongs, and remembers a
// place that it chose itself, durably.
func (r *Registry) Path(name string) (string, error) { return r.Place(name, r.File(name)) }

// Place is [Registry.Path] of a database whose file is called so.
func (r *Registry) Place(name, file string) (string, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if path, ok := r.knownLocked(name); ok {
		return path, nil
	}
	path := r.copy(name, file)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return "", fmt.Errorf("make directory for copies: %w", err)
	}
	if err := r.changeLocked(func() { r.placed[name] = path }); err != nil {
		return "", err
	}
	return path, nil
}

// Misnamed returns where a copy of this node's own placing is, and where it would be if it was called as
// the cluster calls the file: earlier versions have called all copies NAME.db. ok is false if it is
// there.
func (r *Registry) Misnamed(name string) (at, want string, ok bool) {
	file := r.File(name)
	r.mu.Lock()
	defer r.mu.Unlock()
	at, known := r.knownLocked(name)
	want = r.copy(name, file)
	_, flag := r.flags[name]
	_, added := r.added[name]
	return at, want, file != "" && known && !flag && !added && at != want && filepath.Dir(at) == filepath.Dir(want)
}

// changeLocked changes what is stored, durably. After an error all is as it was.
func (r *Registry) changeLocked(change func()) error {
	placed, added, left := maps.Clone(r.placed), maps.Clone(r.added), maps.Clone(r.left)
	change()
	err := r.storeLocked()
	if err != nil {
		r.placed, r.added, r.left = placed, added, left
	}
	return err
}

func (r *Registry) storeLocked() error {
	return durable.WriteJSON(r.file, registryFile{
		Version: registryVersion, Paths: r.placed, Registered: r.added, Unregistered: slices.Sorted(maps.Keys(r.left)),
	}, 0o600)
}

// Leave notes, durably, that a database was unregistered and is closed here: from then on its file is
// its user's.
func (r *Registry) Leave(name string) error { return r.setLeft(name, true) }

// TakeBack notes, durably, that a database is the cluster's again.
func (r *Registry) TakeBack(name string) error { return r.setLeft(name, false) }

func (r *Registry) setLeft(name string, left bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.left[name] == left {
		return nil
	}
	return r.changeLocked(func() {
		if r.left[name] = left; !left {
			delete(r.left, name)
		}
	})
}

// Left tells whether this node has let go of a database.
func (r *Registry) Left(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.left[name]
}

// Register takes a database in, durably. A name or a path that is another's is
// refused.
func (r *Registry) Register(name, path string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !walstream.ValidName(name) {
		return fmt.Errorf("%w: it can't have this name: use letters, digits, dots, hyphens and underscores, 64 at most",
			api.ErrRefused)
	}
	if other, at := r.ownerLocked(name, path); other != "" {
		return fmt.Errorf("%w: %s is at %s", api.ErrRefused, other, at)
	}
	for i, known := range []map[string]string{r.placed, r.flags, r.added, r.found} {
		for other, at := range known {
			moved := i == 0 && other == name // an earlier place binds nobody
			if (other == name) != (at == path) && !moved {
				return fmt.Errorf("%w: %s is at %s", api.ErrRefused, other, at)
			}
		}
	}
	if err := r.changeLocked(func() { r.added[name] = path }); err != nil {
		return err
	}
	r.fresh.Notify()
	return nil
}

// Forget takes back what register has done, durably. The place stays known: should
// the database be registered again on another node, its copy goes there.
func (r *Registry) Forget(name string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	path, ok := r.added[name]
	if !ok {
		return nil
	}
	err := r.changeLocked(func() {
		delete(r.added, name)
		r.placed[name] = path
	})
	if err != nil {
		return err
	}
	r.fresh.Notify()
	return nil
}

// Changed returns a channel that is closed when the next database is found.
func (r *Registry) Changed() <-chan struct{} {
	return r.fresh.Next()
}

// Scan looks at the watched directory again. What can't be taken is said in the log when that is
// news.
func (r *Registry) Scan() error {
	if r.watched == "" {
		return nil
	}
	files, folders, refused, err := findDatabases(r.watched, r.nested)
	if err != nil {
		return fmt.Errorf("list databases: %w", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	known, was := r.refused, r.gone
	r.folders, r.refused, r.gone = folders, refused, map[string]bool{}
	for name := range r.found {
		r.gone[name] = true
	}
	// Of two files with one name that is the database which was it before.
	slices.SortStableFunc(files, func(a, b foundFile) int { return r.strangeLocked(a) - r.strangeLocked(b) })
	fresh, placed := false, maps.Clone(r.placed)
	for _, f := range files {
		if r.takeLocked(f) {
			fresh = true
			if filepath.Ext(f.path) != ".db" || r.placed[f.name] != "" {
				r.placed[f.name] = f.path
			}
		}
	}
	if !maps.Equal(placed, r.placed) {
		if err := r.storeLocked(); err != nil {
			r.placed = placed
			return err
		}
	}
	for file, why := range refused {
		if known[file] != why {
			r.log.Warn("a file or folder is not replicated until that is put right", "error", why)
		}
	}
	if fresh || !maps.Equal(was, r.gone) {
		r.fresh.Notify()
	}
	return nil
}

// Looked returns the folders that were looked through last.
func (r *Registry) Looked() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.folders
}

// strangeLocked returns 0 for a file that is where its database was before, else 1.
func (r *Registry) strangeLocked(f foundFile) int {
	if r.placed[f.name] == f.path {
		return 0
	}
	return 1
}

// takeLocked takes a file in that may be a database. It tells whether that is news.
func (r *Registry) takeLocked(f foundFile) bool {
	have, taken := r.found[f.name]
	flag, named := r.flags[f.name]
	switch {
	case f.link && taken:
	case f.link: // it may lead anywhere, and who may write here is not who may read there
		r.refused[f.name] = fmt.Sprintf("%s is a symbolic link, which is not followed: name the file with --db %s=PATH",
			f.path, f.name)
	case taken && have != f.path && r.left[f.name] && !isThere(have): // the name is free
		r.found[f.name] = f.path
		return true
	case taken && have != f.path:
		r.refused[f.name] = fmt.Sprintf("%s and %s would both be called %q: rename one", have, f.path, f.name)
	case taken:
		delete(r.gone, f.name)
	case !walstream.ValidName(f.name):
		r.refused[f.shown] = fmt.Sprintf("take %s: %q can't be a database's name: use letters, digits, dots, hyphens and underscores, 64 at most",
			f.path, f.name)
	case named && flag != f.path && config.FileIdentity(flag) != config.FileIdentity(f.path):
		r.refused[f.name] = fmt.Sprintf("%s and %s would both be called %q: rename one", flag, f.path, f.name)
	default:
		r.found[f.name] = f.path
		return true
	}
	return false
}

// Found tells whether a database has its file in the watched directory.
func (r *Registry) Found(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.found[name] != ""
}

func isThere(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// Vacant tells whether the last look at the watched directory has found no file of a name. False
// before there was one.
func (r *Registry) Vacant(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.folders != nil && (r.found[name] == "" || r.gone[name])
}

// Refusals returns what the watched directory holds and this node can't take,
// with the reasons.
func (r *Registry) Refusals() map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.refused)
}
