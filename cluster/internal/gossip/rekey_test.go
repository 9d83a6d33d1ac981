package gossip_test

import (
	"testing"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// decryptFailure is the message that memberlist logs when none of its keys can decrypt a message.
const decryptFailure = "no installed keys could decrypt"

// While the gossip key is rotated one node at a time, all nodes can decrypt all messages. Afterward, a node
// with the old key is rejected.
func TestRekey(t *testing.T) { virtualtest.Run(t, testRekey) }

func testRekey(t *testing.T) {
	w := &world{t: t, token: secure.NewToken()}
	nodes := []*node{w.start("a", "c1"), w.start("b", "c1"), w.start("c", "c1")}
	for _, n := range nodes {
		n.until(t, "all alive", func() bool { return n.Alive("a") && n.Alive("b") && n.Alive("c") })
	}
	old, next := w.token.GossipKey(), secure.NewToken()
	epoch := uint64(0)
	heard := func(when string) { // checks that each node's announcement reaches the other two
		t.Helper()
		epoch++
		for _, n := range nodes {
			n.Announce("primary", epoch)
		}
		for _, n := range nodes {
			for _, o := range nodes {
				n.until(t, when, func() bool {
					m, _ := n.Member(o.id)
					return n == o || m.Epoch == epoch
				})
			}
			if n.log.Contains(decryptFailure) {
				t.Fatalf("%s: %s was sent what it can't read", when, n.id)
			}
		}
	}
	for _, step := range []struct {
		when   string
		use    []byte
		accept [][]byte
	}{
		{"accepting", old, [][]byte{next.GossipKey()}},
		{"using", next.GossipKey(), [][]byte{old}},
		{"retired", next.GossipKey(), nil},
	} {
		for _, n := range nodes {
			if err := n.Rekey(step.use, step.accept...); err != nil {
				t.Fatal(err)
			}
			heard(step.when)
		}
	}
	// A node with valid TLS credentials cannot join if it still uses the old gossip key.
	late := w.start("late", "c1")
	for _, n := range nodes {
		testenv.Eventually(t, "the latecomer calls", func() bool { return n.log.Contains(decryptFailure) })
		if n.Alive("late") || late.Alive(n.id) {
			t.Errorf("%s understands the old key", n.id)
		}
	}
	if err := nodes[0].Rekey([]byte("short")); err == nil {
		t.Error("what is no key was taken")
	}
}
