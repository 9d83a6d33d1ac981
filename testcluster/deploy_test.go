package testcluster_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// deployCluster is a test cluster in which each lsnode supervises a web application. The application's start
// script first runs a migration command through "lsnode once", which runs it once per application version in
// the whole cluster. The script logs each migration and each start to a shared file that tests inspect (the
// notes field).
type deployCluster struct {
	*webCluster
	notes notes
}

func startDeployCluster(t *testing.T) *deployCluster {
	t.Helper()
	w := &deployCluster{webCluster: newWebCluster(t, 3*time.Minute, "--exec-supervise", "--exec-restart", "promote",
		"--proxy-hold", "1m")}
	w.notes = w.world.notes()
	for _, n := range w.Nodes {
		testenv.Must(w.t, os.Mkdir(w.appFile(n, ""), 0o755))
		testenv.Must(w.t, os.WriteFile(w.appFile(n, "start"), fmt.Appendf(nil, `set -e
test ! -e crash
%[1]s once --data-dir %[2]s --id $RELEASE -- sh -c "echo migrate $RELEASE >> %[3]s; $MIGRATION"
echo start $RELEASE $1 %[4]s >> %[3]s
test ! -e stall || exec sleep 600
exec env %[5]s %[6]s web --db %[7]s --listen %[8]s --name %[4]s
`, w.Binary, n.DataDir, w.notes.path, n.Name, strings.Join(w.Apps.Env, " "), w.Apps.Path, n.DB(testcluster.DatabaseName),
			w.targets[n]), 0o644))
		n.Args = append(n.Args, "--config", w.appFile(n, "lsnode.yml"))
	}
	w.install("one", "true", w.Nodes...)
	testenv.Must(w.t, w.Start(w.ctx))
	for _, n := range w.Nodes {
		w.awaitApplication(n, "running", func(a api.Application) bool { return a.State == api.ApplicationRunning })
	}
	return w
}

func (w *deployCluster) appFile(n *testcluster.Node, name string) string {
	return filepath.Join(w.Dir, "app-"+n.Name, name)
}

// install simulates installing a new version of the application on the given nodes. It rewrites the files that
// hold the application's command and environment, but restarts nothing.
func (w *deployCluster) install(release, migration string, nodes ...*testcluster.Node) {
	for _, n := range nodes {
		testenv.Must(w.t, os.WriteFile(w.appFile(n, "env"), fmt.Appendf(nil, "export RELEASE=%s\nMIGRATION='%s'\n", release, migration), 0o644))
		testenv.Must(w.t, os.WriteFile(w.appFile(n, "lsnode.yml"), fmt.Appendf(nil, "exec: exec sh start %s\nexec-dir: %s\nexec-env-file: %s\n",
			release, w.appFile(n, ""), w.appFile(n, "env")), 0o644))
	}
}

func (w *deployCluster) awaitApplication(n *testcluster.Node, what string, ok func(api.Application) bool) {
	w.t.Helper()
	w.waitUntil("the application on "+n.Name+": "+what, func() bool {
		var status api.Status
		out, err := n.Run(w.ctx, "status", "--json")
		return err == nil && json.Unmarshal([]byte(out), &status) == nil && status.Application != nil && ok(*status.Application)
	})
}

