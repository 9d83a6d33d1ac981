package testcluster_test

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestPreferences checks that, among up-to-date nodes, the one with the highest --priority takes over, and
// that a node with --no-promote never does, even by explicit switchover.
func TestPreferences(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several failovers or restarts")
	w := newWorld(t, 3*time.Minute, testcluster.Options{Size: 4, Args: calm})
	n1, n2, n3, shy := w.Nodes[0], w.Nodes[1], w.Nodes[2], w.Nodes[3]
	n2.Args = append(n2.Args, "--priority", "1")
	n3.Args = append(n3.Args, "--priority", "7")
	shy.Args = append(shy.Args, "--priority", "9", "--no-promote")
	testenv.Must(w.t, w.Start(w.ctx))
	takesOver := func(old, heir *testcluster.Node) {
		t.Helper()
		if p := w.primary(); p != old {
			_, err := p.Run(w.ctx, "switchover", "--to", old.Name)
			testenv.Must(w.t, err)
			testenv.Must(w.t, w.WaitSettled(w.ctx))
		}
		_, err := w.WaitEqual(w.ctx, testcluster.DatabaseName)
		testenv.Must(w.t, err)
		old.Kill()
		if got := w.primary(old); got != heir {
			t.Errorf("%s takes over from %s, and %s should", got, old, heir)
		}
		testenv.Must(w.t, w.StartNode(old))
		testenv.Must(w.t, w.WaitSettled(w.ctx))
	}
	takesOver(n1, n3)
	takesOver(n3, n2)
	p := w.primary()
	if out, err := p.Run(w.ctx, "switchover", "--to", shy.Name); err == nil || !strings.Contains(err.Error(), "--no-promote") {
		t.Errorf("switchover to %s: %q, %v", shy, out, err)
	}
	if _, err := n1.Run(w.ctx, "switchover", "--to", n1.Name); p != n1 {
		testenv.Must(w.t, err)
	}
	testenv.Must(w.t, w.WaitSettled(w.ctx))
	// Wait until the primary reports that n3 has no lag. A switchover picks only a follower that the primary
	// knows to be caught up.
	for lag := -1.0; lag != 0; time.Sleep(20 * time.Millisecond) {
		var err error
		if lag, err = metric(w.ctx, n1, `lsnode_follower_lag_transactions{database="app",follower="n3"}`); err != nil {
			lag = -1
		}
		testenv.Must(w.t, w.ctx.Err())
	}
	_, err := n1.Run(w.ctx, "switchover") // without --to, the primary picks the best candidate
	testenv.Must(w.t, err)
	if got := w.primary(n1); got != n3 {
		t.Errorf("the best placed one is %s, and %s should be", got, n3)
	}
}

// TestJoinByName checks that a node can join through a peer that is given as a DNS name
// ("dns:localhost:PORT").
func TestJoinByName(t *testing.T) {
	testenv.Mission(t)
	t.Parallel()
	w := newWorld(t, time.Minute, testcluster.Options{Size: 2})
	_, port, err := net.SplitHostPort(w.Nodes[0].Listen)
	testenv.Must(w.t, err)
	w.Nodes[1].Peers = []string{"dns:localhost:" + port}
	testenv.Must(w.t, w.Start(w.ctx))
}
