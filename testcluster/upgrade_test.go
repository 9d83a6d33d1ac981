package testcluster_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The two version strings have the same length, so that the newer binary can be created by replacing the
// string in the older one.
const (
	oldVersion = "v9.1.0-rc.2"
	newVersion = "v9.2.0-rc.1"
)

// upgradeCluster is a cluster in which each node has its own copy of the lsnode binary. Each node also has one
// test application that writes and one that reads.
type upgradeCluster struct {
	*world
	programs map[string]string // paths of the binaries, by version
	banks    map[*testcluster.Node]*app.Child
	readers  []*app.Child
}

// versions returns the paths of the oldVersion and newVersion binaries, built once for all tests. It
// creates the newer binary by patching the version string in the older one, because linking takes longer
// than a test.
var versions = sync.OnceValues(func() (map[string]string, error) {
	older, err := testcluster.BuildVersion(context.Background(), "..", oldVersion)
	if err != nil {
		return nil, err
	}
	program, err := os.ReadFile(older)
	if err != nil {
		return nil, err
	}
	newer := filepath.Join(buildDir, "newer")
	program = bytes.ReplaceAll(program, []byte(oldVersion), []byte(newVersion))
	return map[string]string{oldVersion: older, newVersion: newer}, os.WriteFile(newer, program, 0o755)
})

func newUpgradeCluster(t *testing.T) *upgradeCluster {
	testenv.Extended(t, "builds lsnode")
	programs, err := versions()
	if err != nil {
		t.Fatal(err)
	}
	return newUpgradeClusterOf(t, programs)
}

// newUpgradeClusterOf starts a cluster in which all nodes run programs[oldVersion].
func newUpgradeClusterOf(t *testing.T, programs map[string]string) *upgradeCluster {
	return newWorld(t, 4*time.Minute, testcluster.Options{Args: calm}).startOldVersion(programs)
}

// startOldVersion starts all nodes with programs[oldVersion], and their applications.
func (w *world) startOldVersion(programs map[string]string) *upgradeCluster {
	u := &upgradeCluster{world: w, programs: programs, banks: map[*testcluster.Node]*app.Child{}}
	for _, n := range u.Nodes {
		n.Binary = filepath.Join(u.Dir, n.Name, "bin", "lsnode")
		testenv.Must(u.t, os.MkdirAll(filepath.Dir(n.Binary), 0o755))
		u.install(n, oldVersion)
	}
	testenv.Must(u.t, u.Start(u.ctx))
	for _, n := range u.Nodes {
		u.banks[n] = u.writer(n, "bank", "--reopen", "--rate", "50", "--ack", "http://"+n.HTTP+"/v1/databases/app/sync?timeout=1500ms")
		u.readers = append(u.readers, u.app(n, "reader"))
	}
	return u
}

// install replaces the node's binary with the given version. It renames a new file over the old one, so a
// running process is unaffected.
func (u *upgradeCluster) install(n *testcluster.Node, version string) {
	u.t.Helper()
	tmp := n.Binary + ".new"
	// Copy in a separate process. Otherwise a child forked concurrently by another test could briefly hold the
	// file open for writing, and executing it would fail with ETXTBSY.
	testenv.Must(u.t, exec.CommandContext(u.ctx, "cp", u.programs[version], tmp).Run())
	testenv.Must(u.t, os.Rename(tmp, n.Binary))
}

// restartWith installs the given version on n and restarts it, after a switchover if n is primary. It returns
// once the cluster has settled and commits have resumed.
func (u *upgradeCluster) restartWith(n *testcluster.Node, version string) {
	u.t.Helper()
	u.install(n, version)
	if u.primary() == n {
		_, err := n.Run(u.ctx, "switchover")
		testenv.Must(u.t, err)
	}
	testenv.Must(u.t, n.Terminate(30*time.Second))
	testenv.Must(u.t, u.StartNode(n))
	testenv.Must(u.t, u.WaitSettled(u.ctx))
	u.waitMore(u.banks[u.primary()], 20)
}

// replace is like restartWith, and also waits until all nodes report n's new version.
func (u *upgradeCluster) replace(n *testcluster.Node, version string) {
	u.t.Helper()
	u.restartWith(n, version)
	for _, other := range u.Nodes {
		_, err := other.WaitFor(u.ctx, n.Name+" at "+version, func(s testcluster.Status) bool { return s.Peer(n.Name).Version == version })
		testenv.Must(u.t, err)
	}
}

// others returns all nodes except the given one.
func (u *upgradeCluster) others(not *testcluster.Node) []*testcluster.Node {
	return slices.DeleteFunc(slices.Clone(u.Nodes), func(n *testcluster.Node) bool { return n == not })
}

