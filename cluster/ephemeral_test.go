package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// startExpiring starts a single-node cluster whose ephemeral replicas expire after the given silence.
func startExpiring(t *testing.T, expiry time.Duration) (*testCluster, *node) {
	w := newTestCluster(t)
	n := w.add("n1", func(c *cluster.Config) { cluster.SetExpiry(c, expiry) })
	bootstrapApp(w, n)
	return w, n
}

// ephemeralOf configures an ephemeral replica that has the given node in its --peers.
func ephemeralOf(peer *node) func(*cluster.Config) {
	return func(c *cluster.Config) { c.Ephemeral, c.Peers = true, []string{peer.c.Address()} }
}

// awaitEnd waits until Run returns, closes the node, and returns Run's error.
func (n *node) awaitEnd() error {
	n.w.t.Helper()
	testenv.Eventually(n.w.t, n.name+" stops", func() bool { return len(n.done) > 0 })
	err := <-n.done
	n.done <- nil // refill the channel, because node.stop also receives from it
	n.stop()
	return err
}

func (n *node) awaitFollower() {
	n.w.t.Helper()
	testenv.Eventually(n.w.t, n.name+" follows", func() bool { return n.c.Role() == cluster.RoleFollower })
}

func TestEphemeralLeavesAndReturnsUntilRemoved(t *testing.T) {
	virtualtest.Run(t, testEphemeralLeavesAndReturnsUntilRemoved)
}

