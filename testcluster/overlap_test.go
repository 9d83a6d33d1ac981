package testcluster_test

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// requiredColumn holds the variables of a release after whose migration the previous one cannot insert.
var requiredColumn = []string{"MIGRATION=DROP TABLE visit; CREATE TABLE visit(n, required NOT NULL)", "INSERT=INSERT INTO visit VALUES(1, 1)"}

// openWebSocket upgrades a connection, and returns a function that asks for the release at its other end.
func (w *overlapCluster) openWebSocket(n *testcluster.Node) (ask func() (string, error)) {
	w.t.Helper()
	conn, err := net.Dial("tcp", w.fronts[n])
	testenv.Must(w.t, err)
	w.t.Cleanup(func() { conn.Close() })
	testenv.Must(w.t, conn.SetDeadline(time.Now().Add(2*time.Minute)))
	fmt.Fprint(conn, "GET /ws HTTP/1.1\r\nHost: site\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	in := bufio.NewReader(conn)
	if resp, err := http.ReadResponse(in, nil); err != nil || resp.StatusCode != http.StatusSwitchingProtocols {
		w.t.Fatalf("upgrade: %+v, %v", resp, err)
	}
	return func() (string, error) {
		fmt.Fprintln(conn)
		line, err := in.ReadString('\n')
		return strings.TrimSpace(line), err
	}
}

func TestOverlapClosesWebSocketsOnlyAtTheSwitch(t *testing.T) {
	w := startOverlapCluster(t, 1)
	n := w.Nodes[0]
	wantSocket := func(ask func() (string, error), release string) {
		t.Helper()
		if got, err := ask(); got != release {
			t.Fatalf("the WebSocket leads to %q, want %s: %v", got, release, err)
		}
	}
	ask := w.openWebSocket(n)
	w.install("broken", "EXIT=3")
	w.wantFailure(<-w.deploy(n), "status 3", "keeps serving")
	wantSocket(ask, "v1")

	// The second deploy returns to the first port.
	for i, release := range []string{"v2", "v3"} {
		unblock := w.block(release)
		w.install(release)
		deployed := w.deploy(n)
		w.notes.awaitPart(fmt.Sprintf("start %s %s %d ", release, n.Name, w.ports[n]+1-i))
		wantSocket(ask, fmt.Sprint("v", i+1))
		unblock()
		testenv.Must(t, <-deployed)
		if got, err := ask(); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("after the switch, the previous WebSocket returns %q, %v", got, err)
		}
		ask = w.openWebSocket(n)
		wantSocket(ask, release)
		w.wantProcesses(n, 1)
	}
}

func TestOverlapHoldsWritesForAMigration(t *testing.T) {
	testenv.Mission(t)
	w := startOverlapCluster(t, 1)
	n := w.Nodes[0]

	// A migration that commits nothing holds writes only while it runs.
	migrate, load := w.block("migration"), w.block("v2")
	w.install("v2", "MIGRATION=SELECT 1")
	deployed := w.deploy(n)
	w.notes.await("migrate v2")
	write := w.holdWrite(n)
	w.want(n, "GET", "200 v1")
	d := w.status(n).Application.Deploy
	if d == nil || d.Step != api.DeployMigrating || !d.Serving || !d.WritesHeld || d.PID != w.wantProcesses(n, 2)[1] || len(write) > 0 {
		t.Fatalf("during the migration: %+v, and %d writes have ended", d, len(write))
	}
	text, err := n.Run(w.ctx, "status")
	if !strings.Contains(text, "\napplication: restarting") || !strings.Contains(text, "\ndeploy: "+string(d.Step)) {
		t.Errorf("the status lacks the deploy: %v\n%s", err, text)
	}
	if up := w.metric(n, "lsnode_application_up"); !strings.HasSuffix(up, " 1") {
		t.Errorf("while the previous release serves: %s", up)
	}
	w.wantFailure(<-w.deploy(n, "--node", n.Name), fmt.Sprintf(`"kill %d"`, d.PID))
	migrate()
	if got := <-write; got != "200 v1" {
		t.Fatalf("the write after an empty migration: %s", got)
	}
	load()
	testenv.Must(t, <-deployed)

	// After a commit, they wait for the switch.
	load = w.block("v3")
	w.install("v3", requiredColumn...)
	deployed = w.deploy(n)
	w.notes.await("loading v3 " + n.Name)
	write = w.holdWrite(n)
	w.want(n, "GET", "200 v2")
	load()
	if got := <-write; got != "200 v3" {
		t.Fatalf("the write after a migration: %s", got)
	}
	testenv.Must(t, <-deployed)

	// The deploy's failure ends the hold too. The release that stays does not fit the schema, which health reports.
	load = w.block("v4")
	w.install("v4", "MIGRATION=DROP TABLE visit", "EXIT=3")
	deployed = w.deploy(n)
	w.notes.await("loading v4 " + n.Name)
	write = w.holdWrite(n)
	load()
	w.wantFailure(<-deployed, "status 3")
	if got := <-write; got != "500 v3" {
		t.Fatalf("the write after a failed deploy: %s", got)
	}
	w.want(n, "POST", "500 v3")
	w.want(n, "POST", "500 v3")
	w.waitUntil("the failed writes to be a problem", func() bool { return w.hasProblem(n, "write requests fail") })
}

