package testcluster_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/oracle"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// archived is a test cluster with an archive. It keeps a copy of the cluster token outside the data
// directories, so that tests can destroy all nodes and still bootstrap from the archive.
type archived struct {
	*world
	url, dir string
	token    string // path of the saved copy of the cluster token
	// directEndpoint is the S3 endpoint without faults, for the test's own reads. It is empty for a directory.
	directEndpoint string
	// Each test writer lists its commits in a file. The base field holds the paths of copies of those files,
	// made before TestDisaster last destroyed the cluster. The archive must still have the commits in those
	// copies.
	base []string
	// The before field is the number of test writers that were started before TestDisaster last destroyed the
	// cluster.
	before int
}

// newArchived creates a cluster that archives to a local directory.
func newArchived(t *testing.T, limit time.Duration, o testcluster.Options) *archived {
	t.Helper()
	w := newWorld(t, limit, o)
	dir := filepath.Join(w.Dir, "archive")
	testenv.Must(w.t, os.Mkdir(dir, 0o755))
	return w.archiveTo("file://"+dir, dir)
}

// archivingTo returns the flags for archiving to url, with a short interval so that tests do not wait long.
func archivingTo(url string) []string {
	return []string{"--archive-interval", "250ms", "--archive", url}
}

// archiveTo configures all nodes to archive to url. dir is the directory that holds the archive's objects.
func (w *world) archiveTo(url, dir string) *archived {
	for _, n := range w.Nodes {
		n.Args = slices.Concat(archivingTo(url), n.Args)
	}
	return &archived{world: w, url: url, dir: dir, token: filepath.Join(w.Dir, "token")}
}

// startFirst starts the first node, waits until it is primary, and saves a copy of the cluster token.
func (a *archived) startFirst() *testcluster.Node {
	a.t.Helper()
	first := a.Nodes[0]
	testenv.Must(a.t, a.StartNode(first))
	_, err := first.WaitFor(a.ctx, "a primary", testcluster.IsPrimary)
	testenv.Must(a.t, err)
	a.saveToken(first)
	return first
}

// saveToken copies n's cluster token to the file a.token, outside the data directory.
func (a *archived) saveToken(n *testcluster.Node) {
	a.t.Helper()
	text, err := os.ReadFile(filepath.Join(n.DataDir, "cluster.token"))
	testenv.Must(a.t, err)
	testenv.Must(a.t, os.WriteFile(a.token, text, 0o600))
}

// startAll starts all nodes and waits for the cluster to settle.
func (a *archived) startAll() {
	a.t.Helper()
	a.startFirst()
	for _, n := range a.Nodes[1:] {
		testenv.Must(a.t, a.StartNode(n))
	}
	testenv.Must(a.t, a.WaitSettled(a.ctx))
}

// destroy kills the nodes and their guard (watchdog) processes, and deletes their data directories and
// databases.
func (a *archived) destroy(nodes ...*testcluster.Node) {
	a.t.Helper()
	for _, n := range nodes {
		n.Kill()
		testenv.Must(a.t, n.KillGuards())
	}
	for _, n := range nodes {
		testenv.Must(a.t, os.RemoveAll(n.DataDir))
		testenv.Must(a.t, os.RemoveAll(filepath.Dir(n.DB(testcluster.DatabaseName))))
	}
}

// startFromArchive bootstraps a cluster on the given node from the archive and the saved cluster token. The
// other nodes then join it.
func (a *archived) startFromArchive(first *testcluster.Node) {
	a.t.Helper()
	first.Peers, first.TokenFile = nil, a.token
	testenv.Must(a.t, a.StartNode(first))
	_, err := first.WaitFor(a.ctx, "a primary", testcluster.IsPrimary)
	testenv.Must(a.t, err)
	for _, n := range a.Nodes {
		if n != first {
			n.Peers, n.TokenFile = []string{first.Listen}, a.token
			testenv.Must(a.t, a.StartNode(n))
		}
	}
	testenv.Must(a.t, a.WaitSettled(a.ctx))
}

// waitArchived waits until the archive has every commit made before the call, and returns the last archived
// TXID.
func (a *archived) waitArchived(n *testcluster.Node) string {
	a.t.Helper()
	synced := a.mustSync(n, 10*time.Second, http.StatusOK)
	s, err := n.WaitFor(a.ctx, "archive of commit "+synced.TXID, func(s testcluster.Status) bool {
		return s.Archived(testcluster.DatabaseName).TXID >= synced.TXID
	})
	testenv.Must(a.t, err)
	return s.Archived(testcluster.DatabaseName).TXID
}

