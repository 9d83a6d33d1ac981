package catalog

// If --db gives a file a new name, the old name stays registered. The node restores that database to a path of its own
// choice, where no application writes, so its backup stays valid and never changes again. This file remembers the paths of
// earlier flags in order to detect that.

import (
	"maps"
	"slices"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/node/config"
)

// flagPath is the path of a database's last --db flag on this node.
type flagPath struct {
	Path string `json:"path"`
	// File is the database's file, if that was still at Path after the flag had gone. The state record soon describes another.
	File dbfile.FileID `json:"file,omitzero"`
	// RenamedTo is the database that has taken over the file, or "". It stays set if that database moves later.
	RenamedTo string `json:"renamedTo,omitempty"`
}

// Renamed describes a file that this node used to replicate under another name.
type Renamed struct {
	Old, New, Path string
	NewRegistered  bool // the cluster replicates a database under the new name
}

// RememberPaths records the paths of the --db flags, and which earlier databases have lost their file to another name. Call it
// before the databases are opened, and after the operator has added one. It logs a failure to store the result, because a
// full disk must not keep the node from starting.
func (s *Set) RememberPaths() {
	if s.Config.Witness {
		return
	}
	if err := s.Registry.rememberPaths(s.Shared.TXLog.Databases(), s.hasRecordOf, s.Cluster.SoleVoter()); err != nil {
		s.Shared.Logger.Warn("cannot record the databases' paths; a database that gets a new name may go unreported", "error", err)
	}
}

// hasRecordOf reports whether a database's state describes the file at path.
func (s *Set) hasRecordOf(name, path string) bool {
	at := dbfile.Location{Path: path, Dir: s.Config.StateDir(name)}
	return at.HasRecordedFile()
}

// rememberPaths implements [Set.RememberPaths]. replicated lists the databases of which this node has commits.
func (r *Registry) rememberPaths(replicated []string, hasRecordOf func(name, path string) bool, soleVoter bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	paths := map[string]flagPath{}
	var newFlags []string
	for name, path := range r.flags {
		paths[name] = flagPath{Path: path}
		if _, known := r.flagPaths[name]; !known {
			newFlags = append(newFlags, path)
		}
	}
	for _, name := range replicated {
		if r.flags[name] != "" || r.added[name] != "" || r.detached[name] {
			continue
		}
		last, known := r.flagPaths[name]
		// The last run may have had an older version, or may have found the file in --db-dir.
		for _, path := range newFlags {
			if !known && hasRecordOf(name, path) {
				last, known = flagPath{Path: path}, true
			}
		}
		if !known {
			continue
		}
		paths[name] = r.reviewFlagPathLocked(name, last, hasRecordOf(name, last.Path), soleVoter)
	}
	if maps.Equal(paths, r.flagPaths) {
		return nil
	}
	r.flagPaths = paths // even if it cannot be stored, so that this run reports the new names
	return r.storeLocked()
}

// reviewFlagPathLocked returns the updated entry of a database whose flag is gone. recorded says whether its state describes
// the file that is now at that flag's path. If the file has moved, another database can take the path without any rename. But if
// a sole voter has no file of the database elsewhere, the one at that path may be a copy, and the backup stops just the same.
// Another node may merely lack its replica.
func (r *Registry) reviewFlagPathLocked(name string, last flagPath, recorded, soleVoter bool) flagPath {
	file := (&dbfile.Location{Path: last.Path}).FileID()
	if recorded {
		last.File = file
	}
	hasOldFile := file != dbfile.FileID{} && file == last.File
	mayHaveCopy := soleVoter && !r.hasFileLocked(name)
	mayBeRenamed := hasOldFile || mayHaveCopy
	if owner, _ := r.ownerLocked(name, last.Path); owner != "" && mayBeRenamed && !r.usesLocked(name, last.Path) {
		last.RenamedTo = owner
	}
	return last
}

// hasFileLocked reports whether a database has a path, and a file there.
func (r *Registry) hasFileLocked(name string) bool {
	path, known := r.knownLocked(name)
	return known && (&dbfile.Location{Path: path}).FileID() != dbfile.FileID{}
}

// usesLocked reports whether a database still has the file at path.
func (r *Registry) usesLocked(name, path string) bool {
	at, known := r.knownLocked(name)
	return known && config.FileIdentity(at) == config.FileIdentity(path)
}

// forgetFlagPathLocked is called when a database is unregistered or deleted. A later database of that name is unrelated to a
// flag that is gone.
func (r *Registry) forgetFlagPathLocked(name string) {
	if r.flags[name] == "" {
		delete(r.flagPaths, name)
	}
}

// Renamed returns the files whose old name is still registered and has no path from the operator, sorted by that name.
func (s *Set) Renamed() []Renamed { return s.Registry.renamed(s.Cluster.State().IsRegistered) }

func (r *Registry) renamed(isRegistered func(name string) bool) (all []Renamed) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(r.flagPaths)) {
		if last := r.flagPaths[name]; last.RenamedTo != "" && isRegistered(name) {
			all = append(all, Renamed{Old: name, New: last.RenamedTo, Path: last.Path, NewRegistered: isRegistered(last.RenamedTo)})
		}
	}
	return all
}
