package cli

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestRestoreIgnoresTheEpochOfAHook(t *testing.T) {
	t.Parallel()
	url, _ := buildArchive(t)
	hook := []string{"LSNODE_EVENT=promote", "LSNODE_EPOCH=1", "LSNODE_ROLE=primary", "LSNODE_CLUSTER=c", "LSNODE_NODE=n1",
		"LSNODE_PRIMARY=n1", "LSNODE_PRIMARY_ADDRESS=n1:7400", "LSNODE_PRIMARY_HTTP=n1:7480"}
	for name, c := range map[string]struct {
		environ, flags []string
		want           string
	}{
		"in a hook":         {environ: hook, want: "after transaction 9"},
		"flag in a hook":    {environ: hook, flags: []string{"--epoch", "1"}, want: "after transaction 7"},
		"outside of a hook": {environ: []string{"LSNODE_EPOCH=1"}, want: "after transaction 7"},
		"another variable":  {environ: append([]string{"LSNODE_TXID=5"}, hook...), want: "after transaction 5"},
	} {
		args := append([]string{"restore", url + "/app", "-o", filepath.Join(t.TempDir(), "out.db")}, c.flags...)
		if got := call(t, c.environ, nil, args...); got.code != 0 || !strings.Contains(got.out+got.err, c.want) {
			t.Errorf("%s: exit %d, %s%s; want %q", name, got.code, got.out, got.err, c.want)
		}
	}
}

func TestHookSuppliesNodeAndDataDir(t *testing.T) {
	s := settings{environ: []string{"LSNODE_EVENT=demote", "LSNODE_NODE=n1", "LSNODE_DATA_DIR=/d"}}
	if node, dir := s.flagVariable("node"), s.flagVariable("data-dir"); node != "n1" || dir != "/d" {
		t.Errorf("--node is %q, and --data-dir %q; want the hook's values", node, dir)
	}
}
