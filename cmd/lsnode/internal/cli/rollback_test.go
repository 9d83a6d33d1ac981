package cli

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

func TestRollbackReportsItsRestart(t *testing.T) {
	for _, c := range []struct {
		restart          *api.RollbackRestart
		message, failure string
	}{
		{nil, "caches rows in memory, restart it", ""},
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
