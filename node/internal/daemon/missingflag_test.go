package daemon

import (
	"slices"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
)

// The new primary gets no report from the only host that has the flag.
func TestPrimaryWithoutItsPredecessorsFlagIsAProblemAtOnce(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, hosts := startLife(t, Config{}, Config{})
		former := l.primary
		withWorker := former.cfg
		withWorker.ExecPrimary = "jobs"
		former.node().settings.Publish(withWorker, "", "")
		missing := func(f api.Finding) bool { return f.Code == api.CodeMissingFlag }
		for _, h := range hosts {
			l.await("a notice on "+h.cfg.Name, func() bool { return slices.ContainsFunc(h.node().Status(t.Context()).Notices, missing) })
		}
		l.awaitProblems()

		l.syncLastCommit(former) // a commit in quarantine would be another problem
		former.crash(false)
		l.readOnly = false
		l.await("a failover", func() bool { return l.primary != nil && l.primary != former })
		if problems := l.primary.node().Status(t.Context()).Problems; !slices.ContainsFunc(problems, missing) {
			l.fail("problems = %+v, want the missing flag", problems)
		}
		l.repair() // the former primary returns without the flag
		l.awaitProblems()
	})
}
