package cli

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

func TestErrorTextNamesOperationOnce(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ operation, fromNode, want string }{
		{"switch over", "refused: switch over: node n4: not a voter", "switch over: node n4: not a voter"},
		{"switch over", "switch over to n9: unknown node", "switch over to n9: unknown node"},
		{"register a=/a.db", "register a: refused: no file", "register a=/a.db: no file"},
		{"leave the cluster", "leave the cluster: call cluster.remove at id@h:1: too few", "leave the cluster: too few"},
		{"roll back app", "refused: plan restore: too early", "roll back app: too early"},
		{"roll back app", "refused", ""},
		{"sync app", "open /a: refused: b: connection refused", ""},
	} {
		err := fmt.Errorf("%s: %w", c.operation, &api.Error{Message: c.fromNode})
		if got, want := errorText(err), cmp.Or(c.want, err.Error()); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestRefusedConnectionNamesAddressOnce(t *testing.T) {
	t.Parallel()
	got := call(t, nil, nil, "status", "--http", "127.0.0.1:1")
	if want := "get status: request to node at 127.0.0.1:1: connection refused;"; !strings.Contains(got.err, want) {
		t.Errorf("got %q, want %q", got.err, want)
	}
}

func TestUsageErrorsNameTheRemedy(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"switchover n2": "--to n2", "reload": "SIGHUP", "config reload": "SIGHUP",
	} {
		if got := call(t, nil, nil, strings.Fields(args)...); got.code != 2 || !strings.Contains(got.err, want) {
			t.Errorf("%s: %+v; want %q", args, got, want)
		}
	}
}
