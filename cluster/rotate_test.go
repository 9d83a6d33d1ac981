package cluster_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// autoConfirmArchive stands in for the archiver during token rotations. Some phases of a rotation cannot finish
// until the archiver confirms that it has updated the archive. autoConfirmArchive confirms those phases until
// the test ends.
func (w *testCluster) autoConfirmArchive() {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	w.t.Cleanup(func() { // runs before the cleanup that stops the nodes
		cancel()
		wg.Wait()
	})
	nodes := map[string]*cluster.Cluster{}
	for _, n := range w.nodes {
		nodes[n.name] = n.c
	}
	for _, c := range nodes {
		wg.Go(func() {
			for ctx.Err() == nil {
				changed := c.Changed()
				if r := c.State().Rotation(); r != nil && r.WaitsForArchive() {
					step, done := context.WithTimeout(ctx, time.Second)
					_ = c.Keys.ConfirmArchive(step, r) // ignore the error: the call fails on a killed node
					done()
				}
				select {
				case <-changed:
				case <-time.After(100 * time.Millisecond):
				case <-ctx.Done():
				}
			}
		})
	}
}

// pinAddress keeps a node's address across restarts.
func (n *node) pinAddress() {
	address, change := n.c.Address(), n.configure
	n.configure = func(c *cluster.Config) {
		if change != nil {
			change(c)
		}
		c.Listen = address
	}
}

// stranger returns a network transport that authenticates with the given token but belongs to no cluster
// member.
func stranger(t *testing.T, token secure.Token) *mux.Mux {
	t.Helper()
	ring, err := secure.NewKeyring("stranger", token)
	if err != nil {
		t.Fatal(err)
	}
	m, err := mux.Listen(virtualtest.Context(t), mux.Config{Listen: "127.0.0.1:0", Keyring: ring})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	return m
}

// tryDial tries to connect to a node with the given token.
func tryDial(t *testing.T, token secure.Token, address string) error {
	t.Helper()
	conn, err := stranger(t, token).Dial(virtualtest.Context(t), address, "lsnode-rpc/1")
	if err != nil {
		return err
	}
	return conn.Close()
}

// openIdleConn opens a connection to a node with the given token and leaves it idle. The returned function
// reports whether the connection has been closed.
func openIdleConn(t *testing.T, token secure.Token, address string) (ended func() bool) {
	t.Helper()
	conn, err := stranger(t, token).Dial(virtualtest.Context(t), address, "lsnode-rpc/1")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() { // exits when the connection closes, at the latest during cleanup
		_, _ = conn.Read(make([]byte, 1))
		close(done)
	}()
	return func() bool {
		select {
		case <-done:
			return true
		default:
			return false
		}
	}
}

// checkToken checks that every running node uses the new token, has stored it in its data directory, and
// rejects the former token.
func (w *testCluster) checkToken(token secure.Token, former secure.Token) {
	w.t.Helper()
	for _, n := range w.nodes {
		if n.c == nil {
			continue
		}
		testenv.Eventually(w.t, n.name+" has done the last step", func() bool { return len(n.c.Tokens()) == 1 && n.c.State().Rotation() == nil })
		kept, err := secure.LoadToken(filepath.Join(n.dir, secure.TokenFile))
		if err != nil || !n.c.Token().Equal(token) || !kept.Equal(token) {
			w.t.Errorf("%s goes by %v and keeps %v, %v; want %v", n.name, n.c.Token(), kept, err, token)
		}
		if err := tryDial(w.t, token, n.c.Address()); err != nil {
			w.t.Errorf("%s refuses the present token: %v", n.name, err)
		}
		if err := tryDial(w.t, former, n.c.Address()); !errors.Is(err, secure.ErrKeyID) {
			w.t.Errorf("%s does not refuse the former token: %v", n.name, err)
		}
	}
}

// Rotating the cluster token under write load does not disrupt the cluster. The test rotates it twice. The
// primary must keep its role, gossip must lose no node, and the old token must be rejected. In each data
// directory, only the token file may contain the new token.
func TestRotateToken(t *testing.T) { virtualtest.Run(t, testRotateToken) }