func TestOverlapMigratesAfterTheWritesInProgress(t *testing.T) {
	w := startOverlapCluster(t, 1)
	n := w.Nodes[0]
	finish := w.block("request")
	slow := w.requestLater(n, "PATCH")
	w.notes.await("request begins")
	w.install("v2", requiredColumn...)
	deployed := w.deploy(n)
	w.waitUntil("the migration's hold", func() bool { d := w.status(n).Application.Deploy; return d != nil && d.WritesHeld })
	next := w.holdWrite(n)
	if strings.Contains(w.notes.read(), "migrate v2") {
		t.Error("the migration has not waited for the write")
	}
	finish()
	if slow, next := <-slow, <-next; slow != "200 v1" || next != "200 v2" {
		t.Errorf("the write in progress: %s; the next one: %s", slow, next)
	}
	testenv.Must(t, <-deployed)
}

func TestOverlapKeepsThePreviousRelease(t *testing.T) {
	w := startOverlapCluster(t, 1)
	n := w.Nodes[0]
	const willFail = "the next start will run it"
	wantKept := func(err error, reason string) {
		t.Helper()
		w.wantFailure(err, reason, "keeps serving")
		w.want(n, "POST", "200 v1")
		w.wantProcesses(n, 1)
	}
	other, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", w.ports[n]+1))
	testenv.Must(t, err)
	wantKept(<-w.deploy(n), "another process listens on "+other.Addr().String())
	testenv.Must(t, other.Close())
	if w.hasProblem(n, willFail) {
		t.Error("health blames a release that has not started")
	}

	w.install("fixed", fmt.Sprint("FIXED_PORT=", w.ports[n]))
	wantKept(<-w.deploy(n), "must listen on $PORT")
	if !w.hasProblem(n, willFail) {
		t.Error("health misses the failed update in place")
	}
	w.install("v1") // as setup does
	if w.hasProblem(n, willFail) {
		t.Error("health misses that the settings are restored")
	}

	// A timeout interrupts no migration, and the next deploy waits for it.
	migrate := w.block("migration")
	w.install("slow", "MIGRATION=CREATE TABLE finished(n)")
	w.wantFailure(<-w.deploy(n, "--timeout", "10s"), "when the command of lsnode once has finished")
	w.wantProcesses(n, 2)
	write := w.holdWrite(n)
	if w.want(n, "GET", "200 v1"); w.status(n).Application.PID == 0 || len(write) > 0 {
		t.Fatal("during the migration of a failed deploy, the previous release has stopped or has received a write")
	}
	w.install("v2", "REUSE_PORT=1", "INSERT=INSERT INTO finished VALUES(1)")
	deployed := w.deploy(n)
	migrate()
	if got := <-write; !strings.HasPrefix(got, "200 ") {
		t.Errorf("the write after the migration of a failed deploy: %s", got)
	}
	testenv.Must(t, <-deployed)
	w.want(n, "POST", "200 v2")

	w.install("shared", "REUSE_PORT=1", fmt.Sprint("FIXED_PORT=", w.ports[n]+1))
	w.wantFailure(<-w.deploy(n), "also listens on port", "$PORT")
	w.wantProcesses(n, 1)

	// The manual's steps to stop only the application.
	w.configure(n, "sleep infinity", fmt.Sprint(w.ports[n]))
	w.wantFailure(<-w.deploy(n, "--timeout", "3s"), "timed out")
	w.waitUntil("the application to stop", func() bool { return len(w.processes(n)) == 0 })
}

func TestOverlapLetsThePreviousReleaseFinishItsRequest(t *testing.T) {
	w := startOverlapCluster(t, 1)
	n := w.Nodes[0]
	load, finish := w.block("v2"), w.block("request")
	w.install("v2")
	deployed := w.deploy(n)
	w.notes.await("loading v2 " + n.Name)
	slow := w.requestLater(n, "PATCH")
	w.notes.await("request begins")
	load()
	w.waitUntil("the switch", func() bool { return w.request(n, "POST") == "200 v2" })
	w.wantProcesses(n, 2)
	finish()
	if got := <-slow; got != "200 v1" {
		t.Errorf("the request that overlaps the switch: %s", got)
	}
	testenv.Must(t, <-deployed)
	w.wantProcesses(n, 1)
}

