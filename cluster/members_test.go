package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func timeoutCtx(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(virtualtest.Context(t), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

// TestSoleVoterRestarts checks that a restarted sole voter becomes primary again in a higher epoch, with
// the same node ID, cluster ID and commits.
func TestSoleVoterRestarts(t *testing.T) { virtualtest.Run(t, testSoleVoterRestarts) }

func testSoleVoterRestarts(t *testing.T) {
	w, n := startOne(t)
	id, cluster1, epoch := n.c.Self(), n.c.ID(), n.c.State().Primary.Epoch
	for range 3 {
		n.kill()
		n.start()
		w.primary()
		if n.c.Self() != id || n.c.ID() != cluster1 || n.c.State().Primary.Epoch <= epoch {
			t.Errorf("restarted as %s of %s in epoch %d", n.c.Self(), n.c.ID(), n.c.State().Primary.Epoch)
		}
		epoch = n.c.State().Primary.Epoch
	}
	w.checkAcked(n)
}

// TestBootstrapGoesOn checks that Bootstrap can re-create a cluster with its old ID and databases, as after a
// restore from the archive. The epoch must jump far ahead, past any epochs that the old cluster used but never
// archived.
//
// The test also runs after a first Bootstrap call that failed partway.
func TestBootstrapGoesOn(t *testing.T) {
	t.Parallel()
	want := cluster.Origin{ID: identity.NewID(), Epoch: 7, Databases: []string{"app", "log"}}
	for _, cutOff := range []bool{false, true} {
		virtualtest.RunSub(t, fmt.Sprintf("cut off %v", cutOff), func(t *testing.T) {
			n := newTestCluster(t).add("n1", nil)
			n.origin = want
			if cutOff {
				n.origin.Databases = []string{"app", "not a name"}
				if err := n.tryStart(); err == nil {
					t.Fatal("a database's name that can't be was taken")
				}
				n.origin = want
			}
			n.start()
			testenv.Eventually(t, "primary", func() bool { return n.c.Role() == cluster.RolePrimary })
			s := n.c.State()
			if n.c.ID() != want.ID || s.ClusterID != want.ID || !slices.Equal(s.Databases, want.Databases) || s.Primary.Epoch < 1_000_000 {
				t.Errorf("cluster %s, %s with %v, primary in epoch %d; want %+v", n.c.ID(), s.ClusterID, s.Databases, s.Primary.Epoch, want)
			}
		})
	}
}

// A cluster avoids having two voters, because the failure of either would stop it.
// TestSecondVoterComesWithThird checks that the number of voters goes from one to three when a third eligible
// member joins, and back to one when that member is removed.
func TestSecondVoterComesWithThird(t *testing.T) { virtualtest.Run(t, testSecondVoterComesWithThird) }

func testSecondVoterComesWithThird(t *testing.T) {
	w, n1 := startOne(t)
	n2 := w.add("n2", nil)
	n2.start(n1.c.Address())
	testenv.Eventually(t, "n2 has caught up", func() bool { return n1.data.CaughtUp(n2.c.Self()) })
	w.primary()
	if got := len(n1.c.Voters()); got != 1 {
		t.Errorf("%d voters with two members", got)
	}
	replica := w.add("replica", func(c *cluster.Config) { c.Nonvoter = true })
	replica.start(n2.c.Address()) // join through a follower
	testenv.Eventually(t, "the replica has caught up", func() bool { return n1.data.CaughtUp(replica.c.Self()) })
	w.primary()
	if got := len(n1.c.Voters()); got != 1 {
		t.Errorf("%d voters with two members and a replica", got)
	}
	n3 := w.add("n3", nil)
	n3.start(replica.c.Address())
	w.awaitVoters(3)
	if n1.c.IsVoter(replica.c.Self()) {
		t.Error("the replica has become a voter")
	}
	if err := w.primary().c.Remove(timeoutCtx(t), "n3"); err != nil {
		t.Fatal(err)
	}
	n3.awaitRemoved()
	testenv.Eventually(t, "one voter is left", func() bool { return len(n1.c.Voters()) == 1 })
	w.checkAcked(w.primary())
}

// TestReplicaPromisesNothing checks that the primary sends no lease renewals to a member that is configured not
// to vote. When restarted without that setting, the member must become a voter.
func TestReplicaPromisesNothing(t *testing.T) { virtualtest.Run(t, testReplicaPromisesNothing) }

func testReplicaPromisesNothing(t *testing.T) {
	w, n1 := startOne(t)
	count := func(n *node) *atomic.Int64 {
		asked := new(atomic.Int64)
		n.start(n1.c.Address())
		n.c.Server.Handle("cluster.renew", func(context.Context, string, []byte) (any, error) {
			asked.Add(1)
			return map[string]time.Duration{"lease": time.Minute}, nil
		})
		return asked
	}
	replica := w.add("replica", func(c *cluster.Config) { c.Nonvoter = true })
	none, some := count(replica), count(w.add("n2", nil))
	testenv.Eventually(t, "another member is asked again and again", func() bool { return some.Load() > 5 })
	if n := none.Load(); n > 0 {
		t.Errorf("the replica was asked for %d promises", n)
	}
	replica.kill()
	replica.configure = nil
	replica.start()
	w.awaitVoters(3)
}

func TestRemovedNodeFindsOut(t *testing.T) { virtualtest.Run(t, testRemovedNodeFindsOut) }

func testRemovedNodeFindsOut(t *testing.T) {
	w, primary := startOne(t)
	gone := w.add("n2", nil)
	gone.start(primary.c.Address())
	testenv.Eventually(t, "it follows", func() bool { return gone.c.Role() == cluster.RoleFollower })
	gone.kill()
	if err := primary.c.Remove(timeoutCtx(t), gone.name); err != nil {
		t.Fatal(err)
	}
	gone.start()
	gone.awaitRemoved()
}

// TestRemovedNodeIsNotTold checks that a removed node learns of its removal even if it misses the primary's
// notification. The node finds out after it has had no Raft leader for a while.
func TestRemovedNodeIsNotTold(t *testing.T) { virtualtest.Run(t, testRemovedNodeIsNotTold) }

func testRemovedNodeIsNotTold(t *testing.T) {
	w, primary := startOne(t)
	gone := w.add("n2", nil)
	gone.start(primary.c.Address())
	gone.c.Server.Handle("cluster.removed", nil)
	if err := primary.c.Remove(timeoutCtx(t), gone.name); err != nil {
		t.Fatal(err)
	}
	gone.awaitRemoved()
}

// TestRemovalThatWasCutOff checks that the next primary completes an interrupted removal of a member, and that
// the member learns of it. The test removes the member from the Raft configuration but leaves it in the
// cluster's replicated member list.
func TestRemovalThatWasCutOff(t *testing.T) { virtualtest.Run(t, testRemovalThatWasCutOff) }

func testRemovalThatWasCutOff(t *testing.T) {
	w := startThree(t)
	old := w.primary()
	half := w.add("half", func(c *cluster.Config) { c.Nonvoter = true })
	half.start(old.c.Address())
	testenv.Eventually(t, "it follows", func() bool { return half.c.Role() == cluster.RoleFollower })
	if err := old.c.ForgetInRaft(timeoutCtx(t), half.id); err != nil {
		t.Fatal(err)
	}
	if _, ok := old.c.State().Named("half"); !ok {
		t.Fatal("it is removed altogether")
	}
	if err := old.c.Switchover(timeoutCtx(t), ""); err != nil {
		t.Fatal(err)
	}
	half.awaitRemoved()
	testenv.Eventually(t, "its name is free", func() bool { _, ok := w.nodes[0].c.State().Named("half"); return !ok })
}

// If the leader knows no such member, a removal succeeds only if the caller has seen the member disappear.
func TestRemovalOfMemberThatLeaderDoesNotKnow(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w, primary := startOne(t)
		caller, gone := w.add("caller", nil), w.add("gone", nil)
		caller.start(primary.c.Address())
		gone.start(primary.c.Address())
		listed := func() bool { _, ok := caller.c.State().Named(gone.name); return ok }
		testenv.Eventually(t, "the caller knows the member", listed)
		var completes atomic.Bool
		primary.c.Server.Handle("cluster.remove", member.Method(func(ctx context.Context, _ string, _ member.IDRequest) (member.Empty, error) {
			if completes.Load() {
				if err := primary.c.Remove(ctx, gone.name); err != nil {
					return member.Empty{}, err
				}
				testenv.Eventually(t, "the caller has applied the removal", func() bool { return !listed() })
			}
			return member.Empty{}, member.ErrUnknownNode
		}))
		if err := caller.c.Remove(timeoutCtx(t), gone.name); !errors.Is(err, cluster.ErrUnknownNode) {
			t.Fatalf("the member remains, but Remove returned %v", err)
		}
		completes.Store(true)
		if err := caller.c.Remove(timeoutCtx(t), gone.name); err != nil {
			t.Fatalf("the member is removed, but Remove returned %v", err)
		}
		gone.awaitRemoved()
	})
}

