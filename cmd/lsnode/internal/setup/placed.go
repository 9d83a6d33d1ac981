//go:build linux && cgo

package setup

import (
	"fmt"
	"maps"
	"slices"

	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/node"
)

// placements holds, by name, where the lost cluster had the databases that a recovery restores.
type placements map[string]archiving.Placement

// withoutFlag returns the sorted names of the databases that no --db names.
func (all placements) withoutFlag(cfg node.Config) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(name string) bool {
		return slices.ContainsFunc(cfg.Databases, func(db node.Database) bool { return db.Name == name })
	})
}

// misplaced returns the sorted names of the databases that would go to --db-dir, although they lay at another path.
func (all placements) misplaced(cfg node.Config) []string {
	return slices.DeleteFunc(all.withoutFlag(cfg), func(name string) bool { return cfg.DBDir == "" || !all[name].Misplaced(cfg, name) })
}

// warnOfMisplaced returns a line for a recovery without a site file, which setup never refuses for the lack of a path.
func (all placements) warnOfMisplaced(cfg node.Config) string {
	names := all.misplaced(cfg)
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("warning: these databases lay outside --db-dir, but go to %s, where the application may not find them: %s; "+
		"run setup again with --db NAME=PATH for each, which moves it\n", cfg.DBDir, listNames(names))
}

// checkPlaced returns an error if the site file is older than one of the databases to be restored. That database would go
// to the data directory or to --db-dir, and the application would start with an empty one. A site whose file has neither
// flag uses its databases where lsnode puts them.
func (v view) checkPlaced(cfg node.Config, restored placements) error {
	unplaced, hasFlags := restored.withoutFlag(cfg), len(v.settings.stored("db")) > 0
	if cfg.DBDir == "" {
		if len(unplaced) == 0 || !hasFlags {
			return nil
		}
		return v.refuseUnplaced(unplaced, ", or with its --db-dir")
	}
	if misplaced := restored.misplaced(cfg); len(misplaced) > 0 {
		return v.refuseUnplaced(misplaced, ", which was outside --db-dir")
	}
	// Without a record, a database is probably a tenant, unless the site is known to use --db too.
	doubtful := slices.DeleteFunc(unplaced, func(name string) bool {
		p := restored[name]
		probablyTenant := !hasFlags && !p.Unreadable
		return p.InDBDir || probablyTenant
	})
	if len(doubtful) > 0 {
		v.notef("these databases have no --db, and go to %s: %s; if the application expects one of them elsewhere, "+
			"run setup again with --db NAME=PATH, which moves it", cfg.DBDir, listNames(doubtful))
	}
	return nil
}

// refuseUnplaced returns the error for databases that need a path. hint completes the sentence that asks for those paths.
func (v view) refuseUnplaced(names []string, hint string) error {
	var place, skip string
	for _, name := range names[:min(len(names), maxNamedDatabases)] {
		place += " --db " + name + "=PATH"
		skip += asFlags("skip-database", name)
	}
	return fmt.Errorf("the archive has databases for which %s has no path: %s. The application would start without them, "+
		"so nothing was changed.\n"+
		"Repeat the setup with the path at which the application expects each database%s:\n %s\n"+
		"To leave out a database that the site no longer needs, pass instead:\n %s",
		v.request.Inherit, listNames(names), hint, place, skip)
}
