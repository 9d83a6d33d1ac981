package cluster_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/internal/logtest"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// testTimeout limits waits, in virtual time.
const testTimeout = 3 * time.Minute

// node is one member of a test cluster. It can be stopped and restarted.
type node struct {
	w         *testCluster
	name      string
	dir       string
	host      string // IP address
	disk      *disk
	configure func(*cluster.Config) // adjusts the configuration at each start
	origin    cluster.Origin        // passed to Bootstrap
	log       logtest.Log
	// referee, if set, replaces the shared checker that fails the test when two nodes write at once. Tests set
	// it when they split this node off into its own cluster, where a second primary is expected.
	referee *referee
	archive *memArchive // nil if the node has no archive

	id     string
	c      *cluster.Cluster
	data   *memData
	cancel context.CancelFunc
	done   chan error
}

// testCluster holds the nodes of one test.
type testCluster struct {
	t       *testing.T
	dir     string // removed after the nodes have stopped
	net     *virtualtest.Network
	timing  cluster.Timing
	referee *referee
	token   secure.Token
	nodes   []*node
}

var hosts atomic.Uint32

// newHost returns the IP address of a new host.
func newHost() string {
	n := hosts.Add(1)
	return fmt.Sprintf("127.1.%d.%d", n/250%250, 1+n%250)
}

// newTestCluster returns a cluster without nodes. The test must run in virtual time.
func newTestCluster(t *testing.T) *testCluster {
	testenv.Extended(t, "runs a real cluster")
	w := &testCluster{t: t, dir: virtualtest.TempDir(t), net: virtualtest.NetworkOf(t), timing: cluster.TimingAuto(), referee: newReferee(t), token: secure.NewToken()}
	t.Cleanup(func() {
		for _, n := range w.nodes {
			n.stop()
		}
		w.referee.wg.Wait()
	})
	return w
}

func (w *testCluster) add(name string, change func(*cluster.Config)) *node {
	n := &node{w: w, name: name, host: newHost(), dir: filepath.Join(w.dir, fmt.Sprint(len(w.nodes), "-", name)), disk: newDisk(), configure: change}
	w.nodes = append(w.nodes, n)
	return n
}

// start opens and runs the node. A new node first joins the given peers, or bootstraps a cluster if there
// are none.
func (n *node) start(peers ...string) {
	n.w.t.Helper()
	if err := n.tryStart(peers...); err != nil {
		n.w.t.Fatalf("start %s: %v", n.name, err)
	}
}

func (n *node) tryStart(peers ...string) error {
	level := slog.LevelInfo
	if os.Getenv("LSNODE_DEBUG") != "" {
		level = slog.LevelDebug
	}
	config := cluster.Config{
		DataDir: n.dir, Name: n.name, Listen: n.host + ":0", Token: n.w.token, Timing: n.w.timing,
		Logger: slog.New(slog.NewTextHandler(io.MultiWriter(newTestWriter(n.w.t), &n.log), &slog.HandlerOptions{Level: level})).With("node", n.name),
	}
	if n.configure != nil {
		n.configure(&config)
	}
	host, _, _ := net.SplitHostPort(config.Listen)
	onHost := network.With(context.Background(), n.w.net.Start(host))
	ctx, cancel := context.WithTimeout(onHost, testTimeout)
	defer cancel()
	c, err := cluster.Open(ctx, config)
	if err != nil {
		return err
	}
	if c.Fresh() {
		if len(peers) == 0 {
			err = c.Bootstrap(ctx, n.origin)
		} else {
			err = c.Join(ctx, peers)
		}
		if err != nil {
			return errors.Join(err, c.Close())
		}
	}
	n.id, n.c, n.data = c.Self(), c, newMemData(c, n.disk, cmp.Or(n.referee, n.w.referee))
	running, stop := context.WithCancel(onHost)
	done := make(chan error, 1)
	n.cancel, n.done = stop, done
	go func() { done <- c.Run(running, n.data) }()
	return nil
}

// kill simulates a crash: it closes the node's network without notice, and then stops the node. If the node was
// primary, the test's check for concurrent writers may treat it as still writing until its lease expires.
func (n *node) kill() {
	if n.c == nil {
		return
	}
	n.data.mu.Lock()
	n.data.zombie = true
	n.data.mu.Unlock()
	n.stop()
}

