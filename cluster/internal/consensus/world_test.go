package consensus_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/cluster/internal/logtest"
	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// list is a state machine that records the commands applied to it.
type list struct {
	mu       vtime.Mutex // a test holds it to make the state machine hang
	commands []string    // guarded by mu
	restored int         // number of Restore calls; guarded by mu
}

func (l *list) restores() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.restored
}

func (l *list) Apply(_ uint64, command []byte) any {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.commands = append(l.commands, string(command))
	return len(l.commands)
}

func (l *list) Snapshot() ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return json.Marshal(l.commands)
}

func (l *list) Restore(data []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.commands = nil
	l.restored++
	return json.Unmarshal(data, &l.commands)
}

func (l *list) get() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.commands)
}

// world is a test cluster. Its nodes share a token and find each other through the addresses map.
type world struct {
	t     *testing.T
	token secure.Token
	dirs  map[string]string
	log   logtest.Log // log output of all nodes
	// heartbeat is Raft's heartbeat timeout for nodes started from now on. The default is that of timing level lan.
	heartbeat time.Duration
	ready     chan struct{} // Config.Ready for nodes started from now on; may be nil
	listen    string        // listen address for nodes started from now on; "" picks a free port

	mu        sync.Mutex
	addresses map[string]string // by node ID; guarded by mu
}

type node struct {
	*consensus.Consensus
	w    *world
	mux  *mux.Mux
	list *list
	id   string
}

func newWorld(t *testing.T) *world {
	testenv.Extended(t, "runs a real Raft cluster")
	return &world{
		t: t, heartbeat: 400 * time.Millisecond, token: secure.NewToken(), dirs: make(map[string]string),
		addresses: make(map[string]string),
	}
}

func (w *world) resolve(id string) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.addresses[id]
}

// start starts a node, or restarts it from its directory. It listens on a new port unless w.listen is set.
func (w *world) start(id string) *node {
	w.t.Helper()
	credentials, err := secure.NewCredentials(w.token, id)
	if err != nil {
		w.t.Fatal(err)
	}
	m, err := mux.Listen(virtualtest.Context(w.t), mux.Config{Listen: cmp.Or(w.listen, "127.0.0.1:0"), Credentials: credentials})
	if err != nil {
		w.t.Fatal(err)
	}
	if w.dirs[id] == "" {
		w.dirs[id] = virtualtest.TempDir(w.t)
	}
	n := &node{w: w, mux: m, list: &list{}, id: id}
	// Label this node's goroutines, so that heartbeatTargets can find them in a goroutine profile.
	pprof.Do(virtualtest.Context(w.t), pprof.Labels(n.label()), func(context.Context) {
		n.Consensus, err = consensus.Open(consensus.Config{
			Dir: w.dirs[id], Mux: m, Resolve: w.resolve, Ready: w.ready, Machine: n.list, Logger: w.log.Logger().With("node", id),
			Timing: consensus.Timing{Heartbeat: w.heartbeat},
		})
	})
	if err != nil {
		w.t.Fatal(err)
	}
	w.mu.Lock()
	w.addresses[id] = m.Addr().String()
	w.mu.Unlock()
	w.t.Cleanup(n.stop)
	return n
}

func (n *node) label() (key, value string) { return "node", n.w.t.Name() + " " + n.id }

// heartbeatTargets returns the number of peers to which Raft sends heartbeats. It counts Raft's heartbeat
// goroutines, because there is no other way to see that one has exited.
func (n *node) heartbeatTargets() (count int) {
	var all bytes.Buffer
	if err := pprof.Lookup("goroutine").WriteTo(&all, 1); err != nil {
		n.w.t.Fatal(err)
	}
	_, label := n.label()
	_, blocks, _ := strings.Cut(all.String(), "\n") // skip the header line
	for block := range strings.SplitSeq(blocks, "\n\n") {
		if strings.Contains(block, strconv.Quote(label)) && strings.Contains(block, "raft.(*Raft).heartbeat") {
			same, _, _ := strings.Cut(block, " ")
			some, err := strconv.Atoi(same)
			if err != nil {
				n.w.t.Fatal(err)
			}
			count += some
		}
	}
	return count
}

func (n *node) stop() {
	_ = n.Close()
	_ = n.mux.Close()
}

// leadAlone makes a sole voter the leader. It returns a context that is canceled when the leadership ends.
func (n *node) leadAlone() context.Context {
	n.w.t.Helper()
	if err := n.StandAlone(); err != nil {
		n.w.t.Fatal(err)
	}
	leading, err := n.Lead(n.w.ctx())
	if err != nil {
		n.w.t.Fatal(err)
	}
	return leading
}

// testTimeout limits waits, in virtual time.
const testTimeout = 2 * time.Minute

func (w *world) ctx() context.Context {
	ctx, cancel := context.WithTimeout(virtualtest.Context(w.t), testTimeout)
	w.t.Cleanup(cancel)
	return ctx
}

// startThree starts a cluster of three voters with the first as leader.
func (w *world) startThree() []*node {
	w.t.Helper()
	nodes := []*node{w.start("a"), w.start("b"), w.start("c")}
	if err := nodes[0].Bootstrap(w.ctx()); err != nil {
		w.t.Fatal(err)
	}
	nodes[0].leadAlone()
	for _, n := range nodes[1:] {
		if err := nodes[0].AddNonvoter(w.ctx(), n.id, w.resolve(n.id), 0); err != nil {
			w.t.Fatal(err)
		}
	}
	for _, n := range nodes[1:] {
		if err := nodes[0].AddVoter(w.ctx(), n.id, w.resolve(n.id), 0); err != nil {
			w.t.Fatal(err)
		}
	}
	return nodes
}

// leader waits until one of the nodes is the leader and returns it.
func (w *world) leader(nodes ...*node) *node {
	w.t.Helper()
	ctx, cancel := context.WithCancel(w.ctx())
	defer cancel()
	found := make(chan *node, len(nodes))
	for _, n := range nodes {
		go func() {
			if _, err := n.Lead(ctx); err == nil {
				found <- n
			}
		}()
	}
	select {
	case n := <-found:
		return n
	case <-ctx.Done():
		w.t.Fatal("nobody leads")
		return nil
	}
}

// apply proposes a command on the current leader, retrying on ErrNotLeader.
func (w *world) apply(command string, nodes ...*node) {
	w.t.Helper()
	for {
		_, err := w.leader(nodes...).Apply(w.ctx(), []byte(command))
		if err == nil {
			return
		}
		if !errors.Is(err, consensus.ErrNotLeader) {
			w.t.Fatal(err)
		}
	}
}

func (w *world) awaitCommands(want []string, nodes ...*node) {
	w.t.Helper()
	for _, n := range nodes {
		testenv.Eventually(w.t, fmt.Sprintf("%s has %v, want %v", n.id, n.list.get(), want), func() bool {
			return slices.Equal(n.list.get(), want)
		})
	}
}