func TestLeave(t *testing.T) { virtualtest.Run(t, testLeave) }

func testLeave(t *testing.T) {
	w := startThree(t)
	old := w.primary()
	if err := old.c.Leave(timeoutCtx(t)); err != nil {
		t.Fatal(err)
	}
	old.awaitRemoved()
	next := w.primary()
	w.checkAcked(next)
	testenv.Eventually(t, "it is forgotten", func() bool { _, ok := next.c.State().Named(old.name); return !ok })
	testenv.Eventually(t, "one voter is left", func() bool { return len(next.c.Voters()) == 1 })
	if err := next.c.Leave(timeoutCtx(t)); err != nil {
		t.Fatal(err)
	}
	next.awaitRemoved()
	if err := w.primary().c.Leave(timeoutCtx(t)); !errors.Is(err, cluster.ErrSoleVoter) {
		t.Errorf("the only member leaves: %v", err)
	}
}

// The sole voter can leave once another member has caught up. This is how a single node moves to another
// host.
func TestOnlyVoterLeaves(t *testing.T) { virtualtest.Run(t, testOnlyVoterLeaves) }

func testOnlyVoterLeaves(t *testing.T) {
	w, old := startOne(t)
	next := w.add("n2", nil)
	next.start(old.c.Address())
	if err := old.c.Leave(timeoutCtx(t)); err != nil {
		t.Fatal(err)
	}
	old.awaitRemoved()
	w.checkAcked(w.primary())
	testenv.Eventually(t, "it is alone", func() bool { return next.c.SoleVoter() && len(next.c.State().Nodes) == 1 })
}

