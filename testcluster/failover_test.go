package testcluster_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// takeover waits for the first commit on a node other than the old primary. It returns that node and the
// failover time, measured from the since argument (an [app.Clock] time) to that commit.
func (w *world) takeover(banks map[*testcluster.Node]*app.Child, old *testcluster.Node, since int64) (*testcluster.Node, time.Duration) {
	w.t.Helper()
	n, first, err := testcluster.Heir(w.ctx, banks, old, since)
	testenv.Must(w.t, err)
	return n, max(0, time.Duration(first-since))
}

// startReaders starts an application on every node that keeps reading the database.
func (w *world) startReaders() map[*testcluster.Node]*app.Child {
	w.t.Helper()
	readers := map[*testcluster.Node]*app.Child{}
	for _, n := range w.Nodes {
		readers[n] = w.startReader(n)
	}
	return readers
}

// startReader starts an application that keeps reading n's database. The application tolerates commits that
// disappear in a failover, but fails on a partial commit or an error.
func (w *world) startReader(n *testcluster.Node) *app.Child {
	w.t.Helper()
	return w.app(n, "reader", "--forward=false")
}

// ready waits until all running nodes follow one primary and the writing application on that primary is
// committing. It returns the primary. banks holds each node's writing application.
//
// If the test has started probers (applications that keep trying to write), ready also waits until the
// primary's prober succeeds. It then records the primary in w.primaries.
func (w *world) ready(banks map[*testcluster.Node]*app.Child) *testcluster.Node {
	w.t.Helper()
	for {
		testenv.Must(w.t, w.WaitSettled(w.ctx))
		n := w.primary()
		if !w.keepsWriting(banks[n], 50) {
			continue
		}
		if p := w.probing[n]; p != nil {
			if !w.keepsWriting(p, 3) {
				continue
			}
			if len(w.primaries) == 0 || w.primaries[len(w.primaries)-1] != n {
				w.primaries = append(w.primaries, n)
			}
		}
		return n
	}
}

// keepsWriting waits until the application c has made n more commits or has had a write refused. It reports
// whether c made the commits. A refusal is always possible, because the primary can change at any time on a
// busy machine.
func (w *world) keepsWriting(c *app.Child, n int64) bool {
	w.t.Helper()
	from := c.Last()
	r := w.waitReport(c, fmt.Sprintf("%d more, or a refusal", n), func(r app.Report) bool {
		return r.Count >= from.Count+n || r.Refused > from.Refused
	})
	return r.Count >= from.Count+n
}

// deaths lists the ways in which TestPrimaryLost makes the primary fail.
var deaths = []string{"its host dies", "lsnode is killed", "lsnode is stopped, and resumed"}

// TestPrimaryLost repeatedly makes the primary fail under load. Another node must take over each time, and two
// nodes must never be writable at once.
//
// If the application on the old primary survives, its writes must be refused. If only lsnode was killed, its
// guard (a watchdog process) must tell the voters that the node no longer accepts writes. The old primary must
// rejoin as a follower and save its unreplicated commits in its quarantine directory.
func TestPrimaryLost(t *testing.T) {
	testenv.Mission(t)
	t.Parallel()
	w := started(t, time.Duration(pick(3, 30))*time.Minute, testcluster.Options{})
	banks, readers := w.startBanks(100), w.startReaders()
	notes, probers := w.probers()
	for i := range pick(len(deaths), 40) {
		old := w.ready(banks)
		w.waitGuard(old)
		since, refused, reported := app.Clock(), banks[old].Last().Refused, guardNotices(old)
		death := i % len(deaths)
		switch death {
		case 0:
			probers[old].Kill() // first, or a busy machine lets it write on a dead host beside the next primary
			old.Crash()
			banks[old].Kill()
			readers[old].Kill()
		case 1:
			old.Kill()
		case 2:
			testenv.Must(w.t, old.Stop())
		}
		heir, took := w.takeover(banks, old, since)
		t.Logf("%s: %s after %s: first commit after %v", deaths[death], heir.Name, old.Name, took)
		if death > 0 {
			t.Logf("its application was refused by %v", w.waitRefused(banks[old], refused, since))
		}
		if death == 1 {
			w.waitUntil("word of the guard to the voters", func() bool { return guardNotices(old) > reported })
		}
		if death == 2 {
			if err := old.Cont(); err != nil {
				t.Logf("%v: its guard has killed it", err)
			}
		}
		testenv.Must(w.t, w.ensureRunning(old))
		_, err := old.WaitFor(w.ctx, "following", testcluster.IsFollowing)
		testenv.Must(w.t, err)
		w.checkDeposed(old)
		if death == 0 {
			banks[old] = w.writer(old, "bank", "--reopen", "--rate", "100")
			readers[old] = w.startReader(old)
			probers[old] = w.app(old, "prober", "--intervals", notes[old])
		}
	}
	w.ready(banks)
	for _, n := range w.Nodes {
		w.finish(banks[n], readers[n], probers[n])
	}
	w.checkSingleWriter(notes)
	v := w.verify()
	reported, exact := w.quarantined()
	t.Logf("%+v; by the nodes' own count %d, exact: %v", v, reported, exact)
	low, high := int64(v.Quarantined), int64(v.Quarantined+v.Doubtful)
	if !exact {
		// The nodes could not count their quarantined commits exactly, so their total may be lower than the
		// test's own count. Require only that their total is nonzero if a commit was lost.
		low = min(low, 1)
	}
	if reported < low || reported > high {
		t.Errorf("the nodes report %d commits in quarantine; there are %d, and %d more that may be there", reported, v.Quarantined, v.Doubtful)
	}
}

