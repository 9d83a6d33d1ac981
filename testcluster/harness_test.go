package testcluster_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestMain(m *testing.M) {
	if os.Getenv(app.EnvName) != "" {
		os.Exit(app.Main(os.Args[1:], os.Stdout, os.Stderr))
	}
	os.Exit(runTests(m))
}

// buildDir is a temporary directory for build artifacts that all tests share.
var buildDir string

func runTests(m *testing.M) int {
	var err error
	if buildDir, err = os.MkdirTemp("", "lsnode-build-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(buildDir)
	if err := setS3Env(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	testenv.Parallel(3) // the tests mostly wait for elections and for the archive
	return m.Run()
}

var build = sync.OnceValues(func() (string, error) {
	return testcluster.Build(context.Background(), "..")
})

// long reports whether the tests run in long mode (LSNODE_LONG=1).
func long() bool { return testenv.Long() }

// pick returns its second argument if LSNODE_LONG=1 selects the long tests, and its first argument otherwise.
func pick(short, inLong int) int {
	if long() {
		return inLong
	}
	return short
}

// calm holds lsnode flags that select long timeouts. Tests use them so that a busy machine does not trigger
// unwanted elections.
var calm = []string{"--timing", "wan"}

// world is the test fixture: a cluster, the applications that use it, and the files in which they record their
// commits.
type world struct {
	*testcluster.Cluster
	t       *testing.T
	ctx     context.Context
	rng     *rand.Rand
	records []string
	workers int
	// probing holds each node's prober, an application that keeps trying to write. It is nil until
	// world.probers is called.
	probing map[*testcluster.Node]*app.Child
	// primaries lists the successive primaries that the test has recorded. checkSingleWriter requires at least
	// two, because its check proves nothing unless the primary changed.
	primaries []*testcluster.Node
}

// timeoutFactor multiplies test timeouts to allow for compilers and other tests on the same machine. The
// timeouts are not meant to measure performance.
const timeoutFactor = 3

// newWorld creates a cluster, without starting it, that is closed when the test ends. limit is the test's
// timeout on an idle machine; it is multiplied by timeoutFactor.
func newWorld(t *testing.T, limit time.Duration, o testcluster.Options) *world {
	t.Helper()
	testenv.Extended(t, "runs real processes")
	if o.Namespace {
		if why := testcluster.NetworkMissing(); why != "" {
			testenv.Missing(t, testenv.Root, "%s", why)
		}
	}
	if o.Disks || o.Small > 0 || o.Slow > 0 {
		if why := testcluster.DiskMissing(); why != "" {
			testenv.Missing(t, testenv.Loop, "%s", why)
		}
	}
	if o.Slow > 0 {
		if why := testcluster.SlowDiskMissing(); why != "" {
			testenv.Missing(t, testenv.Fuse, "%s", why)
		}
	}
	var err error
	if o.Binary, err = build(); err != nil {
		t.Fatal(err)
	}
	if o.Apps, err = app.Self(); err != nil {
		t.Fatal(err)
	}
	// Most test applications do their work sequentially, so extra threads would only spin looking for work.
	o.Apps.Env = append(o.Apps.Env, "GOMAXPROCS=1")
	// Give nodes CPU priority over compilers and other tests, so that their heartbeats are not delayed.
	o.Nice = -10
	o.Dir = t.TempDir()
	c, err := testcluster.New(o)
	if err != nil {
		t.Fatal(err)
	}
	seed := testenv.Seed(t)
	ctx, cancel := context.WithTimeout(t.Context(), timeoutFactor*limit)
	t.Cleanup(func() {
		cancel()
		checkNoRace(t, c)
		if t.Failed() {
			t.Log(c.Logs(12 << 10))
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return &world{Cluster: c, t: t, ctx: ctx, rng: rand.New(rand.NewPCG(seed, 1))}
}

// checkNoRace fails the test if a node's log has a report of the race detector. ".ci/run race" sets LSNODE_BIN
// to a binary that is built with it.
func checkNoRace(t *testing.T, c *testcluster.Cluster) {
	for _, n := range c.Nodes {
		if _, report, found := strings.Cut(n.LogTail(1<<30), "WARNING: DATA RACE"); found {
			t.Errorf("data race in %s: %.8000s", n.Name, report)
		}
	}
}

// started is like newWorld, but also starts all nodes.
func started(t *testing.T, limit time.Duration, o testcluster.Options) *world {
	t.Helper()
	w := newWorld(t, limit, o)
	testenv.Must(w.t, w.Start(w.ctx))
	return w
}

// defaultRates holds the flags that throttle the "reader" and "prober" applications. Unthrottled, they
// would starve the nodes of CPU.
var defaultRates = map[string][]string{
	"reader": {"--rate", "100", "--every", "25ms"},
	"prober": {"--rate", "100", "--every", "25ms"},
}

// app starts an application on a node's database.
func (w *world) app(n *testcluster.Node, name string, args ...string) *app.Child {
	w.t.Helper()
	c, err := w.Apps.Start(name, slices.Concat([]string{"--db", n.DB(testcluster.DatabaseName)}, defaultRates[name], args)...)
	testenv.Must(w.t, err)
	w.t.Cleanup(c.Kill)
	return c
}

// writer starts the named writing application on n. It assigns the application a new worker ID and a file
// in which to record its commits.
func (w *world) writer(n *testcluster.Node, name string, args ...string) *app.Child {
	w.t.Helper()
	w.workers++
	record := filepath.Join(w.Dir, fmt.Sprintf("commits-%d", w.workers))
	w.records = append(w.records, record)
	return w.app(n, name, append([]string{"--worker", fmt.Sprint(w.workers), "--seed", fmt.Sprint(w.rng.Uint64()),
		"--oracle", record, "--every", "25ms", "--retry", "50ms"}, args...)...)
}

// startBanks starts the "bank" application, which transfers money between accounts, on every node. Only the
// instance on the primary can commit; the others keep retrying.
func (w *world) startBanks(rate int) map[*testcluster.Node]*app.Child {
	w.t.Helper()
	banks := map[*testcluster.Node]*app.Child{}
	for _, n := range w.Nodes {
		banks[n] = w.writer(n, "bank", "--reopen", "--rate", fmt.Sprint(rate))
	}
	return banks
}

// waitReport waits until the ok callback accepts the latest progress report of the application c, and returns
// that report.
func (w *world) waitReport(c *app.Child, what string, ok func(app.Report) bool) app.Report {
	w.t.Helper()
	last, err := c.WaitFor(w.ctx, what, ok)
	testenv.Must(w.t, err)
	return last
}

// waitMore waits until the application c has completed n more operations, such as commits or reads.
func (w *world) waitMore(c *app.Child, n int64) {
	w.t.Helper()
	from := c.Last().Count
	w.waitReport(c, fmt.Sprintf("%d more", n), func(r app.Report) bool { return r.Count >= from+n })
}

// finish stops the applications and fails the test if any of their checks failed.
func (w *world) finish(apps ...*app.Child) {
	w.t.Helper()
	for _, c := range apps {
		if r, err := c.Finish(); err != nil {
			w.t.Fatalf("%v (last: %+v)", err, r)
		}
	}
}

// verify compares the database on all running nodes with each other and with the commits that the writing
// applications recorded. Those applications must have stopped.
func (w *world) verify() testcluster.Verdict {
	w.t.Helper()
	limit := time.Minute
	if long() {
		limit = 10 * time.Minute
	}
	v, err := w.Settle(w.ctx, timeoutFactor*limit, w.records...)
	testenv.Must(w.t, err)
	return v
}

// primary waits until a node is primary and returns it. It ignores the nodes passed as arguments.
func (w *world) primary(except ...*testcluster.Node) *testcluster.Node {
	w.t.Helper()
	n, err := w.WaitPrimary(w.ctx, except...)
	testenv.Must(w.t, err)
	return n
}

// pause sleeps for a random time below the given limit, so that the next step happens at a random moment.
func (w *world) pause(most time.Duration) {
	time.Sleep(time.Duration(w.rng.Int64N(int64(most))))
}

// checkSingleWriter fails the test if two nodes were writable at the same time. On each node, a prober process
// has logged the periods in which its writes succeeded. The notes map holds the paths of those logs.
//
// To avoid passing vacuously, the check also requires at least two successive primaries, and at least as many
// logged periods as primaries.
func (w *world) checkSingleWriter(notes map[*testcluster.Node]string) {
	w.t.Helper()
	if len(w.primaries) < 2 {
		w.t.Errorf("nobody has taken over: %v", w.primaries)
	}
	seen := 0
	windows := map[*testcluster.Node][]app.Window{}
	for n, path := range notes {
		found, err := app.Windows(path)
		testenv.Must(w.t, err)
		windows[n] = found
		seen += len(found)
		w.t.Logf("%s took writes in %d windows", n.Name, len(found))
	}
	if seen < len(w.primaries) {
		w.t.Errorf("the probers have seen %d primaries of %v", seen, w.primaries)
	}
	for i, a := range w.Nodes {
		for _, b := range w.Nodes[i+1:] {
			if x, y, overlap := app.Overlap(windows[a], windows[b]); overlap {
				w.t.Errorf("%s took writes from %d to %d, %s from %d to %d: both for %v", a.Name, x.From, x.Until, b.Name, y.From, y.Until,
					time.Duration(min(x.Until, y.Until)-max(x.From, y.From)))
			}
		}
	}
}

// probers starts a prober, an application that keeps trying to write, on every node. notes maps each node
// to the file in which its prober records the intervals when it could write.
func (w *world) probers() (notes map[*testcluster.Node]string, probers map[*testcluster.Node]*app.Child) {
	w.t.Helper()
	notes, probers = map[*testcluster.Node]string{}, map[*testcluster.Node]*app.Child{}
	for _, n := range w.Nodes {
		notes[n] = filepath.Join(w.Dir, "windows-"+n.Name)
		probers[n] = w.app(n, "prober", "--intervals", notes[n])
	}
	w.probing = probers
	return notes, probers
}