// archivedRecords returns the paths of files that list commits known to be in the archive.
//
// Each test writer appends its commits to a file. archivedRecords copies those files and waits until the
// archive has every commit in the copies. It returns the copies together with a.base, the files from before the
// cluster was last destroyed.
func (a *archived) archivedRecords(n *testcluster.Node) (copies []string) {
	a.t.Helper()
	copies = slices.Clone(a.base)
	for _, path := range a.records[a.before:] {
		text, err := os.ReadFile(path)
		testenv.Must(a.t, err)
		kept := filepath.Join(a.t.TempDir(), filepath.Base(path))
		testenv.Must(a.t, os.WriteFile(kept, text, 0o644))
		copies = append(copies, kept)
	}
	a.waitArchived(n)
	return copies
}

// checkCommits checks the database at path against the files in which the test writers recorded their commits.
// The database must contain every commit in the given files. It must not contain a commit that no writer
// recorded, or one that differs from its record.
func (a *archived) checkCommits(path string, sure []string) {
	a.t.Helper()
	for _, check := range []struct {
		records []string
		found   func(oracle.Found) []oracle.Key
		what    string
	}{
		{sure, func(f oracle.Found) []oracle.Key { return f.Missing }, "are not there"},
		{a.records, func(f oracle.Found) []oracle.Key { return append(f.Phantom, f.Wrong...) }, "were never committed"},
	} {
		record, err := oracle.Read(check.records...)
		testenv.Must(a.t, err)
		found, err := record.Check(a.ctx, path)
		testenv.Must(a.t, err)
		if bad := check.found(found); len(bad) > 0 {
			a.t.Errorf("%s: of %d commits %d %s: %v …", path, record.Committed(), len(bad), check.what, bad[:min(5, len(bad))])
		}
	}
}

// digest returns the digest of n's database, and fails the test if integrity_check fails.
func (a *archived) digest(n *testcluster.Node) app.Digest {
	a.t.Helper()
	d, err := a.Apps.Digest(a.ctx, n.DB(testcluster.DatabaseName))
	testenv.Must(a.t, err)
	if d.Integrity != "ok" {
		a.t.Fatalf("%s: integrity_check: %s", n.Name, d.Integrity)
	}
	return d
}

// hashObjects returns a hash of the names and contents of all objects in the archive. It omits probe objects, which
// remain if a node stops while it checks the store.
func (a *archived) hashObjects() string {
	a.t.Helper()
	h := sha256.New()
	testenv.Must(a.t, filepath.WalkDir(a.dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || strings.Contains(path, "lsnode-check-") {
			return err
		}
		text, err := os.ReadFile(path)
		fmt.Fprintf(h, "%s %d\n%s\n", path, len(text), text)
		return err
	}))
	return fmt.Sprintf("%x", h.Sum(nil))
}

// metric returns the value of the named sample in n's metrics, or -1 if there is no such sample.
func metric(ctx context.Context, n *testcluster.Node, sample string) (float64, error) {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: n.Dial}}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTP+"/metrics", nil)
	if err != nil {
		return 0, err
	}
	res, err := client.Do(req)
	if err != nil {
		return 0, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(body)) {
		if name, text, ok := strings.Cut(strings.TrimSpace(line), " "); ok && name == sample {
			return strconv.ParseFloat(text, 64)
		}
	}
	return -1, nil
}

const servedPages = `lsnode_served_pages_total{database="` + testcluster.DatabaseName + `"}`

// refusedStart starts a node that is expected to exit with an error, and returns the end of its log.
func (a *archived) refusedStart(n *testcluster.Node) string {
	a.t.Helper()
	testenv.Must(a.t, a.StartNode(n))
	if err := n.WaitExit(a.ctx); err == nil || a.ctx.Err() != nil {
		a.t.Fatalf("%s ended with %v", n.Name, err)
	}
	return n.LogTail(4 << 10)
}

// TestDisaster checks that a cluster can be rebuilt from only the archive and the cluster token. It destroys
// all nodes under load, twice, and bootstraps a different node each time. The cluster must keep its ID, contain
// all archived commits, and continue archiving.
func TestDisaster(t *testing.T) {
	testenv.Mission(t)
	t.Parallel()
	a := newArchived(t, 4*time.Minute, testcluster.Options{Args: calm})
	a.startAll()
	before, err := a.Nodes[0].Status(a.ctx)
	testenv.Must(a.t, err)
	for _, heir := range []*testcluster.Node{a.Nodes[0], a.Nodes[1]} {
		primary := a.primary()
		bank := a.writer(primary, "bank", "--rate", "100")
		mixed := a.writer(primary, "mixed", "--rate", "50")
		a.waitMore(bank, 50)
		a.grow(primary, 1)
		sure := a.archivedRecords(primary)
		a.waitMore(bank, 20)
		a.pause(time.Second)
		for _, n := range a.Nodes {
			n.Kill()
		}
		bank.Kill()
		mixed.Kill()
		a.destroy(a.Nodes...)
		a.startFromArchive(heir)
		after, err := heir.Status(a.ctx)
		testenv.Must(a.t, err)
		if after.Cluster != before.Cluster || after.Epoch <= before.Epoch {
			t.Errorf("cluster %s in epoch %d has become cluster %s in epoch %d", before.Cluster, before.Epoch, after.Cluster, after.Epoch)
		}
		before, a.base, a.before = after, sure, len(a.records)
		digest, err := a.Compare(a.ctx)
		testenv.Must(a.t, err)
		t.Logf("restored on %s and joined by the others: %v", heir.Name, digest.Rows)
		for _, n := range a.Nodes {
			a.checkCommits(n.DB(testcluster.DatabaseName), sure)
		}
		if served, err := metric(a.ctx, heir, servedPages); err != nil || served != 0 {
			t.Errorf("%v pages were read from the database of %s for the others (%v)", served, heir.Name, err)
		}
	}
}

