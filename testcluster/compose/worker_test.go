package compose

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// requeuingWorker claims the only job, and like Solid Queue requeues it 5.3 s after SIGTERM. A job that is not requeued can
// never be claimed again.
const requeuingWorker = `
sql() { sqlite3 -cmd '.timeout 5000' /srv/app/app.db "$1"; }
trap 'sleep 5.3; sql "UPDATE job SET running = 0"; exit' TERM
sql "CREATE TABLE IF NOT EXISTS job AS SELECT 0 AS running, 0 AS attempts"
echo "claimed $(sql 'UPDATE job SET running = 1, attempts = attempts + 1 WHERE NOT running RETURNING attempts')."
while :; do sleep 0.2; done`

// A worker under "lsnode on-primary --worker" in a second container loses no job in ten switchovers and three stops of the
// primary. It does not outlast its node's container.
func TestWorkerInSecondContainer(t *testing.T) {
	r := newRecipe(t)
	testenv.Tool(t, "sqlite3")
	dir := t.TempDir()
	build(t, r.ctx, dir, nil, "cp", r.binary, "lsnode")
	base := r.languageImage("/usr/bin/sqlite3", "/bin/sleep")
	writeFile(t, filepath.Join(dir, "Dockerfile"), "FROM "+base+"\nCOPY lsnode /usr/local/bin/\n")
	image := r.buildImage("worker", dir)
	r.removeAtEnd()

	network, hosts := r.prefix+"hosts", []string{"n1", "n2", "n3"}
	node := func(host string) string { return r.prefix + host }
	worker := func(host string) string { return r.prefix + host + "-worker" }
	r.docker("network", "create", "--internal", network)
	token := r.newToken()
	for _, host := range hosts {
		common := []string{"run", "--detach", "--network", network, "--env", "LSNODE_TOKEN=" + token, "--volume", node(host) + ":/srv/app"}
		r.docker(slices.Concat(common, []string{"--name", worker(host), "--env", "LSNODE_HTTP=" + host + ":7480", image,
			"lsnode", "on-primary", "--worker", "--", "sh", "-c", requeuingWorker})...)
		r.docker(slices.Concat(common, []string{"--name", node(host), "--network-alias", host, "--env", "LSNODE_DATA_DIR=/data", image,
			"lsnode", "join", "--name", host, "--advertise", host + ":7400", "--peers", "n1,n2,n3", "--bootstrap-expect", "3", "--http", "0.0.0.0:7480",
			"--db", "app=/srv/app/app.db", "--timing", "wan", "--exec-stop-timeout", "10s"})...)
	}

	// awaitClaim waits until the primary's worker has the job, and every node can take over. It returns the primary.
	awaitClaim := func(attempt int) (primary string) {
		r.wait(fmt.Sprint("attempt ", attempt), func() error {
			primary = r.waitStatus(node("n1"), "three live voters", func(st api.Status) bool {
				unready := slices.ContainsFunc(st.Nodes, func(n api.Node) bool { return !n.Voter || !n.Alive })
				return len(st.Nodes) == 3 && !unready && st.Primary != ""
			}).Primary
			out := r.docker("logs", worker(primary))
			if strings.Contains(out, "claimed .") {
				t.Fatalf("the job was lost before attempt %d", attempt)
			} else if !strings.Contains(out, fmt.Sprintf("claimed %d.", attempt)) {
				return fmt.Errorf("the worker has printed %q", out)
			}
			return nil
		})
		return primary
	}
	const switchovers, stops = 10, 3
	for attempt := 1; attempt <= switchovers+stops; attempt++ {
		primary := node(awaitClaim(attempt))
		if attempt <= switchovers {
			r.docker("exec", primary, "lsnode", "switchover")
			continue
		}
		r.docker("stop", "--time", "30", primary)
		if status := strings.TrimSpace(r.docker("wait", primary)); status != "0" {
			t.Fatalf("%s has exited with status %s", primary, status)
		}
		r.docker("start", primary)
	}

	killed := awaitClaim(switchovers + stops + 1)
	r.docker("kill", node(killed))
	r.wait("the worker to end with its node", func() error {
		if out := r.docker("top", worker(killed), "-o", "pid,comm"); strings.Contains(out, " sh\n") {
			return fmt.Errorf("it still runs:\n%s", out)
		}
		return nil
	})
}
