package testcluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// While a dependency of all hosts is down, each standby is tried once, and the last one keeps the primary role. The
// application then recovers there without an operator. Health names the other hosts until restart-app clears them.
func TestStandbysOutlastOutageOfSharedDependency(t *testing.T) {
	t.Parallel()
	if !testenv.Long() {
		t.Skip("waits for four crash loops; set LSNODE_LONG=1")
	}
	w := &deployCluster{webCluster: &webCluster{world: newWorld(t, 5*time.Minute, testcluster.Options{Args: calm})}}
	outage := filepath.Join(w.Dir, "outage")
	for _, n := range w.Nodes {
		n.Args = append(n.Args, "--exec-supervise", "--exec-on", "primary",
			"--exec", fmt.Sprintf("until [ -e %s ] || [ -e %[1]s-%s ]; do sleep 0.1; done; exit 1", outage, n.Name))
	}
	testenv.Must(t, w.Start(w.ctx))
	running := func(a api.Application) bool { return a.State == api.ApplicationRunning }
	first := w.primary()
	w.awaitApplication(first, "running", running)

	testenv.Must(t, os.WriteFile(outage, nil, 0o600))
	second := w.primary(first)
	last := w.primary(first, second)
	notes{w.world, last.LogFile}.awaitPart("failed repeatedly when it last ran")
	testenv.Must(t, os.Remove(outage))
	w.awaitApplication(last, "running", running)

	advises := func(n *testcluster.Node) bool {
		out, err := last.Run(w.ctx, "health", "--cluster")
		return err != nil && strings.Contains(out+err.Error(), "lsnode restart-app --node "+n.Name)
	}
	w.waitUntil("health names both standbys", func() bool { return advises(first) && advises(second) })
	_, err := last.Run(w.ctx, "restart-app", "--node", second.Name)
	testenv.Must(t, err)
	w.waitUntil("health names only one standby", func() bool { return advises(first) && !advises(second) })
	_, err = last.Run(w.ctx, "switchover")
	testenv.Must(t, err)
	if got := w.primary(); got != second {
		t.Fatalf("the switchover chose %s, want the cleared standby %s", got.Name, second.Name)
	}

	// The second host is in its cooldown, but may hand over to a standby that has not failed.
	_, err = second.Run(w.ctx, "restart-app")
	testenv.Must(t, err)
	w.waitUntil("health passes", func() bool { _, err := last.Run(w.ctx, "health", "--cluster"); return err == nil })
	testenv.Must(t, os.WriteFile(outage+"-"+second.Name, nil, 0o600))
	w.awaitApplication(w.primary(second), "running", running)
}
