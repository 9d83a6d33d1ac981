package rootowned

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestPreservePassesOnlyNewFilesToTheNodesUser(t *testing.T) {
	if os.Getuid() != 0 {
		testenv.Missing(t, testenv.Root, "changes owners")
	}
	dir := t.TempDir()
	shell := func(script string) {
		if out, err := exec.Command("sh", "-ec", `cd "$0"; `+script, dir).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
	}
	shell("mkdir data; touch target linked data/identity.json data/replaced data/key; chown 1:1 data/identity.json data/replaced")
	declined := errors.New("declined")
	err := Preserve(filepath.Join(dir, "data"), func() error {
		shell("cd data; rm replaced; mkdir raft; touch replaced raft/new; ln -s ../target soft; ln ../linked hard")
		return declined
	})
	if !errors.Is(err, declined) {
		t.Errorf("Preserve() = %v, want %v", err, declined)
	}
	for path, want := range map[string]uint32{"data/raft": 1, "data/raft/new": 1, "data/replaced": 1, "data/key": 0, "target": 0, "linked": 0} {
		var st syscall.Stat_t
		if err := syscall.Stat(filepath.Join(dir, path), &st); err != nil {
			t.Fatal(err)
		}
		if st.Uid != want {
			t.Errorf("owner of %s = %d, want %d", path, st.Uid, want)
		}
	}
}