func testRotateToken(t *testing.T) {
	w := startThree(t)
	primary := w.primary()
	for _, n := range w.nodes {
		n.pinAddress()
		for _, o := range w.others(n) {
			testenv.Eventually(t, "gossip knows all", func() bool { return n.c.Alive(o.id) })
		}
	}
	w.autoConfirmArchive()
	epoch := primary.c.State().Epoch
	asked := w.others(primary)[0]
	before := w.token
	for _, next := range []secure.Token{{}, secure.NewToken()} {
		old := asked.c.Token()
		ended := openIdleConn(t, old, primary.c.Address())
		keyID, err := asked.c.Keys.RotateToken(timeoutCtx(t), next, false)
		if err != nil {
			t.Fatal(err)
		}
		now := asked.c.Token()
		if now.Equal(old) || now.KeyID() != keyID || !next.IsZero() && !now.Equal(next) {
			t.Errorf("changed to %v, %s, from %v; wanted %v", now, keyID, old, next)
		}
		w.checkToken(now, old)
		testenv.Eventually(t, "a connection made with the old token alone has ended", ended)
		for _, n := range w.nodes {
			for _, o := range w.others(n) {
				if !n.c.Alive(o.id) {
					t.Errorf("%s has lost %s", n.name, o.name)
				}
			}
			w.checkTokenNotStored(n, now)
		}
	}
	if got := primary.c.State().Epoch; got != epoch || w.primary() != primary {
		t.Errorf("epoch %d became %d, the primary is %s", epoch, got, w.primary().name)
	}
	now := asked.c.Token()
	late := w.add("n4", func(c *cluster.Config) { c.Token = before })
	if err := late.tryStart(primary.c.Address()); !errors.Is(err, cluster.ErrTokenRefused) || !strings.Contains(err.Error(), secure.TokenFile) {
		t.Errorf("join with the token that it was at first: %v", err)
	}
	if err := os.RemoveAll(late.dir); err != nil {
		t.Fatal(err)
	}
	late.configure = func(c *cluster.Config) { c.Token = now }
	late.start(primary.c.Address())
	testenv.Eventually(t, "gossip goes by the present token", func() bool { return primary.c.Alive(late.id) })
	// Restart a node whose configuration still has a token from before the rotation. It must use the new token
	// from its data directory instead.
	other := w.others(primary)[1]
	other.kill()
	other.start()
	testenv.Eventually(t, "it follows", func() bool { return other.c.Role() == cluster.RoleFollower })
	if !other.c.Token().Equal(now) {
		t.Errorf("%s goes by %v", other.name, other.c.Token())
	}
	w.checkAcked(w.primary())
}

// checkTokenNotStored checks that the token appears nowhere in a node's data directory, including the Raft
// log and snapshots, except in the token file.
func (w *testCluster) checkTokenNotStored(n *node, token secure.Token) {
	w.t.Helper()
	err := filepath.WalkDir(n.dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || d.Name() == secure.TokenFile {
			return nil
		}
		text, err := os.ReadFile(path)
		if err == nil && strings.Contains(string(text), token.Reveal()) {
			w.t.Errorf("the token is in %s", path)
		}
		return nil
	})
	if err != nil {
		w.t.Error(err)
	}
}

// A token rotation waits for a member that is down, which receives the new token when it returns. Until then
// the old token stays valid.
func TestRotationWaits(t *testing.T) { virtualtest.Run(t, testRotationWaits) }

func testRotationWaits(t *testing.T) {
	w := startThree(t)
	primary := w.primary()
	w.autoConfirmArchive()
	away := w.others(primary)[0]
	away.pinAddress()
	away.kill()
	ctx, cancel := context.WithCancel(virtualtest.Context(t))
	defer cancel()
	result := make(chan error, 1)
	go func() {
		_, err := primary.c.Keys.RotateToken(ctx, secure.Token{}, false)
		result <- err
	}()
	testenv.Eventually(t, "the change waits for "+away.name, func() bool {
		return primary.log.Contains("token is being rotated") && slices.Equal(primary.c.State().WaitsFor(), []string{away.id})
	})
	cancel()
	if err := <-result; !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), away.name) {
		t.Fatalf("changed without %s, or not said that it is waited for: %v", away.name, err)
	}
	if err := tryDial(t, w.token, primary.c.Address()); err != nil {
		t.Errorf("the old token is refused already: %v", err)
	}
	if _, err := primary.c.Keys.RotateToken(timeoutCtx(t), secure.NewToken(), false); !errors.Is(err, cluster.ErrRotating) {
		t.Errorf("another change at the same time: %v", err)
	}
	late := w.add("n4", nil)
	joining, end := context.WithCancel(virtualtest.Context(t))
	defer end()
	c, err := cluster.Open(joining, cluster.Config{DataDir: late.dir, Name: "n4", Listen: "127.0.0.1:0", Token: w.token, Logger: late.log.Logger()})
	if err != nil {
		t.Fatal(err)
	}
	go func() { result <- c.Join(joining, []string{primary.c.Address()}) }()
	testenv.Eventually(t, "n4 is told to wait", func() bool {
		return late.log.Contains("cannot join the cluster yet; retrying", cluster.ErrRotating.Error())
	})
	end()
	if err := <-result; err == nil || !strings.Contains(err.Error(), cluster.ErrRotating.Error()) {
		t.Errorf("joined meanwhile: %v", err)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	away.start()
	if _, err := primary.c.Keys.RotateToken(timeoutCtx(t), secure.Token{}, false); err != nil {
		t.Fatal(err)
	}
	w.checkToken(primary.c.Token(), w.token)
}

// A token rotation can be canceled while no node uses the new token yet.
func TestRotationCancelled(t *testing.T) { virtualtest.Run(t, testRotationCancelled) }