// quarantined returns how many commits the nodes report as quarantined, that is, lost in a failover and saved
// in a separate directory. If exact is false, the number is an estimate and usually too low.
func (w *world) quarantined() (commits int64, exact bool) {
	w.t.Helper()
	exact = true
	for _, n := range w.Nodes {
		commits += w.status(n).Database(testcluster.DatabaseName).Quarantined
		entries, err := filepath.Glob(filepath.Join(n.DataDir, "quarantine", "*", "entry.json"))
		testenv.Must(w.t, err)
		for _, path := range entries {
			text, err := os.ReadFile(path)
			testenv.Must(w.t, err)
			var entry struct{ Exact bool }
			testenv.Must(w.t, json.Unmarshal(text, &entry))
			exact = exact && entry.Exact
		}
	}
	return commits, exact
}

// TestPrimaryPartitioned checks that a partitioned primary becomes read-only before another node becomes
// writable. Applications that keep trying to write on every node record when they succeed.
func TestPrimaryPartitioned(t *testing.T) {
	t.Parallel()
	w := started(t, time.Duration(pick(3, 15))*time.Minute, testcluster.Options{Namespace: true})
	banks := w.startBanks(100)
	notes, probers := w.probers()
	others := func(n int) (a, b int) { return n%3 + 1, (n+1)%3 + 1 }
	cuts := []struct {
		name string
		cut  func(host int) error
	}{
		{"all its packets are dropped", w.Network.Cut},
		{"it can only send", func(h int) error {
			a, b := others(h)
			return errors.Join(w.Network.Drop(a, h), w.Network.Drop(b, h))
		}},
		{"it can only receive", func(h int) error {
			a, b := others(h)
			return errors.Join(w.Network.Drop(h, a), w.Network.Drop(h, b))
		}},
		{"its link is down", w.Network.Unplug},
	}
	for i := range testenv.ByTier(1, 2, 16) {
		cut := cuts[i%len(cuts)]
		old := w.ready(banks)
		host := int(old.Name[1] - '0')
		since := app.Clock()
		testenv.Must(w.t, cut.cut(host))
		heir, took := w.takeover(banks, old, since)
		t.Logf("%s: %s after %s: first commit after %v", cut.name, heir.Name, old.Name, took)
		w.checkDeposed(old)
		w.waitMore(banks[heir], 20)
		testenv.Must(w.t, errors.Join(w.Network.Heal(), w.Network.Plug(host)))
	}
	w.ready(banks)
	for _, n := range w.Nodes {
		w.finish(banks[n], probers[n])
	}
	w.checkSingleWriter(notes)
	t.Logf("%+v", w.verify())
}

// TestFollowerPartitioned checks that a partitioned follower keeps serving reads and catches up once the
// partition heals.
func TestFollowerPartitioned(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several failovers or restarts")
	w := started(t, 2*time.Minute, testcluster.Options{Namespace: true, Args: calm})
	banks := w.startBanks(100)
	primary := w.ready(banks)
	host := 2
	if primary == w.Nodes[1] {
		host = 3
	}
	follower := w.Nodes[host-1]
	reader := w.app(follower, "reader")
	testenv.Must(w.t, w.Network.Cut(host))
	w.waitMore(banks[primary], 200)
	w.waitMore(reader, 50)
	if now := w.primary(); now != primary {
		t.Errorf("primary is %s, it was %s", now.Name, primary.Name)
	}
	testenv.Must(w.t, w.Network.Heal())
	testenv.Must(w.t, w.WaitSettled(w.ctx))
	w.waitMore(reader, 50)
	w.finish(reader)
	for _, bank := range banks {
		w.finish(bank)
	}
	if v := w.verify(); v.Quarantined != 0 {
		t.Errorf("%+v: nothing was lost", v)
	}
}

// TestSwitchoverUnderLoad checks that a switchover loses no commits and never leaves two nodes writable at
// once. A graceful shutdown of the primary must behave the same way.
func TestSwitchoverUnderLoad(t *testing.T) {
	testenv.Mission(t)
	t.Parallel()
	w := started(t, 3*time.Minute, testcluster.Options{Args: calm})
	banks := w.startBanks(100)
	notes, probers := w.probers()
	failed := 0
	for i := range pick(3, 30) {
		old := w.ready(banks)
		since := app.Clock()
		if _, err := old.Run(w.ctx, "switchover"); err != nil {
			// A switchover may be refused or fail on a busy machine. The cluster must then still have a primary and
			// lose nothing.
			t.Log(err)
			failed++
			continue
		}
		heir, _ := w.takeover(banks, old, since)
		refused := banks[old].Last().Refused
		was := w.waitReport(banks[old], "a refusal", func(r app.Report) bool { return r.Refused > refused })
		gap := time.Duration(banks[heir].Last().First - was.Last)
		t.Logf("switchover %d: from %s to %s, gap in writes %v", i+1, old.Name, heir.Name, gap)
	}
	old := w.ready(banks)
	since := app.Clock()
	testenv.Must(w.t, old.Terminate(30*time.Second))
	heir, took := w.takeover(banks, old, since)
	t.Logf("%s took over from %s, first commit %v after that was asked to end", heir.Name, old.Name, took)
	checkReadOnly(t, old)
	testenv.Must(w.t, w.StartNode(old))
	w.ready(banks)
	for _, n := range w.Nodes {
		w.finish(banks[n], probers[n])
	}
	w.checkSingleWriter(notes)
	if failed > pick(1, 6) {
		t.Errorf("%d switchovers failed", failed)
	}
	if v := w.verify(); v.Quarantined != 0 {
		t.Errorf("%+v: commits were not handed over", v)
	}
}
