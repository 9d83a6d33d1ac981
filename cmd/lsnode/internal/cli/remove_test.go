package cli

import (
	"reflect"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

func TestRemoveSeveralNodes(t *testing.T) {
	t.Parallel()
	n := startNode(t, "lsn1-a", tableStatus())
	n.onOperation = func(what string) error {
		return map[string]error{"remove typo": api.ErrUnknownNode, "remove late": api.ErrNoPrimary}[what]
	}
	for _, tt := range []struct {
		args, out, err string
		code           int
		asked          []string
	}{
		{"a b a --json", `{"node":"a","nodes":["a","b"]}`, "", 0, []string{"remove a", "remove b"}},
		{"a typo b", "", "remove node typo", 1, []string{"remove a", "remove typo", "remove b"}},
		{"a late b c", "", "not removed either: b, c", 1, []string{"remove a", "remove late"}},
		{"n1 a", "", "--force", 1, nil}, // a live voter needs confirmation
	} {
		before := len(n.recorded())
		got := call(t, nil, nil, append(strings.Fields("remove "+tt.args), "--data-dir", n.dataDir)...)
		asked := append([]string(nil), n.recorded()[before:]...)
		if got.code != tt.code || strings.Join(strings.Fields(got.out), "") != tt.out || !strings.Contains(got.err, tt.err) ||
			!reflect.DeepEqual(asked, tt.asked) {
			t.Errorf("remove %s: %+v, node did %q", tt.args, got, asked)
		}
	}
}
