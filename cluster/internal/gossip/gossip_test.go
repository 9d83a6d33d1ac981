package gossip_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/gossip"
	"github.com/lsnode/lsnode/cluster/internal/logtest"
	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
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
	m, err := mux.Listen(virtualtest.Context(w.t), mux.Config{Listen: "127.0.0.1:0", Credentials: credentials})
	if err != nil {
		w.t.Fatal(err)
	}
	address, log := m.Addr().String(), new(logtest.Log)
	g, err := gossip.Open(virtualtest.Context(w.t), gossip.Config{
		Mux: m, Key: w.token.GossipKey(), Cluster: cluster, Advertise: address,
		Name: "name-" + id, HTTP: "http-" + id, Version: "v0", Known: w.get,
		Logger: log.Logger(),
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

func TestConvergesAndSeesADeath(t *testing.T) { virtualtest.Run(t, testConvergesAndSeesADeath) }

func testConvergesAndSeesADeath(t *testing.T) {
	w := &world{t: t, token: secure.NewToken()}
	nodes := []*node{w.start("a", "c1"), w.start("b", "c1"), w.start("c", "c1")}
	for _, n := range nodes {
		n.until(t, "all alive", func() bool { return n.Alive("a") && n.Alive("b") && n.Alive("c") })
	}
	want := gossip.Member{
		ID: "b", Name: "name-b", Address: nodes[1].mux.Addr().String(), HTTP: "http-b", Version: "v0", Alive: true,
	}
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
func TestQuickRestart(t *testing.T) { virtualtest.Run(t, testQuickRestart) }

func testQuickRestart(t *testing.T) {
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
func TestOthersAreIgnored(t *testing.T) { virtualtest.Run(t, testOthersAreIgnored) }

func testOthersAreIgnored(t *testing.T) {
	w := &world{t: t, token: secure.NewToken()}
	a, b := w.start("a", "c1"), w.start("b", "c1")
	strangers := &world{t: t, token: secure.NewToken(), known: w.get()}
	s := strangers.start("s", "c1")
	w.start("o", "c2")

	seed := testenv.Seed(t)
	random := rand.New(rand.NewPCG(seed, 0))
	conn, err := network.From(virtualtest.Context(t)).ListenPacket(t.Context(), ":0")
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
		if _, err := conn.WriteTo(noise, a.mux.PacketConn().LocalAddr()); err != nil {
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
		testenv.Eventually(t, "the other cluster calls", func() bool { return n.log.Contains("unacceptable label") })
		testenv.Eventually(t, "it is refused", func() bool { return s.log.Contains("call node", n.mux.Addr().String(), "error=") })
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
	m, err := mux.Listen(virtualtest.Context(t), mux.Config{Listen: "127.0.0.1:0", Credentials: credentials})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	for n, wantErr := range map[int]bool{64: false, 600: true} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			g, err := gossip.Open(virtualtest.Context(t), gossip.Config{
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

// A node that is alone runs no timers of memberlist, but knows itself, and responds to a node that it has never heard of.
func TestStartsAtFirstContact(t *testing.T) { virtualtest.Run(t, testStartsAtFirstContact) }

func testStartsAtFirstContact(t *testing.T) {
	w := &world{t: t, token: secure.NewToken()}
	a := w.start("a", "c1")
	a.Announce("primary", 7)
	announced := func(n *node) func() bool {
		return func() bool { m, _ := n.Member("a"); return m.Alive && m.Epoch == 7 && m.Name == "name-a" }
	}
	a.until(t, "its own role", announced(a))
	if time.Sleep(time.Minute); a.Started() {
		t.Error("memberlist runs on a node that is alone")
	}
	b := (&world{t: t, token: w.token, known: w.get()}).start("b", "c1")
	b.until(t, "the role of a", announced(b))
	a.until(t, "b is alive", func() bool { return a.Alive("b") })
}
