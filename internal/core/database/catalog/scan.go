package catalog

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/node/config"
)

// scanScope selects what a scan examines. The zero value selects the whole watched directory.
type scanScope struct {
	folder []string // path elements of a directory, relative to the watched one
	entry  string   // the only entry of that directory to examine
	// visit is called before a directory is read.
	visit func(folder []string, path string)
}

// list returns the entries to examine in a directory, which is the scope's own or lies below it.
func (s scanScope) list(folder []string, path string) ([]fs.DirEntry, error) {
	if s.entry == "" || len(folder) > len(s.folder) {
		s.visit(folder, path)
		return os.ReadDir(path)
	}
	info, err := os.Lstat(filepath.Join(path, s.entry))
	if errors.Is(err, fs.ErrNotExist) { // The entry is gone again, which causes a complete scan.
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return []fs.DirEntry{fs.FileInfoToDirEntry(info)}, nil
}

// Scan rescans the watched directory. It logs each rejected file or directory when the rejection is new.
func (r *Registry) Scan() error {
	if r.watched == "" {
		return nil
	}
	r.watch.mu.Lock()
	err := r.scanAllLocked()
	r.watch.mu.Unlock()
	return errors.Join(err, r.saveFound())
}

// scanAllLocked scans the whole directory and renews the watches. The caller holds r.watch.mu.
func (r *Registry) scanAllLocked() error {
	w := &r.watch
	if err := r.Volumes.Check(r.watched); err != nil {
		w.folders = nil // Watch polls, because inotify reports no mount.
		r.mu.Lock()
		defer r.mu.Unlock()
		r.refused = map[string]string{r.watched: unreadableFolder + err.Error()}
		return nil
	}
	r.Volumes.Record(r.watched)
	w.scans.Add(1)
	if w.open {
		w.folders = map[int32][]string{}
	}
	err := r.scanLocked(scanScope{})
	w.failure.Store(&err)
	if err != nil {
		w.folders = nil // so that the scan is repeated
		notify.Signal(w.due)
	}
	return err
}

// ScanError returns why the last scan could not read the watched directory, or nil.
func (r *Registry) ScanError() error {
	if err := r.watch.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// Unreadable is like [Registry.ScanError], but also covers subdirectories and an absent volume.
func (r *Registry) Unreadable() error {
	for _, why := range r.Refusals() {
		if strings.HasPrefix(why, unreadableFolder) {
			return errors.New(why)
		}
	}
	return r.ScanError()
}

// scanLocked records the files in a scope. The caller holds r.watch.mu, and should call saveFound afterwards.
func (r *Registry) scanLocked(in scanScope) error {
	in.visit = r.watch.addLocked
	files, refused, err := findDatabases(r.watched, r.nested, in)
	if err != nil {
		return fmt.Errorf("list databases: %w", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	known, was, rejected := maps.Clone(r.refused), maps.Clone(r.gone), r.rejected
	appear := func(path string) {
		if in.entry != "" || r.watch.scans.Load() > 1 {
			r.appeared[path] = time.Now()
		}
	}
	reject := func(path string) {
		if !rejected[path] {
			appear(path)
		}
		r.rejected[path] = true
	}
	if in.entry == "" {
		r.refused, r.rejected, r.gone = map[string]string{}, map[string]bool{}, map[string]bool{}
		for name := range r.found {
			r.gone[name] = true
		}
	}
	for relPath, why := range refused {
		r.refused[relPath] = why
		reject(filepath.Join(r.watched, relPath))
	}
	// Two files can map to the same database name, such as app.db and app.sqlite, and the first one in the list
	// wins. If this node has used one of them before, sort it first so that it keeps the name.
	slices.SortStableFunc(files, func(a, b foundFile) int { return r.rankLocked(a) - r.rankLocked(b) })
	fresh := false
	for _, f := range files {
		added := r.addFoundLocked(f)
		if added {
			r.rememberFoundLocked(f)
		}
		if fresh = fresh || added; r.found[f.name] != f.path {
			reject(f.path)
		} else if added || was[f.name] || in.entry != "" {
			appear(f.path)
			r.onFile(f.name)
		}
	}
	for file, why := range r.refused {
		if known[file] != why {
			r.log.Warn("a file or directory is not replicated until this error is fixed", "error", why)
		}
	}
	if fresh || !maps.Equal(was, r.gone) {
		r.changed.Notify()
	}
	return nil
}

// rankLocked returns a sort key for choosing among files that map to the same database name, such as app.db and
// app.sqlite. The lowest key wins: first a file that this node has already used for that database, then one
// whose name needs no escaping.
func (r *Registry) rankLocked(f foundFile) int {
	switch {
	case r.remembered[f.name] == f.path:
		return 0
	case !f.escaped:
		return 1
	}
	return 2
}

// namedOtherwiseLocked reports whether f is or was the file of a database with a different name.
func (r *Registry) namedOtherwiseLocked(f foundFile) bool {
	for _, known := range []map[string]string{r.flags, r.added} {
		for name, path := range known {
			if name != f.name && (path == f.path || config.FileIdentity(path) == config.FileIdentity(f.path)) {
				return true
			}
		}
	}
	if r.remembered[f.name] == f.path {
		return false
	}
	for _, path := range r.remembered {
		if path == f.path {
			return true
		}
	}
	return false
}

// addFoundLocked adds a file from the watched directory, or records why it is rejected. It reports whether
// a new file was added.
func (r *Registry) addFoundLocked(f foundFile) bool {
	have, taken := r.found[f.name]
	flag, named := r.flags[f.name]
	switch {
	case f.link && taken:
	case f.link && named && config.FileIdentity(flag) == config.FileIdentity(f.path): // replicated through --db
	// Do not follow symbolic links. A user could otherwise plant one to make lsnode replicate a file that the
	// user has no permission to read.
	case f.link:
		r.refused[f.name] = fmt.Sprintf("%s is a symbolic link, which is not followed; specify the file with --db %s=PATH",
			f.path, f.name)
	// Another file used to have this database name. That file is gone and its database was unregistered, so the
	// new file can take over the name.
	case taken && have != f.path && r.detached[f.name] && !exists(have):
		r.found[f.name] = f.path
		delete(r.gone, f.name)
		return true
	case taken && have != f.path:
		r.refused[f.name] = fmt.Sprintf("%s and %s would both be named %q; rename one", have, f.path, f.name)
	case taken:
		delete(r.gone, f.name)
	// Versions without escaped names replicate such a file only under a name that the operator chooses. That
	// name stays in force, even after the database is unregistered.
	case f.escaped && r.namedOtherwiseLocked(f):
	// The file is about to move to the configured path. Renaming it would make the file at that path the database.
	case named && r.former.has(f.name, f.path):
	case named && flag != f.path && config.FileIdentity(flag) != config.FileIdentity(f.path):
		r.refused[f.name] = fmt.Sprintf("%s and %s would both be named %q; rename one", flag, f.path, f.name)
	default:
		r.found[f.name] = f.path
		return true
	}
	return false
}

// saveFound stores the paths of newly discovered databases, if there are any.
func (r *Registry) saveFound() error {
	if !r.unsaved.Swap(false) {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	err := r.storeLocked()
	r.unsaved.Store(err != nil)
	return err
}

// nominate calls add for each local database, and from then on whenever a file appears at a database's path in the
// watched directory.
func (r *Registry) nominate(add func(name string)) {
	r.onFile = add
	r.nominateAll()
}

func (r *Registry) nominateAll() {
	for name := range r.Local() {
		r.onFile(name)
	}
}

// rejects reports whether a scan has rejected an entry of a watched directory.
func (r *Registry) rejects(folder []string, entry string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.rejected[filepath.Join(r.watched, filepath.Join(folder...), entry)]
}