// TestForeignArchive checks that a node does not write to the archive of another cluster, whose token it lacks.
// With --adopt-archive the node must take the archive over, and the previous owner must then be locked out.
func TestForeignArchive(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts a cluster for a less common case")
	a := newArchived(t, 2*time.Minute, testcluster.Options{Args: calm})
	owner, other := a.Nodes[0], a.Nodes[1]
	a.startFirst()
	bank := a.writer(owner, "bank", "--count", "100")
	_, err := bank.Wait()
	testenv.Must(a.t, err)
	a.waitArchived(owner)
	owned, err := owner.Status(a.ctx)
	testenv.Must(a.t, err)
	content := a.digest(owner)
	testenv.Must(a.t, owner.Terminate(20*time.Second))
	objects := a.hashObjects()

	wrong := filepath.Join(a.Dir, "wrong-token")
	testenv.Must(a.t, os.WriteFile(wrong, []byte("lsn1-aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa\n"), 0o600))
	for _, token := range []string{"", wrong} {
		other.Peers, other.TokenFile = nil, token
		output := a.refusedStart(other)
		for _, words := range []string{owned.Cluster, "its own archive", "--token-file"} {
			if !strings.Contains(output, words) {
				t.Errorf("with the token file %q it does not say %q: %s", token, words, output)
			}
		}
		if a.hashObjects() != objects {
			t.Fatal("the archive was changed")
		}
		testenv.Must(a.t, os.RemoveAll(other.DataDir))
	}

	args := other.Args
	other.TokenFile, other.Args = "", append(slices.Clone(args), "--adopt-archive")
	testenv.Must(a.t, a.StartNode(other))
	_, err = other.WaitFor(a.ctx, "a primary", testcluster.IsPrimary)
	testenv.Must(a.t, err)
	adopted, err := other.Status(a.ctx)
	testenv.Must(a.t, err)
	if adopted.Cluster == owned.Cluster || adopted.Epoch <= owned.Epoch {
		t.Errorf("adopted as cluster %s in epoch %d, from %s in epoch %d", adopted.Cluster, adopted.Epoch, owned.Cluster, owned.Epoch)
	}
	if got := a.digest(other); got.Content != content.Content {
		t.Errorf("adopted %v, want %v", got.Rows, content.Rows)
	}
	more := a.writer(other, "bank", "--count", "50")
	_, err = more.Wait()
	testenv.Must(a.t, err)
	sure := a.archivedRecords(other)

	// Restart the node that originally owned the archive. It must still accept writes. Its archiving must fail,
	// because another cluster has taken the archive over.
	testenv.Must(a.t, a.StartNode(owner))
	_, err = owner.WaitFor(a.ctx, "a primary", testcluster.IsPrimary)
	testenv.Must(a.t, err)
	last := a.writer(owner, "bank", "--count", "10")
	_, err = last.Wait()
	testenv.Must(a.t, err)
	a.records = a.records[:len(a.records)-1]
	_, err = owner.WaitFor(a.ctx, "refusal", func(s testcluster.Status) bool {
		return s.Archive.State == "failing" && strings.Contains(s.Archived(testcluster.DatabaseName).Error, "another cluster")
	})
	testenv.Must(a.t, err)
	owner.Kill()

	// The node in the "other" variable took over the archive with --adopt-archive, so the archive now
	// permanently belongs to that node's cluster. Wipe the node and check that its cluster token is enough to
	// restore it, without the flag.
	a.saveToken(other)
	a.destroy(other)
	other.TokenFile, other.Args = a.token, args
	testenv.Must(a.t, a.StartNode(other))
	_, err = other.WaitFor(a.ctx, "a primary", testcluster.IsPrimary)
	testenv.Must(a.t, err)
	a.checkCommits(other.DB(testcluster.DatabaseName), sure)
}

