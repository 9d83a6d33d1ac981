package testcluster_test

import (
	"errors"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// deployOn installs a release on the given hosts, and restarts their applications concurrently, each with its own command.
func (w *deployCluster) deployOn(release, migration string, nodes ...*testcluster.Node) error {
	w.install(release, migration, nodes...)
	errs := make([]error, len(nodes))
	var restarts sync.WaitGroup
	for i, n := range nodes {
		restarts.Go(func() { _, errs[i] = n.Run(w.ctx, "restart-app", "--node", n.Name, "--timeout", "10m") })
	}
	restarts.Wait()
	return errors.Join(errs...)
}

// setOnceFlags replaces the flags that identify the release in every host's start script.
func (w *deployCluster) setOnceFlags(flags string) {
	for _, n := range w.Nodes {
		script, err := os.ReadFile(w.appFile(n, "start"))
		testenv.Must(w.t, err)
		testenv.Must(w.t, os.WriteFile(w.appFile(n, "start"), []byte(strings.Replace(string(script), "--id $RELEASE", flags, 1)), 0o644))
	}
}

func (w *deployCluster) expectNotes(text string, want int) {
	w.t.Helper()
	if got := w.notes.read(); strings.Count(got, text) != want {
		w.t.Fatalf("want %q %d times:\n%s", text, want, got)
	}
}

func TestDeployOnAllHostsAtOnce(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for a retry that does not come")
	w := startDeployCluster(t)
	primary := w.primary()
	follower := w.another(primary)

	end := w.startVisitors(4, false)
	err := w.deployOn("two", "true", w.Nodes...)
	if failed := w.summarize("during the deploy", end()); err != nil || len(failed) > 0 {
		t.Fatalf("deploy: %v; %d requests failed", err, len(failed))
	}
	w.expectNotes("migrate two", 1)
	w.expectNotes("start two two", 3)

	// The follower gets the release only after the primary has gone back.
	w.setOnceFlags("--retry --id $RELEASE")
	migration := "test -e " + w.appFile(primary, "repaired")
	if w.deployOn("three", migration, primary) == nil {
		t.Fatal("a deploy with a failing migration succeeds")
	}
	testenv.Must(t, w.deployOn("two", "true", primary))
	if err := w.deployOn("three", migration, follower); err == nil || !strings.Contains(err.Error(), "the primary is not retrying it") {
		t.Fatalf("the follower's deploy: %v", err)
	}
	testenv.Must(t, w.deployOn("two", "true", follower))

	testenv.Must(t, os.WriteFile(w.appFile(primary, "repaired"), nil, 0o644))
	testenv.Must(t, w.deployOn("three", migration, w.Nodes...))
	w.expectNotes("start three three", 3)
}

func TestDeployInAFixedOrderTakesThePrimaryRoleEachTime(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several switchovers")
	w := startDeployCluster(t)
	w.setOnceFlags("--promote --id $RELEASE")
	usual := w.primary()
	first := w.another(usual)
	for _, release := range []string{"two", "three"} {
		testenv.Must(t, w.deployOn(release, "true", first))
		if w.primary() != first {
			t.Fatalf("%s has not become primary", first.Name)
		}
		w.expectNotes("migrate "+release, 1)
		testenv.Must(t, w.deployOn(release, "true", usual))
		_, err := first.Run(w.ctx, "switchover", "--to", usual.Name)
		testenv.Must(t, err)
		w.awaitApplication(usual, "running", func(a api.Application) bool { return a.State == api.ApplicationRunning })
	}

	// A broken release gives the role that it has taken to a host with the working one.
	if w.deployOn("four", "exit 3", first) == nil {
		t.Fatal("a deploy with a failing migration succeeds")
	}
	w.awaitApplication(first, "keeps failing", func(a api.Application) bool { return a.Failures > 6 })
	successor := w.primary()
	if successor == first {
		t.Fatal("the broken release has kept the primary role, or taken it again")
	}
	w.awaitApplication(successor, "running", func(a api.Application) bool { return a.State == api.ApplicationRunning })
}
