package testcluster_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// tokenOf reads the cluster token from n's data directory.
func (w *world) tokenOf(n *testcluster.Node) secure.Token {
	w.t.Helper()
	t, err := secure.LoadToken(filepath.Join(n.DataDir, secure.TokenFile)) // also checks the file's permissions
	testenv.Must(w.t, err)
	return t
}

// tokenFile writes t to a file with the given name and returns its path.
func (w *world) tokenFile(name string, t secure.Token) string {
	w.t.Helper()
	path := filepath.Join(w.Dir, name)
	testenv.Must(w.t, os.WriteFile(path, []byte(t.Reveal()+"\n"), 0o600))
	return path
}

// rotate runs "lsnode token rotate" on n and waits for it to finish.
func (w *world) rotate(n *testcluster.Node, args ...string) {
	w.t.Helper()
	out, err := n.Exec(w.ctx, append([]string{"token", "rotate", "--data-dir", n.DataDir, "--json"}, args...)...)
	testenv.Must(w.t, err)
	if id := w.tokenOf(n).KeyID(); !strings.Contains(out, id) {
		w.t.Errorf("%s has %s, and was told %s", n.Name, id, out)
	}
}

// acceptsToken reports whether n accepts t on its node-to-node port and on its HTTP API.
func (w *world) acceptsToken(t secure.Token, n *testcluster.Node) (port, http bool) {
	w.t.Helper()
	ring, err := secure.NewKeyring("stranger", t)
	testenv.Must(w.t, err)
	m, err := mux.Listen(w.ctx, mux.Config{Listen: "127.0.0.1:0", Keyring: ring})
	testenv.Must(w.t, err)
	defer m.Close()
	conn, err := m.Dial(w.ctx, n.Listen, "lsnode-rpc/1")
	switch {
	case err == nil:
		port = true
		testenv.Must(w.t, conn.Close())
	case !errors.Is(err, secure.ErrKeyID):
		w.t.Errorf("%s refuses %v for another reason: %v", n.Name, t, err)
	}
	return port, w.postWithToken(t, n) != 401
}

// postWithToken sends n an HTTP request with the token t and returns the status code. The request requires
// authorization but has no effect, because it asks to rebuild the replicas of a node that does not exist.
func (w *world) postWithToken(t secure.Token, n *testcluster.Node) int {
	w.t.Helper()
	r, err := http.NewRequestWithContext(w.ctx, http.MethodPost, "http://"+n.HTTP+"/v1/reseed?node=nobody", nil)
	testenv.Must(w.t, err)
	r.Header.Set("Authorization", "Bearer "+t.Reveal())
	res, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Do(r)
	testenv.Must(w.t, err)
	testenv.Must(w.t, res.Body.Close())
	return res.StatusCode
}

// checkToken waits for a token rotation to finish. Every node must then store and accept the new token (the
// first argument), and reject the former token (the second).
func (w *world) checkToken(now, former secure.Token) {
	w.t.Helper()
	for _, n := range w.Nodes {
		_, err := n.WaitFor(w.ctx, "the end of the change", func(s testcluster.Status) bool {
			return s.Token.Rotation == nil && s.Token.KeyID == now.KeyID()
		})
		testenv.Must(w.t, err)
		if got := w.tokenOf(n); !got.Equal(now) {
			w.t.Errorf("%s has %v, want %v", n.Name, got, now)
		}
		if port, http := w.acceptsToken(now, n); !port || !http {
			w.t.Errorf("%s refuses the new token: port %t, HTTP %t", n.Name, port, http)
		}
		if port, http := w.acceptsToken(former, n); port || http {
			w.t.Errorf("%s still accepts the former token: port %t, HTTP %t", n.Name, port, http)
		}
	}
}

// disruptions returns the events in n's event log that indicate a disruption: a role change, a new primary,
// a database opened or closed for writes, or a dead member.
func (w *world) disruptions(n *testcluster.Node) (all []string) {
	w.t.Helper()
	f, err := os.Open(filepath.Join(n.DataDir, "events.jsonl"))
	testenv.Must(w.t, err)
	defer f.Close()
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var e events.Event
		testenv.Must(w.t, json.Unmarshal(lines.Bytes(), &e))
		if e.Type == events.Role || e.Type == events.Primary || e.Type == events.Fence || e.Type == events.Member && e.Change == events.ChangeDead {
			all = append(all, fmt.Sprintf("%s: %s %s %s %s %s", n.Name, e.Type, e.Change, e.Role, e.Member, e.Reason))
		}
	}
	testenv.Must(w.t, lines.Err())
	return all
}