// TestLeaveWhileBecomingAVoter removes a member just before it would become a voter. The primary must not
// make it a voter anyway, because a voter that never responds would enlarge the quorum.
func TestLeaveWhileBecomingAVoter(t *testing.T) { virtualtest.Run(t, testLeaveWhileBecomingAVoter) }

func testLeaveWhileBecomingAVoter(t *testing.T) {
	w := startThree(t)
	p := w.primary()
	gone := make(chan error, 1)
	var once sync.Once
	p.data.mu.Lock()
	p.data.onCaughtUp = func(id string) {
		if !p.c.IsVoter(id) {
			once.Do(func() { gone <- p.c.Remove(timeoutCtx(t), id) })
		}
	}
	p.data.mu.Unlock()
	w.add("n4", nil).start(p.c.Address())
	if err := <-gone; err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "it was tried", func() bool {
		return p.log.Contains("a voter: unknown node") || p.log.Contains("node is a voter now", "voters=4")
	})
	if voters := p.c.Voters(); len(voters) != 3 {
		t.Fatalf("%d voters after a member that was none has left", len(voters))
	}
	w.checkAcked(w.primary())
}

// TestLostDataDir checks that a node with an emptied data directory joins as a new node and may reuse its
// name, while the name of a live node is rejected.
func TestLostDataDir(t *testing.T) { virtualtest.Run(t, testLostDataDir) }

