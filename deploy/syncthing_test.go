package deploy

import (
	"context"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The scripts of docs/uploads.md run on two hosts without an outside route, with the first Syncthing in PATH.
func TestSyncthingScripts(t *testing.T) {
	if !testenv.Long() {
		t.Skip("starts Syncthing; set LSNODE_LONG=1")
	}
	if os.Geteuid() != 0 {
		testenv.Missing(t, testenv.Root, "needs root for namespaces")
	}
	testenv.Tool(t, "syncthing", "busybox", "ip")
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", "--net", "--pid", "--mount-proc", "--kill-child",
		"sh", "testdata/syncthing.sh", "../docs/examples/syncthing", t.TempDir())
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, output)
	}
}