// TestDeploy checks deployments of an application that runs under lsnode's supervision. It deploys three times:
//   - The first deployment runs under load and must not fail a request.
//   - The second has a failing migration and must not restart the followers' applications.
//   - The third restarts lsnode on the primary's host and must run its migration exactly once.
//
// Finally, the primary's application keeps crashing, and another node must take over.
func TestDeploy(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	w := startDeployCluster(t)
	primary := w.primary()
	follower, epoch := w.another(primary), w.epoch(primary)

	w.install("two", "true", w.Nodes...)
	testenv.Must(w.t, os.Truncate(w.notes.path, 0))
	end := w.startVisitors(4, false)
	_, err := follower.Run(w.ctx, "restart-app")
	if failed := w.summarize("during the deploy", end()); err != nil || len(failed) > 0 {
		t.Fatalf("deploy: %v; %d requests failed", err, len(failed))
	}
	if got := w.notes.read(); !strings.HasPrefix(got, "migrate two\nstart two two "+primary.Name+"\n") ||
		strings.Count(got, "migrate") != 1 || strings.Count(got, "start two two") != 3 {
		t.Errorf("want one migration and three starts, beginning on %s:\n%s", primary.Name, got)
	}

	w.install("broken", "echo no such table >&2; exit 3", w.Nodes...)
	_, err = follower.Run(w.ctx, "restart-app")
	if err == nil || !strings.Contains(err.Error(), "no such table") || !strings.Contains(err.Error(), "status 3") {
		t.Errorf("deploy with a failing migration: %v", err)
	}
	w.awaitApplication(primary, "keeps failing", func(a api.Application) bool { return a.Failures > 5 })
	w.install("two", "true", w.Nodes...)
	_, err = primary.Run(w.ctx, "restart-app", "--node", primary.Name)
	testenv.Must(w.t, err)
	if got := w.notes.read(); strings.Count(got, "start") != 4 || w.epoch(primary) != epoch {
		t.Fatalf("the failed deploy has restarted a follower's application, or changed the primary:\n%s", got)
	}

	w.install("three", "true", primary)
	testenv.Must(w.t, primary.Terminate(30*time.Second))
	testenv.Must(w.t, w.StartNode(primary))
	w.notes.await("start three three " + primary.Name)
	if got := w.notes.read(); strings.Count(got, "migrate three") != 1 || w.primary() != primary {
		t.Errorf("want one migration on the restarted node:\n%s", got)
	}

	testenv.Must(w.t, os.WriteFile(w.appFile(primary, "crash"), nil, 0o644))
	testenv.Must(w.t, primary.Signal(syscall.SIGHUP))
	w.primary(primary)
	w.awaitApplication(primary, "failing", func(a api.Application) bool { return a.State == api.ApplicationFailing })
	testenv.Must(w.t, w.WaitSettled(w.ctx)) // The node must keep replicating although its application fails.
}

// TestHostDiesDuringDeploy checks that a deployment ("lsnode restart-app") fails instead of hanging if the
// primary's host crashes while its application is starting. The new primary's application must be running
// afterward, and a repeated deployment must succeed.
func TestHostDiesDuringDeploy(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several failovers or restarts")
	w := startDeployCluster(t)
	victim := w.primary()
	follower := w.another(victim)

	w.install("two", "true", w.Nodes...)
	testenv.Must(w.t, os.WriteFile(w.appFile(victim, "stall"), nil, 0o644))
	result := make(chan error, 1)
	go func() {
		_, err := follower.Run(w.ctx, "restart-app")
		result <- err
	}()
	w.notes.await("start two two " + victim.Name)
	victim.Crash()
	if err := <-result; err == nil || !strings.Contains(err.Error(), victim.Name+": the outcome is unknown") ||
		!strings.Contains(err.Error(), "not restarted: ") {
		t.Fatalf("deploy during a crash: %v", err)
	}
	w.awaitApplication(w.primary(victim), "running", func(a api.Application) bool { return a.State == api.ApplicationRunning })

	testenv.Must(w.t, os.Remove(w.appFile(victim, "stall")))
	testenv.Must(w.t, w.StartNode(victim))
	testenv.Must(w.t, w.WaitSettled(w.ctx))
	w.awaitApplication(victim, "running", func(a api.Application) bool { return a.State == api.ApplicationRunning })
	before := strings.Count(w.notes.read(), "start two two")
	_, err := follower.Run(w.ctx, "restart-app")
	testenv.Must(w.t, err)
	if got := w.notes.read(); strings.Count(got, "start two two") != before+3 {
		t.Errorf("want three more starts than %d:\n%s", before, got)
	}
}