// checkVersionWarnings checks the warnings that "lsnode status" prints on n. The differ argument specifies
// whether the output must say that the nodes run different versions. The remaining arguments name the nodes
// that are newer than n. If there are any, the output must list them and ask for an upgrade; otherwise it must
// not ask.
func (u *upgradeCluster) checkVersionWarnings(n *testcluster.Node, differ bool, newer ...string) {
	u.t.Helper()
	out, err := n.Run(u.ctx, "status")
	testenv.Must(u.t, err)
	if got := strings.Contains(out, fmt.Sprintf("The nodes run different versions: %s, %s", oldVersion, newVersion)); got != differ {
		u.t.Errorf("%s says that versions differ: %v\n%s", n.Name, got, out)
	}
	loud := "UPGRADE THIS NODE: " + strings.Join(newer, ", ") + " runs a newer version"
	if got := strings.Contains(out, "UPGRADE THIS NODE"); got != (newer != nil) || got && !strings.Contains(out, loud) {
		u.t.Errorf("%s does not say %q rightly:\n%s", n.Name, loud, out)
	}
}

// TestUpgrade performs a rolling upgrade under load, with the primary last, and then downgrades one node.
// No reader may fail or see an older state, and no commit may be lost.
func TestUpgrade(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "compiles or starts other programs")
	u := newUpgradeCluster(t)
	first := u.ready(u.banks)
	u.checkVersionWarnings(first, false)
	var done []string
	for _, n := range u.others(first) {
		u.replace(n, newVersion)
		done = append(done, n.Name)
		u.checkVersionWarnings(n, true)
		u.checkVersionWarnings(first, true, done...)
	}
	if p := u.primary(); p != first {
		t.Errorf("%s is primary: replacing a follower must leave the primary alone", p)
	}
	u.replace(first, newVersion)
	for _, n := range u.Nodes {
		u.checkVersionWarnings(n, false)
	}
	back := u.others(u.primary())[0]
	u.replace(back, oldVersion)
	var newer []string
	for _, n := range u.others(back) {
		newer = append(newer, n.Name)
	}
	u.checkVersionWarnings(back, true, newer...)
	u.checkVersionWarnings(u.primary(), true)
	synced := func() (all int64) {
		for _, bank := range u.banks {
			all += bank.Last().Synced
		}
		return all
	}
	u.eventually("synced commits", func() bool { return synced() >= 100 }, nil)
	for _, bank := range u.banks {
		u.finish(bank)
	}
	u.finish(u.readers...)
	v := u.verify()
	t.Logf("%d commits of which %d were synced", v.Committed, synced())
	if v.Quarantined != 0 {
		t.Errorf("%+v: every commit must be handed over", v)
	}
}

// TestProgramReplacedWhileItRuns checks that a node restarts its guard (a watchdog child process) from the
// executable that the node itself is running. That must work even if the binary on disk has been upgraded,
// replaced with garbage, or removed.
func TestProgramReplacedWhileItRuns(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "compiles or starts other programs")
	u := newUpgradeCluster(t)
	n := u.ready(u.banks)
	for _, what := range []string{"another version", "rubbish", "nothing"} {
		switch what {
		case "another version":
			u.install(n, newVersion)
		case "rubbish":
			testenv.Must(u.t, os.WriteFile(n.Binary+".new", []byte("no program"), 0o755))
			testenv.Must(u.t, os.Rename(n.Binary+".new", n.Binary))
		default:
			testenv.Must(u.t, os.Remove(n.Binary))
		}
		old := u.waitGuard(n)
		testenv.Must(u.t, syscall.Kill(old, syscall.SIGKILL))
		pid := u.waitGuard(n, old, 0)
		exe, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
		testenv.Must(u.t, err)
		if own, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", n.PID())); err != nil || exe != own || !strings.HasSuffix(exe, "(deleted)") {
			t.Errorf("%s at its path: the guard runs %s, the node %s, %v", what, exe, own, err)
		}
		u.waitMore(u.banks[n], 10)
	}
	refused := u.banks[n].Last().Refused
	// The restarted guard (the node's watchdog process) must make the database read-only when the node dies.
	n.Kill()
	u.waitRefused(u.banks[n], refused, app.Clock())
	u.primary(n)
	u.install(n, newVersion)
	testenv.Must(u.t, u.StartNode(n))
	testenv.Must(u.t, u.WaitSettled(u.ctx))
	for _, bank := range u.banks {
		u.finish(bank)
	}
}
