package catalog

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/lsnode/lsnode/internal/core/confirm"
	"github.com/lsnode/lsnode/internal/core/dbname"
)

// FileOwners finds the database that has a given file. The zero value is ready to use, always with the same registry.
// It is safe for concurrent use.
type FileOwners struct {
	mu      sync.Mutex
	names   []string        // the result of freelyNamed
	expired <-chan struct{} // closed when names is out of date; nil before the first use
}

// NameOf returns the name of the database whose file is f, or "" if no database has that file. It guesses names from
// the path, so that it does not inspect the file of every tenant.
func (o *FileOwners) NameOf(r *Registry, f confirm.File) string {
	hasFile := func(name string) bool {
		path, known := r.Lookup(name)
		return known && confirm.FileID(path) == f.ID
	}
	if f.ID == "" {
		return ""
	}
	for _, names := range [][]string{namesSuggestedBy(f.Path), o.freelyNamed(r)} {
		if i := slices.IndexFunc(names, hasFile); i >= 0 {
			return names[i]
		}
	}
	return ""
}

// namesSuggestedBy returns the names that a file gets if one of the directories in its path is the watched directory.
func namesSuggestedBy(path string) (names []string) {
	elements := strings.Split(strings.TrimSuffix(path, filepath.Ext(path)), "/")
	for first := len(elements) - 1; first >= 0; first-- {
		name, _, err := dbname.Encode(elements[first:])
		if err != nil {
			break
		}
		names = append(names, name)
	}
	return names
}

// freelyNamed returns the databases whose names may not follow from their paths, because an operator has chosen both.
// The caller must not modify the slice.
func (o *FileOwners) freelyNamed(r *Registry) []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	select {
	case <-o.expired:
	default:
		if o.expired != nil {
			return o.names
		}
	}
	o.expired = r.Changed()
	r.mu.Lock()
	defer r.mu.Unlock()
	o.names = slices.AppendSeq(slices.Collect(maps.Keys(r.flags)), maps.Keys(r.added))
	for name, path := range r.remembered {
		if r.found[name] != path && !slices.Contains(namesSuggestedBy(path), name) {
			o.names = append(o.names, name)
		}
	}
	return o.names
}