func testLostDataDir(t *testing.T) {
	w := startThree(t)
	primary := w.primary()
	lost := w.others(primary)[0]
	old := lost.c.Self()
	thief := w.add(lost.name, nil)
	if err := thief.tryStart(primary.c.Address()); !errors.Is(err, cluster.ErrNameTaken) {
		t.Errorf("take the name of a live node: %v", err)
	} else if !strings.Contains(err.Error(), "--name") {
		t.Errorf("the error for a taken name does not advise --name: %v", err)
	}
	lost.kill()
	if err := os.RemoveAll(lost.dir); err != nil {
		t.Fatal(err)
	}
	lost.disk = newDisk()
	lost.start(primary.c.Address())
	if lost.c.Self() == old {
		t.Error("it has its old ID")
	}
	w.awaitVoters(3)
	if _, ok := primary.c.State().Nodes[old]; ok {
		t.Error("the old ID is still a member")
	}
	w.checkAcked(w.primary())
}

func TestJoinNeedsToken(t *testing.T) { virtualtest.Run(t, testJoinNeedsToken) }

func testJoinNeedsToken(t *testing.T) {
	w := newTestCluster(t)
	n1 := w.add("n1", nil)
	n1.start()
	for want, token := range map[error]secure.Token{cluster.ErrNoToken: {}, cluster.ErrTokenRefused: secure.NewToken()} {
		c, err := cluster.Open(timeoutCtx(t), cluster.Config{DataDir: virtualtest.TempDir(t), Name: "stranger", Listen: "127.0.0.1:0", Token: token})
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Join(timeoutCtx(t), []string{n1.c.Address()}); !errors.Is(err, want) {
			t.Errorf("join: %v, want %v", err, want)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}
	if n := len(n1.c.State().Nodes); n != 1 {
		t.Errorf("%d members", n)
	}
}

// A node started from a copy of a member's data directory, as in a cloned virtual machine, is rejected while
// the member runs. Once the member has stopped, the copy can take its place.
func TestCopiedDataDir(t *testing.T) { virtualtest.Run(t, testCopiedDataDir) }

func testCopiedDataDir(t *testing.T) {
	w := startThree(t)
	p := w.primary()
	var original *node
	for _, n := range w.nodes {
		if n != p {
			original = n
		}
	}
	original.kill()
	clone := w.add(original.name, nil)
	if out, err := exec.Command("cp", "-a", original.dir, clone.dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	original.start()
	testenv.Eventually(t, "it is back", func() bool { return p.c.State().Nodes[original.id].Address == original.c.Address() })
	clone.start()
	select {
	case err := <-clone.done:
		if !errors.Is(err, cluster.ErrTwin) || !strings.Contains(err.Error(), original.c.Address()) {
			t.Errorf("the copy ends with %v", err)
		}
		clone.done <- nil // refill the channel, because node.stop also receives from it
	case <-time.After(testTimeout):
		t.Fatal("the copy goes on")
	}
	clone.kill()
	if at := p.c.State().Nodes[original.id].Address; at != original.c.Address() {
		t.Errorf("the member is at %s now, and was at %s", at, original.c.Address())
	}
	original.kill()
	clone.start()
	testenv.Eventually(t, "the copy is the member", func() bool { return p.c.State().Nodes[clone.id].Address == clone.c.Address() })
	w.checkAcked(w.primary())
}

// A node started from a copy of a running member's data directory exits with ErrTwin, even if the Raft leader
// has just died. The test kills the node that bootstrapped the cluster, which is normally the leader.
func TestCopyIsRefusedWithoutLeader(t *testing.T) { virtualtest.Run(t, testCopyIsRefusedWithoutLeader) }

func testCopyIsRefusedWithoutLeader(t *testing.T) {
	w := startThree(t)
	original := w.nodes[2]
	original.kill()
	clone := w.add(original.name, nil)
	if out, err := exec.Command("cp", "-a", original.dir, clone.dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	original.start()
	testenv.Eventually(t, "it is back", func() bool {
		p := w.primary()
		return p.c.State().Nodes[original.id].Address == original.c.Address()
	})
	w.nodes[0].kill()
	clone.start()
	select {
	case err := <-clone.done:
		if !errors.Is(err, cluster.ErrTwin) {
			t.Errorf("the copy ends with %v", err)
		}
		clone.done <- nil // refill the channel, because node.stop also receives from it
	case <-time.After(testTimeout):
		t.Error("the copy goes on")
	}
	clone.kill()
}

// A failed join with the wrong token does not prevent a later join with the right one.
func TestJoinAfterAWrongToken(t *testing.T) { virtualtest.Run(t, testJoinAfterAWrongToken) }

func testJoinAfterAWrongToken(t *testing.T) {
	w := newTestCluster(t)
	n1 := w.add("n1", nil)
	n1.start()
	dir := virtualtest.TempDir(t)
	for _, token := range []secure.Token{secure.NewToken(), n1.c.Token()} {
		c, err := cluster.Open(timeoutCtx(t), cluster.Config{DataDir: dir, Name: "late", Listen: "127.0.0.1:0", Token: token})
		if err != nil {
			t.Fatal(err)
		}
		wrong := !token.Equal(n1.c.Token())
		if err := c.Join(timeoutCtx(t), []string{n1.c.Address()}); errors.Is(err, cluster.ErrTokenRefused) != wrong || err != nil && !wrong {
			t.Errorf("join with the wrong token %v: %v", wrong, err)
		}
		if _, err := os.Stat(filepath.Join(dir, secure.TokenFile)); errors.Is(err, fs.ErrNotExist) != wrong {
			t.Errorf("the token's file after the wrong one %v: %v", wrong, err)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}
}

// TestUnfinishedBootstrap simulates a crash during bootstrap, before the node has stored its cluster ID. After
// a restart, the node must refuse to join another cluster, and must finish the bootstrap with the original ID.
func TestUnfinishedBootstrap(t *testing.T) { virtualtest.Run(t, testUnfinishedBootstrap) }

func testUnfinishedBootstrap(t *testing.T) {
	w := newTestCluster(t)
	n1 := w.add("n1", nil)
	n1.start()
	id := n1.c.ID()
	n1.kill()
	path := filepath.Join(n1.dir, "identity.json")
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	data = bytes.Replace(data, []byte(`"cluster": "`+id+`"`), []byte(`"cluster": ""`), 1)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	elsewhere := newTestCluster(t)
	elsewhere.token = w.token
	n2 := elsewhere.add("n2", nil)
	n2.start()
	if err := n1.tryStart(n2.c.Address()); !errors.Is(err, cluster.ErrNotFresh) {
		t.Errorf("it joins another cluster: %v", err)
	}
	n1.start()
	if n1.c.ID() != id {
		t.Errorf("the cluster is %s, was %s", n1.c.ID(), id)
	}
	testenv.Eventually(t, "it is primary", func() bool { return n1.c.Role() == cluster.RolePrimary })
}

func TestDataDirIsLocked(t *testing.T) { virtualtest.Run(t, testDataDirIsLocked) }

func testDataDirIsLocked(t *testing.T) {
	w := newTestCluster(t)
	n1 := w.add("n1", nil)
	n1.start()
	_, err := cluster.Open(timeoutCtx(t), cluster.Config{DataDir: n1.dir, Name: "n1", Listen: "127.0.0.1:0"})
	if !errors.Is(err, identity.ErrLocked) {
		t.Errorf("a second one opens the data dir: %v", err)
	}
}

// During continuous syncs, a host has fallen behind again between its selection as a voter and the final check.
func TestHostThatKeepsFallingBehindBecomesVoter(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w, first := startOne(t)
		data := first.data
		data.mu.Lock()
		data.late = map[string]int{}
		data.onCaughtUp = func(id string) {
			data.mu.Lock()
			defer data.mu.Unlock()
			data.late[id] = 1
			// The host catches up even if no check follows. Otherwise two hosts could alternate forever.
			time.AfterFunc(10*time.Millisecond, func() {
				data.mu.Lock()
				defer data.mu.Unlock()
				data.late[id] = 0
			})
		}
		data.mu.Unlock()
		for _, name := range []string{"n2", "n3"} {
			w.add(name, nil).start(first.c.Address())
		}
		w.awaitVoters(3)
	})
}
