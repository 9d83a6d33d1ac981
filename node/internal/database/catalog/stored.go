package catalog

import (
	"maps"
	"path/filepath"
	"slices"

	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/walstream/durable"
)

// StoredPaths returns the paths that the node in dataDir has recorded for its replicated databases, by name. They need not
// include the databases of its configuration. StoredPaths only reads, so the node may be running.
func StoredPaths(dataDir string) (map[string]string, error) {
	var stored registryFile
	if err := durable.ReadJSON(filepath.Join(dataDir, "databases.json"), registryVersion, &stored); err != nil {
		return nil, err
	}
	paths := map[string]string{}
	maps.Copy(paths, stored.Paths)
	maps.Copy(paths, stored.Registered)
	for _, name := range stored.Unregistered {
		delete(paths, name)
	}
	return paths, nil
}

// formerPaths returns, by name, the stored paths in the data directory of the replicated databases to which cfg gives
// another path.
func formerPaths(cfg config.Config, stored registryFile) map[string]string {
	cfg.DBDir = ""
	former := map[string]string{}
	for _, db := range cfg.Databases {
		path := stored.Paths[db.Name]
		inDataDir := filepath.Dir(path) == filepath.Dir(cfg.CopyPath(db.Name))
		if inDataDir && path != db.Path && !slices.Contains(stored.Unregistered, db.Name) {
			former[db.Name] = path
		}
	}
	return former
}

// takeFormerPath returns a database's entry of [formerPaths], or "". It does so only once, because a database that is
// registered again continues with the file that the operator names.
func (r *Registry) takeFormerPath(name string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	path := r.former[name]
	delete(r.former, name)
	return path
}
