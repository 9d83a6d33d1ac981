package gossip_test

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/gossip"
	"github.com/lsnode/lsnode/cluster/internal/logtest"
	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/secure"
)

type world struct {
	t     *testing.T
	token secure.Token

	mu    sync.Mutex
	known []string // addresses that every node tries to join; guarded by mu
}

type node struct {
	*gossip.Gossip
	mux *mux.Mux
	id  string
	log *logtest.Log
}

func (w *world) start(id, cluster string) *node {
	w.t.Helper()
	credentials, err := secure.NewCredentials(w.token, id)
	if err != nil {
		w.t.Fatal(err)
	}
	m, err := mux.Listen(w.t.Context(), mux.Config{Listen: "127.0.0.1:0", Credentials: credentials})
	if err != nil {
		w.t.Fatal(err)
	}
	address, log := m.Addr().String(), new(logtest.Log)
	g, err := gossip.Open(w.t.Context(), gossip.Config{
		Mux: m, Key: w.token.GossipKey(), Cluster: cluster, Advertise: address,
		Name: "name-" + id, HTTP: "http-" + id, Version: "v0", Known: w.get,
		Probe: 200 * time.Millisecond, Rejoin: 100 * time.Millisecond, Logger: log.Logger(),
	})
	if err != nil {
		w.t.Fatal(err)
	}
	w.add(mux.At(id, address))
	n := &node{Gossip: g, mux: m, id: id, log: log}
	w.t.Cleanup(n.stop)
	return n
}

func (n *node) stop() {
	_ = n.Close()
	_ = n.mux.Close()
}

func (w *world) add(address string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.known = append(w.known, address)
}

func (w *world) get() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return append([]string(nil), w.known...)
}

// until waits for the ok function to return true. It calls the function once at the start, and again whenever n
// signals a change.
func (n *node) until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	timeout := time.After(2 * time.Minute)
	for {
		changed := n.Changed()
		if ok() {
			return
		}
		select {
		case <-changed:
		case <-timeout:
			t.Fatalf("%s waits too long: %s; it knows %+v", n.id, what, n.Members())
		}
	}
}

// eventually polls ok, for conditions that Changed does not signal.
func (n *node) eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !ok(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%s waits too long: %s", n.id, what)
		}
	}
}

func TestConvergesAndSeesADeath(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	w := &world{t: t, token: secure.NewToken()}
	nodes := []*node{w.start("a", "c1"), w.start("b", "c1"), w.start("c", "c1")}
	for _, n := range nodes {
		n.until(t, "all alive", func() bool { return n.Alive("a") && n.Alive("b") && n.Alive("c") })
	}
	want := gossip.Member{
		ID: "b", Name: "name-b", Address: nodes[1].mux.Addr().String(), HTTP: "http-b", Version: "v0", Alive: true,
	}
	// Wait for the expected state instead of checking once, because on a busy machine a live node may briefly
	// be reported as dead.
	nodes[0].until(t, fmt.Sprintf("%+v", want), func() bool {
		got, _ := nodes[0].Member("b")
		return got == want
	})

	nodes[1].Announce("primary", 7)
	nodes[0].until(t, "the news", func() bool {
		m, _ := nodes[0].Member("b")
		return m.Role == "primary" && m.Epoch == 7
	})

	for _, full := range []bool{true, false} {
		nodes[1].AnnounceDiskFull(full)
		nodes[0].until(t, "the state of the disk", func() bool {
			m, _ := nodes[0].Member("b")
			return m.DiskFull == full
		})
	}

	begin := time.Now()
	nodes[2].stop()
	nodes[0].until(t, "the death", func() bool { return !nodes[0].Alive("c") })
	t.Logf("a death was noticed after %v", time.Since(begin))
	if m, ok := nodes[0].Member("c"); !ok || m.Name != "name-c" {
		t.Errorf("the dead is forgotten: %+v", m)
	}

	// The node restarts at a new address.
	again := w.start("c", "c1")
	nodes[0].until(t, "the return", func() bool {
		m, _ := nodes[0].Member("c")
		return m.Alive && m.Address == again.mux.Addr().String()
	})
	again.until(t, "everything", func() bool { return again.Alive("a") && again.Alive("b") })
}

// A node that restarts before its death is detected appears at its new address. When gossip later detects the
// death of the old process, the node stays alive.
func TestQuickRestart(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	w := &world{t: t, token: secure.NewToken()}
	a, former := w.start("a", ""), w.start("b", "")
	a.until(t, "b", func() bool { return a.Alive("b") })
	// Simulate a quick restart of node b by starting its new process before stopping the old one. Node a then
	// learns of the new process before it notices that the old one is gone.
	b := w.start("b", "")
	atNew := func() bool {
		m, _ := a.Member("b")
		return m.Alive && m.Address == b.mux.Addr().String()
	}
	a.until(t, "b at its new address", atNew)
	a.until(t, "both", func() bool { return a.Starts("b") == 2 })
	former.stop()
	a.until(t, "the death of the former", func() bool { return a.Starts("b") == 1 })
	a.until(t, "b, still at its new address", atNew)
}

// Gossip ignores another cluster with the same token, a node with another token, and random packets.
func TestOthersAreIgnored(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	w := &world{t: t, token: secure.NewToken()}
	a, b := w.start("a", "c1"), w.start("b", "c1")
	strangers := &world{t: t, token: secure.NewToken(), known: w.get()}
	s := strangers.start("s", "c1")
	w.start("o", "c2")

	seed := rand.Uint64()
	t.Log("seed", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	conn, err := net.Dial("udp", a.mux.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for range 2000 {
		noise := make([]byte, random.IntN(1500))
		for i := range noise {
			noise[i] = byte(random.Uint32())
		}
		if len(noise) > 0 && random.IntN(2) == 0 {
			// make the first byte look like a memberlist message type or encryption version
			noise[0] = byte(random.IntN(15))
		}
		if _, err := io.Copy(conn, bytes.NewReader(noise)); err != nil {
			t.Fatal(err)
		}
	}
	a.until(t, "b", func() bool { return a.Alive("b") })
	b.until(t, "a", func() bool { return b.Alive("a") })
	a.Announce("primary", 1)
	b.until(t, "news in spite of the noise", func() bool {
		m, _ := b.Member("a")
		return m.Role == "primary"
	})
	for _, n := range []*node{a, b} {
		n.eventually(t, "the other cluster calls", func() bool { return n.log.Contains("unacceptable label") })
		s.eventually(t, "it is refused", func() bool { return s.log.Contains("call node", n.mux.Addr().String(), "error=") })
		if n.Alive("o") || n.Alive("s") {
			t.Errorf("%s knows %+v", n.id, n.Members())
		}
	}
}

func TestTooMuchToSay(t *testing.T) {
	t.Parallel()
	token := secure.NewToken()
	credentials, err := secure.NewCredentials(token, "a")
	if err != nil {
		t.Fatal(err)
	}
	m, err := mux.Listen(t.Context(), mux.Config{Listen: "127.0.0.1:0", Credentials: credentials})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	for n, wantErr := range map[int]bool{64: false, 600: true} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			g, err := gossip.Open(t.Context(), gossip.Config{
				Mux: m, Key: token.GossipKey(), Advertise: m.Addr().String(), Name: strings.Repeat("x", n),
			})
			if (err != nil) != wantErr {
				t.Errorf("open: %v", err)
			}
			if err == nil {
				_ = g.Close()
			}
		})
	}
}