// TestRotateTokenWithoutOutage rotates the token twice under load. No application request may fail, no
// member may be reported dead, and the primary must not change. Afterwards the node-to-node port, the HTTP
// API and the archive must all reject the old token.
func TestRotateTokenWithoutOutage(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "repeats the rotation tests of package cluster under load")
	w := newWebCluster(t, 4*time.Minute, append([]string{"--proxy-sync"}, calm...)...)
	dir := filepath.Join(w.Dir, "archive")
	testenv.Must(w.t, os.Mkdir(dir, 0o755))
	a := w.archiveTo("file://"+dir, dir)
	w.open()
	primary := w.primary()
	for _, n := range w.Nodes {
		_, err := n.WaitFor(w.ctx, "gossip of all", func(s testcluster.Status) bool {
			return !slices.ContainsFunc(s.Nodes, func(p testcluster.NodeStatus) bool { return !p.Alive })
		})
		testenv.Must(w.t, err)
	}
	before := w.status(primary)
	bank := w.writer(primary, "bank", "--rate", "50")
	readers := map[*testcluster.Node]*app.Child{}
	lost := 0
	for _, n := range w.Nodes {
		readers[n] = w.app(n, "reader")
		lost += len(w.disruptions(n))
	}
	a.waitArchived(primary)
	end := w.startVisitors(4, false)
	first := w.tokenOf(primary)
	for i, asked := range []*testcluster.Node{w.Nodes[1], w.Nodes[0]} {
		old := w.tokenOf(primary)
		var args []string
		if i == 1 {
			args = []string{"--new-token-file", w.tokenFile("chosen", secure.NewToken())}
		}
		began := time.Now()
		w.rotate(asked, args...)
		t.Logf("changed within %v", time.Since(began).Round(time.Millisecond))
		w.checkToken(w.tokenOf(asked), old)
		w.waitMore(bank, 20)
	}
	if failed := w.summarize("through two changes of the token", end()); len(failed) > 0 {
		t.Errorf("not answered: %q", failed)
	}
	var all []string
	for _, n := range w.Nodes {
		all = append(all, w.disruptions(n)...)
	}
	if after := w.status(primary); after.Epoch != before.Epoch || !testcluster.IsPrimary(after) || len(all) != lost {
		t.Errorf("epoch %d became %d, %d events of what is lost or moved %d: %q", before.Epoch, after.Epoch, lost, len(all), all)
	}
	w.checkLateJoiners(a, first)
	w.finish(bank)
	w.finishAll(readers)
	w.finishWebs()
	a.onlyNewTokenRestores(primary, first)
}

// checkLateJoiners runs after a token rotation. It checks that a new node is refused with the cluster's
// original token, and can join with the current token. An existing member must start even if given the original
// token, because it has the current token in its data directory.
func (w *webCluster) checkLateJoiners(a *archived, first secure.Token) {
	w.t.Helper()
	late := w.stranger("late", w.tokenFile("first", first))
	late.Args = withoutProxy(late.Args)
	if output := a.refusedStart(late); !strings.Contains(output, "refuses this node's token") || !strings.Contains(output, "has been rotated") {
		w.t.Errorf("a node with the first token says %s", output)
	}
	late.TokenFile = w.tokenFile("present", w.tokenOf(w.Nodes[0]))
	testenv.Must(w.t, os.RemoveAll(late.DataDir))
	testenv.Must(w.t, late.Start())
	_, err := late.WaitFor(w.ctx, "following", testcluster.IsFollowing)
	testenv.Must(w.t, err)
	_, err = late.Run(w.ctx, "leave")
	testenv.Must(w.t, err)
	late.Kill()
	// An existing member that is started with the original token must use the current token from its data
	// directory instead.
	member := w.Nodes[2]
	if member == w.primary() {
		member = w.Nodes[1]
	}
	kept := member.TokenFile
	member.TokenFile = w.tokenFile("first", first)
	w.down.Store(member, true)
	testenv.Must(w.t, member.Terminate(30*time.Second))
	testenv.Must(w.t, w.StartNode(member))
	testenv.Must(w.t, w.WaitSettled(w.ctx))
	if output := member.LogTail(64 << 10); !strings.Contains(output, "TOKEN IS OUTDATED") {
		w.t.Errorf("%s does not say that its token is a former one", member.Name)
	}
	member.TokenFile = kept
}

// withoutProxy returns args without the flags that start with "--proxy" and without the loopback addresses that
// are their values.
func withoutProxy(args []string) []string {
	return slices.DeleteFunc(slices.Clone(args), func(arg string) bool {
		return strings.HasPrefix(arg, "--proxy") || strings.HasPrefix(arg, "127.0.0.1:")
	})
}