func testRotationCancelled(t *testing.T) {
	w := startThree(t)
	primary := w.primary()
	w.autoConfirmArchive()
	away := w.others(primary)[0]
	away.pinAddress()
	away.kill()
	ctx, cancel := context.WithCancel(virtualtest.Context(t))
	defer cancel()
	result := make(chan error, 1)
	go func() {
		_, err := primary.c.Keys.RotateToken(ctx, secure.Token{}, false)
		result <- err
	}()
	testenv.Eventually(t, "both accept the new one", func() bool {
		r := primary.c.State().Rotation()
		return r != nil && len(r.Confirmed) == 2
	})
	if err := primary.c.Keys.CancelRotation(timeoutCtx(t)); err != nil {
		t.Fatal(err)
	}
	if err := <-result; err == nil || !strings.Contains(err.Error(), "cancelled") {
		t.Errorf("who waited for it: %v", err)
	}
	away.start()
	w.checkToken(w.token, secure.NewToken())
	if _, err := primary.c.Keys.RotateToken(timeoutCtx(t), secure.Token{}, false); err != nil {
		t.Errorf("another one afterwards: %v", err)
	}
}

// A node that was left out of a token rotation detects that its token is rejected. It follows the primary again
// once it is given the new token.
func TestLeftBehind(t *testing.T) { virtualtest.Run(t, testLeftBehind) }

func testLeftBehind(t *testing.T) {
	w := startThree(t)
	primary := w.primary()
	w.autoConfirmArchive()
	away := w.others(primary)[0]
	away.pinAddress()
	away.kill()
	if _, err := primary.c.Keys.RotateToken(timeoutCtx(t), secure.Token{}, true); err != nil {
		t.Fatal(err)
	}
	now := primary.c.Token()
	w.checkToken(now, w.token)
	away.start()
	testenv.Eventually(t, "it knows that its token is refused", away.c.Refused)
	away.kill()
	if err := os.WriteFile(filepath.Join(away.dir, secure.TokenFile), []byte(now.Reveal()), 0o600); err != nil {
		t.Fatal(err)
	}
	w.token = now
	away.start()
	testenv.Eventually(t, "it follows", func() bool { return away.c.Role() == cluster.RoleFollower && !away.c.Refused() })
}

// confirmArchive stands in for the archiver until ctx is done. Some phases of a token rotation wait for the
// archive to be updated, and confirmArchive reports each update as done. It stalls the phase given by held
// until the release channel is closed.
func confirmArchive(ctx context.Context, c *cluster.Cluster, held state.RotationPhase, release <-chan struct{}) {
	for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
		r := c.State().Rotation()
		if r == nil || !r.WaitsForArchive() {
			continue
		}
		if r.Phase == held {
			<-release
		}
		_ = c.Keys.ConfirmArchive(ctx, r) // a failed confirmation is retried at the next poll
	}
}

// All nodes end up with the same token even if a node is killed during a token rotation. A rotation has three
// phases: accept the new token, use it, and retire the old one. The test kills the primary in the first and
// third phases, and a follower in the second.
func TestRotationSurvivesKills(t *testing.T) { virtualtest.Run(t, testRotationSurvivesKills) }

func testRotationSurvivesKills(t *testing.T) {
	w := startThreeLAN(t)
	for _, n := range w.nodes {
		n.pinAddress()
	}
	first := w.token
	for _, phase := range []state.RotationPhase{state.RotationAccept, state.RotationUse, state.RotationRetire} {
		primary := w.primary()
		old := primary.c.Token()
		asked, third, victim := w.others(primary)[0], w.others(primary)[1], primary
		if phase == state.RotationUse {
			victim = third
		}
		// Stall the token rotation in the phase under test, so that a node can be killed during that phase. To
		// stall the first phase, stop a node. The other two phases wait for confirmation that the archive is
		// updated, so the confirmArchive helper withholds that confirmation.
		if phase == state.RotationAccept {
			third.kill()
		}
		release := make(chan struct{})
		confirming, stop := context.WithCancel(virtualtest.Context(t))
		var wg sync.WaitGroup
		wg.Go(func() { confirmArchive(confirming, asked.c, phase, release) })
		result := make(chan error, 1)
		go func() {
			_, err := asked.c.Keys.RotateToken(timeoutCtx(t), secure.Token{}, false)
			result <- err
		}()
		testenv.Eventually(t, "phase "+string(phase), func() bool {
			r := asked.c.State().Rotation()
			return r != nil && r.Phase == phase
		})
		t.Logf("%s dies in phase %s", victim.name, phase)
		victim.kill()
		close(release)
		for _, n := range []*node{victim, third} {
			if n.c == nil {
				n.start()
			}
		}
		err := <-result
		stop()
		wg.Wait()
		if err != nil {
			t.Fatal(err)
		}
		w.checkToken(asked.c.Token(), old)
		w.checkAcked(w.primary())
	}
	if err := tryDial(t, first, w.nodes[0].c.Address()); err == nil {
		t.Error("the first token opens the port")
	}
}