func TestOverlapLetsThePreviousReleaseFinishItsScript(t *testing.T) {
	w := startOverlapCluster(t, 1)
	n := w.Nodes[0]
	load, finish := w.block("v2"), w.block("script")
	w.install("v2")
	deployed := w.deploy(n)
	w.notes.await("loading v2 " + n.Name)
	w.want(n, "PUT", "200 v1")
	w.notes.await("script begins")
	w.want(n, "POST", "200 v1") // the script is no migration of the new release
	load()
	w.waitUntil("the switch", func() bool { return w.request(n, "GET") == "200 v2" })
	w.waitUntil("the last step", func() bool { return w.status(n).Application.Deploy.Step == api.DeployRetiring })
	finish()
	testenv.Must(t, <-deployed)
	w.notes.await("script ends")
	w.wantProcesses(n, 1)
}

// Without --exec-supervise, any other exit of the application would stop the node.
func TestOverlapSurvivesACrashOfThePreviousRelease(t *testing.T) {
	w := startOverlapCluster(t, 1)
	n := w.Nodes[0]
	crashDuring := func(release string, variables ...string) (write string, err error) {
		load := w.block(release)
		w.install(release, variables...)
		deployed := w.deploy(n)
		w.notes.await("loading " + release + " " + n.Name)
		testenv.Must(t, syscall.Kill(w.wantProcesses(n, 2)[0], syscall.SIGKILL))
		w.waitUntil("the node to notice", func() bool { return w.status(n).Application.PID == 0 })
		written := w.requestLater(n, "POST")
		load()
		return <-written, <-deployed
	}
	if write, err := crashDuring("v2"); err != nil || write != "200 v2" || strings.Count(w.notes.read(), "start v1") != 1 {
		t.Fatalf("deploy: %v; write: %s\n%s", err, write, w.notes.read())
	}
	if write, err := crashDuring("v3", "EXIT=3"); err == nil || write != "200 v2" {
		t.Fatalf("deploy: %v; write: %s\n%s", err, write, w.notes.read())
	}
}

func TestOverlapRunsOneJobWorker(t *testing.T) {
	w := startOverlapCluster(t, 1, "--exec-primary", `test -z "$WORKER_FAILS" || exit 4
		trap 'echo worker stops $RELEASE >>$NOTES; exit' TERM
		echo worker starts $RELEASE $PORT >>$NOTES; while :; do sleep 0.1; done`)
	n := w.Nodes[0]
	w.notes.await("worker starts v1 1") // PORT has the environment file's value
	wantOrder := func(lines ...string) {
		t.Helper()
		w.notes.await(lines[len(lines)-1])
		got := slices.DeleteFunc(strings.Split(strings.TrimSpace(w.notes.read()), "\n"), func(line string) bool {
			return !strings.HasPrefix(line, "worker") && !strings.HasPrefix(line, "migrate")
		})
		if !slices.Equal(got, lines) {
			t.Fatalf("%q, want %q", got, lines)
		}
	}
	testenv.Must(t, os.Truncate(w.notes.path, 0))
	w.install("broken", "MIGRATION=no such statement")
	w.wantFailure(<-w.deploy(n), "keeps serving")
	wantOrder("worker stops v1", "migrate broken", "worker starts v1 1")

	testenv.Must(t, os.Truncate(w.notes.path, 0))
	w.install("v2", requiredColumn...)
	testenv.Must(t, <-w.deploy(n))
	wantOrder("worker stops v1", "migrate v2", "worker starts v2 1")

	// A worker fails after the switch, so that setup must deploy the previous release.
	w.install("v3", "WORKER_FAILS=1")
	err := <-w.deploy(n)
	if w.wantFailure(err, "job worker exited with status 4"); strings.Contains(err.Error(), "keeps serving") {
		t.Error(err)
	}
	w.want(n, "GET", "200 v3")
	w.wantProcesses(n, 1)
}