func testEphemeralLeavesAndReturnsUntilRemoved(t *testing.T) {
	w, n1 := startExpiring(t, time.Hour)
	e := w.add("e", ephemeralOf(n1))
	e.start(n1.c.Address())
	id := e.id
	for range 2 {
		e.awaitFollower()
		if err := e.c.Depart(timeoutCtx(t)); err != nil || n1.isMember("e") || len(n1.c.Raft.Configuration()) != 1 {
			t.Fatalf("depart: %v; members are %v", err, n1.c.State().Members())
		}
		e.awaitEnd()
		e.start(n1.c.Address())
		if n := n1.c.State().Nodes[id]; !n.Ephemeral || !n.Nonvoter {
			t.Fatalf("after its return, it is recorded as %+v", n)
		}
	}
	e.kill()
	if err := n1.c.Remove(timeoutCtx(t), "e"); err != nil {
		t.Fatal(err)
	}
	e.start()
	if err := e.awaitEnd(); !errors.Is(err, cluster.ErrRemoved) || errors.Is(err, cluster.ErrDropped) {
		t.Errorf("after lsnode remove, it ended with %v", err)
	}
	// A removal can also overtake the replica's own departure, after which the replica asks to join.
	if err := os.WriteFile(filepath.Join(e.dir, "rejoin.json"), []byte(`{"version":1}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := e.tryStart(n1.c.Address()); !errors.Is(err, cluster.ErrRemoved) || n1.isMember("e") {
		t.Errorf("join after lsnode remove: %v", err)
	}
}

func TestOnlyEphemeralExpiresAndThenRejoins(t *testing.T) {
	virtualtest.Run(t, testOnlyEphemeralExpiresAndThenRejoins)
}

func testOnlyEphemeralExpiresAndThenRejoins(t *testing.T) {
	w, n1 := startExpiring(t, 500*time.Millisecond)
	e, r := w.add("e", ephemeralOf(n1)), w.add("r", nonvoter)
	r.start(n1.c.Address())
	r.kill()
	e.start(n1.c.Address())
	e.kill()
	testenv.Eventually(t, "it expires", func() bool { return !n1.isMember("e") })
	e.start()
	if err := e.awaitEnd(); !errors.Is(err, cluster.ErrDropped) {
		t.Fatalf("after it expired, it ended with %v", err)
	}
	e.start(n1.c.Address())
	e.awaitFollower()
	if !n1.isMember("r") {
		t.Error("an ordinary read replica has expired")
	}
}

func TestEphemeralDisplacesNoHostAndChangesNoCluster(t *testing.T) {
	virtualtest.Run(t, testEphemeralDisplacesNoHostAndChangesNoCluster)
}

func testEphemeralDisplacesNoHostAndChangesNoCluster(t *testing.T) {
	w, n1 := startExpiring(t, time.Hour)
	host := w.add("host", nil)
	host.start(n1.c.Address())
	host.kill()
	if err := w.add("host", ephemeralOf(n1)).tryStart(n1.c.Address()); !errors.Is(err, cluster.ErrNameTaken) {
		t.Errorf("join with the name of a host that is down: %v", err)
	}

	e, other := w.add("e", ephemeralOf(n1)), w.add("other", nil)
	e.start(n1.c.Address())
	if err := e.c.Depart(timeoutCtx(t)); err != nil {
		t.Fatal(err)
	}
	e.awaitEnd()
	other.referee = newReferee(t)
	other.start()
	if err := e.tryStart(other.c.Address()); !errors.Is(err, cluster.ErrRemoved) || other.isMember("e") {
		t.Errorf("return to another cluster with the same token: %v", err)
	}
}

func TestRotationSkipsDeadEphemeral(t *testing.T) { virtualtest.Run(t, testRotationSkipsDeadEphemeral) }

func testRotationSkipsDeadEphemeral(t *testing.T) {
	w, n1 := startExpiring(t, time.Hour)
	live, dead := w.add("live", ephemeralOf(n1)), w.add("dead", ephemeralOf(n1))
	live.start(n1.c.Address())
	dead.start(n1.c.Address())
	dead.kill()
	live.awaitFollower()
	w.token = secure.NewToken()
	rotated := make(chan error, 1)
	go func() {
		_, err := n1.c.Keys.RotateToken(timeoutCtx(t), w.token, false)
		rotated <- err
	}()
	testenv.Eventually(t, "the rotation ends", func() bool {
		if r := n1.c.State().Rotation(); r != nil && r.WaitsForArchive() {
			n1.c.Keys.ConfirmArchive(timeoutCtx(t), r)
		}
		return len(rotated) > 0
	})
	if !n1.c.Token().Equal(w.token) || n1.c.State().Rotation() != nil {
		t.Fatalf("the rotation is %s", n1.c.Keys.RotationWait())
	}
	testenv.Eventually(t, "the live replica has the new token", func() bool { return live.c.Token().Equal(w.token) })
	dead.start() // with the new token in its configuration, and the old one in its data directory
	dead.awaitFollower()
}

// After many starts and kills, the cluster state, the Raft configuration and the primary's caches are as before.
func TestEphemeralChurnLeavesNoTrace(t *testing.T) {
	virtualtest.Run(t, testEphemeralChurnLeavesNoTrace)
}

func testEphemeralChurnLeavesNoTrace(t *testing.T) {
	starts := 6
	if os.Getenv("LSNODE_LONG") != "" {
		starts = 300
	}
	w, n1 := startExpiring(t, 500*time.Millisecond)
	before, err := n1.c.State().Encode()
	if err != nil {
		t.Fatal(err)
	}
	var ids []string
	for i := range starts {
		e := w.add(fmt.Sprint("e", i), ephemeralOf(n1))
		e.start(n1.c.Address())
		if ids = append(ids, e.id); i%3 == 0 {
			testenv.Eventually(t, "Raft reaches it", func() bool { return e.c.Leader() != "" || e.c.Removal() != nil })
		}
		e.kill()
	}
	testenv.Eventually(t, "all have expired", func() bool { return len(n1.c.Raft.Configuration()) == 1 && len(n1.c.State().Nodes) == 1 })
	if after, err := n1.c.State().Encode(); err != nil || string(after) != string(before) {
		t.Errorf("the state was\n%s\nand is now\n%s (%v)", before, after, err)
	}
	if os.Getenv("LSNODE_LONG") == "" {
		return // gossip needs several seconds to declare the nodes dead
	}
	// In virtual time, all nodes die at once. Gossip probes them one by one, which outlasts the timeout below.
	time.Sleep(time.Duration(starts) * 2 * time.Second)
	testenv.Eventually(t, "the primary has forgotten them", func() bool {
		places, _ := os.ReadFile(filepath.Join(n1.dir, "places.json"))
		for _, id := range ids {
			if _, known := n1.c.Gossip(id); known {
				return false
			}
		}
		return len(places) < 200
	})
}

// An image may be taken after the replica has left, or while it is a member.
func TestCloneOfEphemeralTakesNewIdentity(t *testing.T) {
	virtualtest.Run(t, testCloneOfEphemeralTakesNewIdentity)
}

func testCloneOfEphemeralTakesNewIdentity(t *testing.T) {
	for _, departed := range []bool{true, false} {
		w, n1 := startExpiring(t, time.Hour)
		e, clone := w.add("e", ephemeralOf(n1)), w.add("clone", ephemeralOf(n1))
		e.start(n1.c.Address())
		e.awaitFollower()
		if !departed {
			e.kill()
		} else if err := e.c.Depart(timeoutCtx(t)); err != nil {
			t.Fatal(err)
		} else {
			e.awaitEnd()
		}
		if out, err := exec.Command("cp", "-a", e.dir+"/.", clone.dir).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		e.start(n1.c.Address())
		e.awaitFollower()
		err := clone.tryStart(n1.c.Address())
		if err == nil {
			err = clone.awaitEnd()
		}
		if !errors.Is(err, cluster.ErrDropped) {
			t.Fatalf("departed %t: the clone ended with %v", departed, err)
		}
		clone.start(n1.c.Address())
		clone.awaitFollower()
		if clone.id == e.id || !n1.isMember("e") || !n1.isMember("clone") || e.c.Removal() != nil {
			t.Errorf("departed %t: the members are %v", departed, n1.c.State().Members())
		}
	}
}
