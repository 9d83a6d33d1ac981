package catalog

// A node chooses the path of a database that no flag names. If the application expects that database elsewhere, it creates
// its own file there. This file finds the databases whose path then changes to that file, which must not replace them.

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/sys/symlink"
	"github.com/lsnode/lsnode/node/config"
)

// formerFiles tracks the files that may have to move to their databases' present paths. [Registry.mu] guards it.
type formerFiles struct {
	inDataDir func(path string) bool
	// ownDirs holds the present data directory, and --db-dir if it is set.
	ownDirs []string
	// unchecked holds the paths from before this run, by name, until the database is first used.
	unchecked map[string]string
	// moving holds the databases that were found to be still at such a path.
	moving map[string]*database.Database
}

// newFormerFiles selects the stored paths that the node has chosen itself, and that cfg may override: --db overrides any
// of them, and a file in --db-dir overrides one in the data directory.
func newFormerFiles(cfg config.Config, stored registryFile) formerFiles {
	defaultDir := filepath.Dir(config.Config{DataDir: cfg.DataDir}.CopyPath("any"))
	f := formerFiles{
		inDataDir: func(path string) bool { return filepath.Dir(path) == defaultDir },
		unchecked: map[string]string{}, moving: map[string]*database.Database{},
	}
	if f.ownDirs = []string{cfg.DataDir}; cfg.DBDir != "" {
		f.ownDirs = append(f.ownDirs, cfg.DBDir)
	}
	for name, path := range stored.Paths {
		if cfg.DBDir != "" && f.inDataDir(path) && stored.Registered[name] == "" {
			f.unchecked[name] = path
		}
	}
	for _, db := range cfg.Databases {
		path := stored.Paths[db.Name]
		placed := f.inDataDir(path) || !slices.Contains(stored.Adopted, db.Name)
		if path != "" && path != db.Path && placed {
			f.unchecked[db.Name] = path
		}
	}
	for _, name := range stored.Unregistered {
		delete(f.unchecked, name)
	}
	return f
}

// has reports whether the file at path may still be the named database, although that has another path now.
func (f formerFiles) has(name, path string) bool {
	d := f.moving[name]
	return f.unchecked[name] == path || d != nil && d.Move.From() == path
}

// owns reports whether the node may fence and remove the file at path. A file outside its directories may belong to the
// node whose data directory was copied, and a link may lead to any file.
func (f formerFiles) owns(path string) bool {
	if _, err := os.Readlink(path); err == nil {
		return false
	}
	return slices.ContainsFunc(f.ownDirs, func(dir string) bool {
		return inside(dir, path) || inside(symlink.Resolve(dir), symlink.Resolve(path))
	})
}

// inside reports whether path lies beneath dir, without resolving links.
func inside(dir, path string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}

// forgetFormerPath durably drops a database's stored path, so that the node never returns to that outdated file.
func (r *Registry) forgetFormerPath(name string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changeLocked(func() { delete(r.remembered, name) })
}

// checkFormerPath tells a database where it was before this run. It does so only once, because a database that is
// registered again continues with the file that the operator names. If mayMove returns false, that path is only forgotten.
func (r *Registry) checkFormerPath(d *database.Database, mayMove func() bool) {
	r.mu.Lock()
	path := r.former.unchecked[d.Name]
	r.mu.Unlock()
	if path == "" {
		return
	}
	if mayMove() {
		d.Move.NoteFormer(dbfile.FormerFile{
			Path: path, Keep: !r.former.owns(path), Forget: func() error { return r.forgetFormerPath(d.Name) },
		})
	}
	moves := d.Move.From() != ""
	r.mu.Lock()
	delete(r.former.unchecked, d.Name)
	if moves {
		r.former.moving[d.Name] = d
	}
	skipped := r.rejected[path]
	r.mu.Unlock()
	if skipped && !moves { // The file is just another one with that name, which a scan must report.
		_ = r.Scan() // the directory watcher reports scan errors
	}
}

// rememberFoundLocked records the path of a newly discovered file, unless it follows from the database's name. It keeps the
// path of a file in the data directory, which remains the database until it has moved.
func (r *Registry) rememberFoundLocked(f foundFile) {
	stored := r.remembered[f.name]
	implied := stored == "" && filepath.Ext(f.path) == ".db" && !f.escaped
	awaitsMove := r.former.inDataDir(stored) && exists(stored)
	if stored == f.path || implied || awaitsMove {
		return
	}
	if stored == "" {
		r.adopted[f.name] = true
	}
	r.remembered[f.name] = f.path
	r.unsaved.Store(true)
}
