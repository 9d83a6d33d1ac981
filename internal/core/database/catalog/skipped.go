package catalog

import "github.com/lsnode/lsnode/internal/core/database/dbfile"

// Skipped is a database that a disaster recovery has left out, and of which this host has a file all the same.
type Skipped struct {
	Name, Path string
	HasFlag    bool // a --db names the path; otherwise the file is in --db-dir
}

// SkippedInUse returns the skipped databases whose file exists at a path that this node is meant to replicate, sorted by name.
func (s *Set) SkippedInUse() (all []Skipped) {
	for _, name := range s.Cluster.State().Skipped {
		hasFlag := s.Registry.Explicit(name)
		configured := hasFlag || s.Registry.Found(name)
		if !configured || s.Config.Witness || !s.Config.Takes(name) {
			continue
		}
		path, _ := s.Registry.Lookup(name)
		if file := (dbfile.Location{Path: path, MayBeLink: hasFlag}); !file.Missing() {
			all = append(all, Skipped{Name: name, Path: path, HasFlag: hasFlag})
		}
	}
	return all
}
