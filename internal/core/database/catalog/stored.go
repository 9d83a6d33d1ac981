package catalog

import (
	"maps"
	"path/filepath"

	"github.com/lsnode/lsnode/internal/sys/durable"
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
