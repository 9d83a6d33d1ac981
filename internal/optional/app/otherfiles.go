package app

import (
	"strings"

	"github.com/lsnode/lsnode/internal/optional/app/rollout"
	"github.com/lsnode/lsnode/internal/optional/app/unreplicated"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
)

// Describe returns what a search for unreplicated files must know about a node's application, given the paths of the
// replicated databases and the status of its processes, which may be nil.
func Describe(cfg config.Config, databases []string, processes ...*api.Application) unreplicated.Application {
	described := unreplicated.Application{Databases: databases, Dir: cfg.ExecDir, DBDir: cfg.DBDir, DataDir: cfg.DataDir}
	for _, p := range processes {
		if p != nil && p.PID != 0 {
			described.Programs = append(described.Programs, unreplicated.Program{PID: p.PID, Started: p.Since})
		}
	}
	return described
}

// warnOfOtherFiles adds a warning to the result of a successful restart, if the new release uses unreplicated SQLite files. The
// node searches, because "lsnode restart-app" may run on another host than the application.
func (a *Supervisor) warnOfOtherFiles(result *rollout.Result) {
	if result.Error != "" || result.Skipped != "" {
		return
	}
	cfg := *a.Config
	a.CopySettings(&cfg)
	paths := Describe(cfg, a.databasePaths(), a.Status(), a.WorkerStatus()).Find(a.running)
	if len(paths) > 0 {
		result.Warning = strings.TrimPrefix(result.Warning+"; "+unreplicated.Warning(paths), "; ")
	}
}