// TestRestoreIsCutOff checks that an interrupted restore never leaves a partial database. It repeatedly kills a
// node that is restoring from the archive. Half of the kills come as the download starts, and the others at
// random times. After each kill the database must be either absent or complete, and the restore must eventually
// finish.
func TestRestoreIsCutOff(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts a cluster for a less common case")
	a := newArchived(t, 4*time.Minute, testcluster.Options{Size: 1, Args: calm})
	n := a.startFirst()
	mixed := a.writer(n, "mixed", "--count", "100")
	_, err := mixed.Wait()
	testenv.Must(a.t, err)
	a.grow(n, pick(8, 200))
	sure := a.archivedRecords(n)
	want := a.digest(n)
	a.destroy(n)
	n.TokenFile = a.token

	begun := time.Now()
	a.startFromArchive(n)
	restoreTime := time.Since(begun)
	a.destroy(n)
	path := n.DB(testcluster.DatabaseName)
	restored, cut := 0, 0
	for i := 0; i < pick(4, 50) || cut == 0; i++ {
		testenv.Must(a.t, a.StartNode(n))
		if i%2 == 0 {
			a.eventually("a restore", func() bool { return a.fetching(n) || fileExists(path) }, nil)
		} else {
			a.pause(restoreTime * 2 / 3)
		}
		n.Kill()
		testenv.Must(a.t, n.KillGuards())
		if !fileExists(path) {
			if a.fetching(n) {
				cut++
			}
			continue
		}
		restored++
		if got := a.digest(n); got.Content != want.Content {
			t.Fatalf("after a kill it has %v, want %v", got.Rows, want.Rows)
		}
		if i%2 == 1 || a.rng.IntN(2) == 0 {
			a.destroy(n) // Delete the restored files, so that the next start has to restore again.
		}
	}
	t.Logf("the database was there after %d kills, %d cut a restore off, and it takes %s", restored, cut, restoreTime)
	a.startFromArchive(n)
	if got := a.digest(n); got.Content != want.Content {
		t.Errorf("it has %v, want %v", got.Rows, want.Rows)
	}
	a.checkCommits(path, sure)
	left, err := filepath.Glob(filepath.Join(filepath.Dir(path), ".lsnode-*"))
	if err != nil || len(left) > 0 {
		t.Errorf("left %v, %v", left, err)
	}
	if a.fetching(n) {
		t.Error("what was fetched is still there")
	}
}

// fetching reports whether n has started downloading its database from the archive and has not yet finished
// restoring it.
func (a *archived) fetching(n *testcluster.Node) bool {
	return fileExists(filepath.Join(n.DataDir, "state", testcluster.DatabaseName, "archive"))
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// TestJoinFromArchive checks that a joining node downloads the database from the archive and then catches up,
// without reading pages from the primary's database file. A node that is configured with an empty archive must
// get the pages from the primary instead.
func TestJoinFromArchive(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts a cluster for a less common case")
	a := newArchived(t, 3*time.Minute, testcluster.Options{Nonvoters: true, Args: calm})
	first, second, third := a.Nodes[0], a.Nodes[1], a.Nodes[2]
	a.startFirst()
	mixed := a.writer(first, "mixed", "--count", "100")
	_, err := mixed.Wait()
	testenv.Must(a.t, err)
	a.grow(first, 8)
	a.waitArchived(first)
	bank := a.writer(first, "bank", "--rate", "50")
	a.waitMore(bank, 20)
	served := func() float64 {
		v, err := metric(a.ctx, first, servedPages)
		testenv.Must(a.t, err)
		return v
	}
	for range 2 { // Interrupt the node's download from the archive twice.
		testenv.Must(a.t, a.StartNode(second))
		a.eventually("what is fetched", func() bool { return a.fetching(second) || fileExists(second.DB(testcluster.DatabaseName)) }, nil)
		second.Kill()
	}
	testenv.Must(a.t, a.StartNode(second))
	_, err = second.WaitFor(a.ctx, "following", testcluster.IsFollowing)
	testenv.Must(a.t, err)
	if n := served(); n != 0 {
		t.Errorf("the primary has read %v pages for a node that has an archive", n)
	}

	third.Args = slices.Clone(third.Args)
	third.Args[slices.Index(third.Args, a.url)] = "file://" + filepath.Join(a.Dir, "nothing")
	testenv.Must(a.t, os.Mkdir(filepath.Join(a.Dir, "nothing"), 0o755))
	testenv.Must(a.t, second.Terminate(20*time.Second))
	testenv.Must(a.t, a.StartNode(third))
	_, err = third.WaitFor(a.ctx, "following", testcluster.IsFollowing)
	testenv.Must(a.t, err)
	if n := served(); n < 1000 {
		t.Errorf("the primary has read %v pages for a node that has no archive", n)
	}
	testenv.Must(a.t, a.StartNode(second))
	a.finish(bank)
	t.Logf("%+v", a.verify())
}