func TestOverlapEndsWithTheLease(t *testing.T) {
	w := startOverlapCluster(t, 3)
	primary := w.primary()
	signalOthers := func(s syscall.Signal) {
		for _, n := range w.Nodes {
			if n != primary {
				testenv.Must(t, n.Signal(s))
			}
		}
	}
	w.block("v2")
	w.install("v2")
	deployed := w.deploy(primary, "--node", primary.Name)
	w.notes.await("loading v2 " + primary.Name)
	w.wantProcesses(primary, 2)
	signalOthers(syscall.SIGSTOP)
	w.wantFailure(<-deployed, "deploy again")
	w.waitUntil("both releases to stop", func() bool { return len(w.processes(primary)) == 0 })
	signalOthers(syscall.SIGCONT)
	w.waitUntil("the previous release to serve", func() bool { return w.request(primary, "POST") == "200 v1" })
}

func TestOverlapOnEveryHost(t *testing.T) {
	w := startOverlapCluster(t, 3, "--exec-on", "always")
	primary := w.primary()
	follower := w.another(primary)

	w.install("v2", requiredColumn...)
	for deployed, i := w.deploy(follower), 0; ; i++ {
		n, method := w.Nodes[i%3], []string{"GET", "POST"}[i%2]
		if got := w.request(n, method); !strings.HasPrefix(got, "200 ") {
			t.Fatalf("%s through %s during the deploy: %s", method, n.Name, got)
		}
		if len(deployed) > 0 {
			testenv.Must(t, <-deployed)
			break
		}
		time.Sleep(20 * time.Millisecond)
	}
	for _, n := range w.Nodes {
		w.notes.awaitPart(fmt.Sprintf("start v2 %s %d ", n.Name, w.ports[n]+1))
		w.want(n, "GET", "200 v2")
		w.wantProcesses(n, 1)
	}

	// A release that has started on a follower may have read-only connections, so it must not serve on the primary.
	w.block("v3")
	w.install("v3", requiredColumn[1])
	deployed := w.deploy(follower, "--node", follower.Name)
	w.notes.await("loading v3 " + follower.Name)
	_, err := primary.Run(w.ctx, "switchover", "--to", follower.Name)
	testenv.Must(t, err)
	w.wantFailure(<-deployed, "deploy again")
	w.want(follower, "POST", "200 v2")
	w.wantProcesses(follower, 1)

	// If the release itself takes the role, it starts again instead.
	w.awaitRelease(follower, "v2")
	w.install("v4", requiredColumn[1], "MIGRATION=CREATE TABLE later(n)", "ONCE=--promote")
	testenv.Must(t, <-w.deploy(primary, "--node", primary.Name))
	w.want(follower, "POST", "200 v4")
	w.wantProcesses(primary, 1)
}

func TestOverlapBlamesNoReleaseForAChangeOfRole(t *testing.T) {
	w := startOverlapCluster(t, 3, "--exec-on", "always")
	primary := w.primary()
	follower := w.another(primary)
	dir := filepath.Join(w.Dir, "v2")
	testenv.Must(t, os.Mkdir(dir, 0o755))
	w.write("v2/start", "cd .. && exec sh start")
	for _, n := range w.Nodes {
		text, err := os.ReadFile(filepath.Join(w.Dir, n.Name+".yml"))
		testenv.Must(t, err)
		w.write(n.Name+".yml", strings.Replace(string(text), "exec-dir: "+w.Dir, "exec-dir: "+dir, 1))
	}
	w.install("v2")
	testenv.Must(t, <-w.deploy(primary, "--node", primary.Name))
	w.block("v2")
	deployed := w.deploy(follower, "--node", follower.Name)
	w.notes.await("loading v2 " + follower.Name)
	_, err := primary.Run(w.ctx, "switchover", "--to", follower.Name)
	testenv.Must(t, err)
	w.wantFailure(<-deployed, "deploy again")
	w.waitUntil("the new primary to know the other hosts' settings", func() bool {
		return slices.ContainsFunc(w.status(follower).Notices, func(n api.Finding) bool { return strings.Contains(n.Message, "--exec-dir on") })
	})
	if w.hasProblem(follower, "whose deploy failed") {
		t.Error("health blames the release that works on the former primary")
	}
}

// With one port, the deploy that follows a failure restores the previous release. With two, it is an ordinary deploy.
func TestOverlapCountsNoFailedWritesAfterTheNextRelease(t *testing.T) {
	w := startOverlapCluster(t, 1)
	n := w.Nodes[0]
	w.install("broken", "EXIT=3")
	w.wantFailure(<-w.deploy(n), "keeps serving")
	w.want(n, "POST", "200 v1")
	w.install("v2", "INSERT=a broken page")
	testenv.Must(t, <-w.deploy(n))
	for range 4 {
		w.want(n, "POST", "500 v2")
	}
	if w.hasProblem(n, "write requests fail") {
		t.Error("a broken page is a problem after a successful deploy")
	}
}
