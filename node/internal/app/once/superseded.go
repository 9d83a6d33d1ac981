package once

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/cluster/state"
)

// superseded returns why a request with --every-deploy is for an earlier release whose commits the databases still
// have, or "". Such a release starts without its command, because tools like Alembic reject a schema that is newer
// than their migrations, and a failed deploy could then not go back.
//
// The command must have succeeded for the caller's directory. A new directory may hold migrations that the checksum
// misses, so it is always a deploy.
func superseded(v view, t state.Task) string {
	if !v.req.EveryDeploy || v.state.TaskRuns(t) ||
		!slices.Contains(t.Dirs, v.req.Dir) && !slices.Contains(v.use.Dirs, v.req.Dir) {
		return ""
	}
	if effect, _ := v.state.Effect(t); effect != state.EffectApplied {
		return ""
	}
	for _, later := range slices.Backward(v.state.Tasks) {
		if later.ID == t.ID {
			break
		}
		if sameTool(t, later) && mayRemain(v.state, later) {
			return fmt.Sprintf("release %s has been deployed since", later.ID)
		}
	}
	switch {
	case t.End == state.TaskDone, v.mayLead && t.Rewinds != v.state.Rewinds:
	case t.Dir != v.req.Dir:
		return fmt.Sprintf("a later deploy in %s has failed", t.Dir)
	// With an unchanged checksum, an earlier directory may have been reused for new code, so each deploy tries the
	// command and reports its failure. The application's next start must not fail as well.
	case t.End == state.TaskFailed && v.req.UnderExec && newestDir(t) != v.req.Dir && !v.restarted(t):
		return fmt.Sprintf("it fails here since it ran in %s", newestDir(t))
	}
	return ""
}

// sameTool reports whether two tasks run the same command, apart from the release's path, on a common database.
func sameTool(a, b state.Task) bool {
	common := len(a.Before) == 0 || len(b.Before) == 0
	for db := range a.Before {
		_, both := b.Before[db]
		common = common || both
	}
	return common && (a.Digest == b.Digest || a.Dir != b.Dir &&
		strings.ReplaceAll(a.Command, a.Dir+"/", "") == strings.ReplaceAll(b.Command, b.Dir+"/", ""))
}

// mayRemain reports whether the databases may still have the result of a task's last attempt. After a rollback, that
// takes recorded commits as evidence.
func mayRemain(s *state.State, t state.Task) bool {
	effect, _ := s.Effect(t)
	return effect != state.EffectUndone && (t.Rewinds == s.Rewinds || len(t.Changes) > 0)
}
