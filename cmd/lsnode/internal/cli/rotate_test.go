package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

// "token rotate" reads a user-supplied token from a file or standard input, passes it to the node, and
// never prints it.
func TestTokenRotate(t *testing.T) {
	t.Parallel()
	n := startNode(t, "lsn1-a", tableStatus())
	file := writeFile(t, filepath.Join(t.TempDir(), "new.token"), "lsn1-mine\n")
	for args, want := range map[string]string{
		"":                               "rotate  false false",
		"--force":                        "rotate  true false",
		"--cancel":                       "rotate  false true",
		"--new-token-file " + file:       "rotate lsn1-mine false false",
		"--new-token-file - --force":     "rotate lsn1-typed true false",
		"--new-token-file " + file + "x": "",
		"--cancel --force":               "",
	} {
		n.operations = nil
		got := callWithInput(t, "lsn1-typed\n", nil, nil, append([]string{"token", "rotate", "--data-dir", n.dataDir}, strings.Fields(args)...)...)
		if did := strings.Join(n.recorded(), ","); did != want || (want != "") != (got.code == 0) || strings.Contains(got.out+got.err, "lsn1-") {
			t.Errorf("%s: did %q, want %q; %+v", args, did, want, got)
		}
	}
	if got := call(t, nil, nil, "token", "rotate", "--data-dir", n.dataDir, "--new-token-file", "-"); got.code != 2 {
		t.Errorf("nothing to read: %+v", got)
	}
}

// "lsnode status" shows which nodes a token rotation is waiting for, and whether it is waiting for the
// archive.
func TestStatusShowsRotation(t *testing.T) {
	t.Parallel()
	st := tableStatus()
	st.Token = api.Token{KeyID: "a", Error: "refused", Rotation: &api.Rotation{
		Phase: "use", From: "a", To: "b", Since: "2026-05-06 07:08:09", By: "n1", Waiting: []string{"n3"}, Archive: true, ArchiveError: "no route",
	}}
	n := startNode(t, "lsn1-a", st)
	got := call(t, nil, nil, "status", "--data-dir", n.dataDir)
	for _, want := range []string{"token: rotation in progress since", "phase use, waiting for n3, the archive\n", "archive: no route\n", "this node's token: refused\n"} {
		if !strings.Contains(got.out, want) {
			t.Errorf("%q is not in\n%s", want, got.out)
		}
	}
}
