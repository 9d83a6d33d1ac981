//go:build linux && cgo

package setup

import (
	"context"
	"slices"

	"github.com/lsnode/lsnode/internal/optional/app"
	"github.com/lsnode/lsnode/internal/optional/app/unreplicated"
	"github.com/lsnode/lsnode/internal/sys/shellword"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
)

// reportUnreplicated warns of the SQLite files that a failover would leave behind. It never reports that there are none,
// because the search can miss some.
func (s *Service) reportUnreplicated(st api.Status, cfg node.Config) {
	var known []string
	for _, db := range st.Databases {
		known = append(known, db.Path)
	}
	variables := s.installed.settings.variables
	for _, db := range unregisteredDatabases(st, cfg) {
		s.notef(variables, unregisteredWarning, db.Name, db.Path, shellword.Quote(db.Name+"="+db.Path))
		known = append(known, db.Path)
	}
	cfg.DataDir = s.dataDir()
	warning := unreplicated.Warning(app.Describe(cfg, known, st.Application, st.JobWorker).Find(context.Background()))
	repeated := s.cli.Warned != nil && s.cli.Warned(warning)
	if warning != "" && !repeated {
		s.notef(variables, "warning: %s", warning)
	}
}

// unregisteredWarning takes a database's name, its path, and the argument of "lsnode register".
const unregisteredWarning = `warning: database %[1]s is unregistered, as after --skip-database, so lsnode neither replicates nor ` +
	`backs up %[2]s, despite its --db. "lsnode register %[3]s" on the primary resumes both, but that file then becomes the newest ` +
	`backup, even if it is empty. To keep the archived rows, first replace the file with the result of ` +
	`"lsnode restore %[1]s -o FILE"; see "Bring back a skipped database" in docs/reference/recovery.md`

// unregisteredDatabases returns the databases that have a --db flag, but that the node does not list, because the cluster
// has unregistered them. A database without a file counts only if this start has skipped it, since it may have been deleted.
func unregisteredDatabases(st api.Status, cfg node.Config) []node.Database {
	return slices.DeleteFunc(slices.Clone(cfg.Databases), func(db node.Database) bool {
		listed := slices.ContainsFunc(st.Databases, func(d api.Database) bool { return d.Name == db.Name })
		inUse := pathExists(db.Path) || slices.Contains(cfg.SkipDatabases, db.Name)
		return listed || !inUse || cfg.Witness || !cfg.Takes(db.Name)
	})
}