// onlyNewTokenRestores destroys all nodes and checks that bootstrapping from the archive fails with the
// original token and succeeds with the current one.
func (a *archived) onlyNewTokenRestores(primary *testcluster.Node, first secure.Token) {
	a.t.Helper()
	a.waitArchived(primary)
	want := a.digest(primary)
	present := a.tokenFile("present", a.tokenOf(primary))
	a.destroy(a.Nodes...)
	for _, n := range a.Nodes {
		n.Args = withoutProxy(n.Args)
	}
	heir := a.Nodes[1]
	heir.Peers, heir.TokenFile = nil, a.tokenFile("first", first)
	if output := a.refusedStart(heir); !strings.Contains(output, "belongs to another cluster") {
		a.t.Errorf("with the first token: %s", output)
	}
	testenv.Must(a.t, os.RemoveAll(heir.DataDir))
	a.token = present
	a.startFromArchive(heir)
	if got := a.digest(heir); got.Content != want.Content {
		a.t.Errorf("restored %+v, want %+v", got, want)
	}
}

// TestRotateTokenThroughKills kills the primary in each phase of a token rotation. All nodes must end up with
// the new token. Every commit must be in the database or saved in a node's quarantine directory.
func TestRotateTokenThroughKills(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several failovers or restarts")
	a := newArchived(t, 4*time.Minute, testcluster.Options{Args: calm})
	a.startAll()
	banks := a.startBanks(50)
	for range pick(1, 6) {
		a.rotateThroughKills(banks)
	}
	a.finishAll(banks)
	t.Logf("%+v", a.verify())
}

// rotateThroughKills rotates the cluster token once, and kills the primary in each phase of the rotation. The
// nodes first accept the new token, then use it, and finally retire the old one.
//
// Every phase waits for all nodes, and the last two also wait for the archive. The test can therefore stall a
// phase by keeping a node down or making the archive unavailable.
func (a *archived) rotateThroughKills(banks map[*testcluster.Node]*app.Child) {
	a.t.Helper()
	primary := a.ready(banks)
	a.waitArchived(primary)
	old := a.tokenOf(primary)
	away := a.another(primary)
	away.Kill()
	hidden := a.dir + ".hidden"
	testenv.Must(a.t, os.Rename(a.dir, hidden))
	// Put a file at the archive's path, so that the nodes cannot recreate the directory.
	testenv.Must(a.t, os.WriteFile(a.dir, nil, 0o600))
	asking, gone := context.WithCancel(a.ctx)
	defer gone()
	go primary.Exec(asking, "token", "rotate", "--data-dir", primary.DataDir) // the node dies before it can answer
	a.killInPhase("accept", primary, away)

	primary = a.ready(banks)
	a.killInPhase("use", primary, nil)

	primary = a.ready(banks)
	away = a.another(primary)
	away.Kill()
	testenv.Must(a.t, os.Remove(a.dir))
	testenv.Must(a.t, os.Rename(hidden, a.dir))
	a.killInPhase("retire", primary, away)

	now, err := a.ready(banks).WaitFor(a.ctx, "the end of the change", func(s testcluster.Status) bool { return s.Token.Rotation == nil })
	testenv.Must(a.t, err)
	token := a.tokenOf(a.Nodes[0])
	if token.Equal(old) || token.KeyID() != now.Token.KeyID {
		a.t.Errorf("changed from %v to %v, and the status has %s", old, token, now.Token.KeyID)
	}
	a.checkToken(token, old)
}

// another returns a random node other than the given one.
func (w *world) another(not *testcluster.Node) *testcluster.Node {
	if i := w.rng.IntN(len(w.Nodes)); w.Nodes[i] != not {
		return w.Nodes[i]
	}
	return w.another(not)
}

// killInPhase waits until a token rotation is stalled in the given phase, and then kills and restarts the
// primary.
//
// If away != nil, the rotation is waiting for that stopped node, and killInPhase restarts it too. Otherwise,
// the rotation is waiting for an unavailable archive.
func (a *archived) killInPhase(phase string, primary, away *testcluster.Node) {
	a.t.Helper()
	_, err := primary.WaitFor(a.ctx, "phase "+phase, func(s testcluster.Status) bool {
		r := s.Token.Rotation
		if r == nil || r.Phase != phase {
			return false
		}
		if away == nil {
			return r.Archive && len(r.Waiting) == 0
		}
		return !r.Archive && slices.Equal(r.Waiting, []string{away.Name})
	})
	testenv.Must(a.t, err)
	primary.Kill()
	testenv.Must(a.t, a.StartNode(primary))
	if away != nil {
		testenv.Must(a.t, a.StartNode(away))
	}
}