// stop disconnects the node without warning its peers, and waits for Run to return. To simulate a crash that
// leaves the databases writable, use kill.
func (n *node) stop() {
	if n.c == nil {
		return
	}
	err := n.c.Close()
	n.cancel()
	err = errors.Join(err, <-n.done)
	if err != nil && !errors.Is(err, cluster.ErrRemoved) {
		n.w.t.Logf("kill %s: %v", n.name, err)
	}
	n.c = nil
}

// awaitRemoved waits until Run returns, and expects ErrRemoved.
func (n *node) awaitRemoved() {
	n.w.t.Helper()
	select {
	case err := <-n.done:
		if !errors.Is(err, cluster.ErrRemoved) {
			n.w.t.Errorf("%s ended with %v", n.name, err)
		}
		n.done <- nil // refill the channel, because node.stop also receives from it
	case <-time.After(testTimeout):
		n.w.t.Fatalf("%s has not noticed that it was removed", n.name)
	}
}

// testWriter forwards log lines to the test log until the test ends. It drops later lines, because a
// memberlist timer can fire after its node is closed.
type testWriter struct {
	t *testing.T

	mu    sync.Mutex
	ended bool // guarded by mu
}

func newTestWriter(t *testing.T) *testWriter {
	w := &testWriter{t: t}
	t.Cleanup(func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.ended = true
	})
	return w
}

func (w *testWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.ended {
		w.t.Log(time.Now().Format("05.000") + " " + string(b[:len(b)-1]))
	}
	return len(b), nil
}

// currentPrimary returns the primary, or nil if there is none.
func (w *testCluster) currentPrimary() *node {
	for _, n := range w.nodes {
		if n.c != nil && n.c.Role() == cluster.RolePrimary {
			return n
		}
	}
	return nil
}

// primary waits until a node is primary and more writes have been acknowledged, and returns that node.
func (w *testCluster) primary() *node {
	w.t.Helper()
	var found *node
	testenv.Eventually(w.t, "a primary that takes writes", func() bool {
		found = w.currentPrimary()
		return found != nil
	})
	before := w.referee.ackedCount("app")
	testenv.Eventually(w.t, "writes at "+found.name, func() bool { return w.referee.ackedCount("app") > before+3 })
	return found
}

// checkAcked checks that the primary n has every acknowledged commit in its log. It does nothing if n is no
// longer primary, because each new primary gets the same check when it starts writing.
func (w *testCluster) checkAcked(n *node) {
	w.t.Helper()
	w.referee.mu.Lock()
	defer w.referee.mu.Unlock()
	if w.referee.open == n.name {
		w.referee.checkLocked(n.name, n.disk)
	}
}

// bootstrapApp starts a node and waits until it is primary of the database "app".
func bootstrapApp(w *testCluster, n *node) {
	w.t.Helper()
	n.start()
	if err := n.c.AddDatabase(timeoutCtx(w.t), "app", 0); err != nil {
		w.t.Fatal(err)
	}
	w.primary()
}

// startOne starts a single-node cluster with one database.
func startOne(t *testing.T) (*testCluster, *node) {
	t.Helper()
	w := newTestCluster(t)
	n := w.add("n1", nil)
	bootstrapApp(w, n)
	return w, n
}

// startThree starts a cluster of three voters with one database.
func startThree(t *testing.T) *testCluster {
	t.Helper()
	w := newTestCluster(t)
	w.startThree()
	return w
}

func (w *testCluster) startThree() {
	w.t.Helper()
	first := w.add("n1", nil)
	bootstrapApp(w, first)
	for _, name := range []string{"n2", "n3"} {
		w.add(name, nil).start(first.c.Address())
	}
	w.awaitVoters(3)
}

func (w *testCluster) awaitVoters(n int) {
	w.t.Helper()
	testenv.Eventually(w.t, fmt.Sprintf("%d voters", n), func() bool {
		for _, node := range w.nodes {
			if node.c != nil && len(node.c.Voters()) != n {
				return false
			}
		}
		return true
	})
}

func (w *testCluster) others(n *node) []*node {
	return slices.DeleteFunc(slices.Clone(w.nodes), func(o *node) bool { return o == n || o.c == nil })
}
