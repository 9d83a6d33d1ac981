package cli

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/optional/app/once"
	"github.com/lsnode/lsnode/node/api"
)

func TestRollbackReportsItsRestart(t *testing.T) {
	for _, c := range []struct {
		restart          *api.RollbackRestart
		message, failure string
	}{
		{&api.RollbackRestart{Nodes: []string{"a", "b"}}, "lsnode runs on a, b.", ""},
		{&api.RollbackRestart{Warnings: []string{"deploy a corrected release"}}, "warning: deploy a corrected release", ""},
		{&api.RollbackRestart{Error: "a: status 1", Output: "no such row\n"}, "no such row", "do not repeat the command"},
	} {
		var messages strings.Builder
		err := reportRestart(&app{err: &messages}, c.restart)
		if !strings.Contains(messages.String(), c.message) || (err != nil) != (c.failure != "") {
			t.Errorf("for %+v, the command prints %q, and returns %v", c.restart, messages.String(), err)
		} else if err != nil && !strings.Contains(err.Error(), c.failure) {
			t.Errorf("for %+v, the error is %v, want %q", c.restart, err, c.failure)
		}
	}
}

// A restart would end a caller that lsnode runs.
func TestRollbackRequestsARestartUnlessTheApplicationRunsIt(t *testing.T) {
	t.Parallel()
	n := startNode(t, "lsn1-a", api.Status{})
	for underExec, want := range map[string]int32{"": 1, "1": 0} {
		n.restarts.Store(0)
		got := call(t, []string{once.EnvApplication + "=" + underExec}, nil, "rollback", "app", "--txid", "16", "--yes", "--data-dir", n.dataDir)
		if got.code != 0 || n.restarts.Load() != want {
			t.Errorf("with %s=%s, the command requests %d restarts, want %d: %+v", once.EnvApplication, underExec, n.restarts.Load(), want, got)
		}
	}
}
