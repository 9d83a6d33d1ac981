//go:build linux && cgo

package cli

import declared "github.com/lsnode/lsnode/internal/core/settings"

// inheritedURLs returns the destinations of the cluster's archive, as the node in dataDir last knew them.
func inheritedURLs(dataDir string) ([]string, error) {
	archive, err := declared.StoredArchive(dataDir)
	return archive.URLs, err
}
