package testcluster_test

import (
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/oracle"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestRecoverLostMajority checks "lsnode recover" after two of three nodes fail. The survivor must serve alone
// with all the data it had.
//
// When the former primary returns, it must rejoin automatically and quarantine the commits that the survivor
// lacks.
func TestRecoverLostMajority(t *testing.T) {
	t.Parallel()
	w := started(t, 4*time.Minute, testcluster.Options{Args: calm})
	primary := w.primary()
	var others []*testcluster.Node
	for _, n := range w.Nodes {
		if n != primary {
			others = append(others, n)
		}
	}
	survivor, gone := others[0], others[1]
	var next atomic.Int64
	synced, ends := w.startSyncClients(primary, 2, 10, &next).wait()
	for _, err := range ends {
		testenv.Must(w.t, err)
	}
	_, err := w.WaitEqual(w.ctx, testcluster.DatabaseName)
	testenv.Must(w.t, err)

	// "lsnode recover" must refuse to run while the local node is running, and also while the other nodes still
	// form a quorum.
	if _, err := survivor.Run(w.ctx, "recover", "--yes"); err == nil || !strings.Contains(err.Error(), "must be stopped first") {
		t.Errorf("recover beside a running node: %v", err)
	}
	survivor.Kill()
	if _, err := survivor.Run(w.ctx, "recover", "--yes"); err == nil || !strings.Contains(err.Error(), "start this node instead") {
		t.Errorf("recover beside a majority: %v", err)
	}

	// Make commits that the surviving node will lack. That node is down now, so the commits reach only the
	// other two nodes.
	bank := w.writer(primary, "bank", "--rate", "200")
	w.waitMore(bank, 50)
	primary.Kill()
	bank.Kill()
	gone.Kill()
	testenv.Must(w.t, os.RemoveAll(gone.DataDir))

	if out, err := survivor.Run(w.ctx, "recover"); err == nil || !strings.Contains(err.Error(), "nothing was done") {
		t.Errorf("recover without an answer: %v, %s", err, out)
	}
	out, err := survivor.Run(w.ctx, "recover", "--yes")
	testenv.Must(w.t, err)
	for _, want := range []string{survivor.Name, primary.Name, testcluster.DatabaseName, "not responding"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in what is shown:\n%s", want, out)
		}
	}
	testenv.Must(w.t, w.StartNode(survivor))
	status, err := survivor.WaitFor(w.ctx, "being primary", testcluster.IsPrimary)
	testenv.Must(w.t, err)
	if len(status.Nodes) != 1 || status.Epoch < 1_000_000 {
		t.Errorf("after the recovery: epoch %d, %+v", status.Epoch, status.Nodes)
	}
	w.checkRows(survivor, synced)
	rows := w.openDB(survivor)
	testenv.Must(w.t, add(rows, 1_000_000))
	synced = append(synced, 1_000_000)
	w.mustSync(survivor, 20*time.Second, http.StatusOK)

	testenv.Must(w.t, w.StartNode(primary))
	_, err = primary.WaitFor(w.ctx, "following", testcluster.IsFollowing)
	testenv.Must(w.t, err)
	_, err = w.WaitEqual(w.ctx, testcluster.DatabaseName)
	testenv.Must(w.t, err)
	w.checkRows(primary, synced)
	if reported := w.status(primary).Database(testcluster.DatabaseName).Quarantined; reported < 50 {
		t.Errorf("%d commits are in quarantine, want at least 50", reported)
	}
	checkReadOnly(t, primary)
	if s := w.status(survivor); len(s.Nodes) != 2 || !testcluster.IsPrimary(s) {
		t.Errorf("members are %+v", s.Nodes)
	}
	record, err := oracle.Read(w.records...)
	testenv.Must(w.t, err)
	v, err := w.Verify(w.ctx, record)
	testenv.Must(w.t, err)
	t.Logf("%+v", v)
}

// TestRecoverPrimaryWhileOthersComeBack kills all nodes, runs "lsnode recover" on the former primary, and
// restarts all three together. The primary must keep all its commits, and the other two must become its
// followers even though they form a quorum of the old cluster.
func TestRecoverPrimaryWhileOthersComeBack(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several failovers or restarts")
	w := started(t, 4*time.Minute, testcluster.Options{Args: calm})
	survivor := w.primary()
	bank := w.writer(survivor, "bank", "--rate", "200")
	w.waitMore(bank, 50)
	for _, n := range w.Nodes {
		n.Kill()
	}
	bank.Kill()
	_, err := survivor.Run(w.ctx, "recover", "--yes")
	testenv.Must(w.t, err)
	for _, n := range w.Nodes {
		testenv.Must(w.t, w.StartNode(n))
	}
	for _, n := range w.Nodes {
		want := testcluster.IsFollowing
		if n == survivor {
			want = testcluster.IsPrimary
		}
		_, err := n.WaitFor(w.ctx, "its role in the recovered cluster", func(s testcluster.Status) bool {
			return want(s) && s.Epoch > 1_000_000 && len(s.Nodes) == len(w.Nodes)
		})
		testenv.Must(w.t, err)
	}
	testenv.Must(w.t, add(w.openDB(survivor), 1))
	if v := w.verify(); v.Quarantined != 0 {
		t.Errorf("%+v: the primary had all of it", v)
	}
}

// TestRecoverBesideMajority runs "lsnode recover" on a node that is merely partitioned from a healthy majority.
// When the partition heals, the node must rejoin the majority. It must save the commits that it accepted alone
// in its quarantine directory.
func TestRecoverBesideMajority(t *testing.T) {
	if !long() {
		t.Skip("package cluster shows it in one process; LSNODE_LONG=1 runs it with networks")
	}
	t.Parallel()
	w := started(t, 2*time.Minute, testcluster.Options{Namespace: true, Args: calm})
	banks := w.startBanks(100)
	primary := w.ready(banks)
	alone := w.Nodes[1]
	if alone == primary {
		alone = w.Nodes[2]
	}
	testenv.Must(w.t, w.Network.Cut(int(alone.Name[1]-'0')))
	alone.Kill()
	_, err := alone.Run(w.ctx, "recover", "--yes")
	testenv.Must(w.t, err)
	testenv.Must(w.t, w.StartNode(alone))
	w.waitMore(banks[alone], 50)
	w.waitMore(banks[primary], 50)
	testenv.Must(w.t, w.Network.Heal())
	_, err = alone.WaitFor(w.ctx, "following the majority", func(s testcluster.Status) bool {
		return testcluster.IsFollowing(s) && len(s.Nodes) == len(w.Nodes)
	})
	testenv.Must(w.t, err)
	testenv.Must(w.t, w.WaitSettled(w.ctx))
	for _, bank := range banks {
		w.finish(bank)
	}
	if v := w.verify(); v.Quarantined < 50 {
		t.Errorf("%+v: a node has written alone", v)
	}
}

// TestRecoverBothSides runs "lsnode recover" on two nodes that are partitioned from each other, so that both
// accept writes. When the partition heals, they must merge into one cluster, and the archive must match its
// primary. The node that steps down must save its own commits in its quarantine directory.
func TestRecoverBothSides(t *testing.T) {
	if !long() {
		t.Skip("package owner shows it without nodes; LSNODE_LONG=1 runs it with networks")
	}
	t.Parallel()
	a := newArchived(t, 3*time.Minute, testcluster.Options{Namespace: true, Args: calm})
	a.startAll()
	banks := a.startBanks(100)
	a.ready(banks)
	sides := a.Nodes[:2]
	for _, n := range a.Nodes {
		testenv.Must(a.t, a.Network.Cut(int(n.Name[1]-'0')))
		n.Kill()
	}
	for _, n := range sides {
		_, err := n.Run(a.ctx, "recover", "--yes")
		testenv.Must(a.t, err)
		testenv.Must(a.t, a.StartNode(n))
	}
	for _, n := range sides {
		a.waitMore(banks[n], 300)
	}
	testenv.Must(a.t, a.Network.Heal())
	testenv.Must(a.t, a.StartNode(a.Nodes[2]))
	testenv.Must(a.t, a.WaitSettled(a.ctx))
	for _, bank := range banks {
		a.finish(bank)
	}
	if v := a.verify(); v.Quarantined < 100 {
		t.Errorf("%+v: each of two has written alone", v)
	}
	primary := a.primary()
	a.waitArchived(primary)
	r, err := a.restore(a.url + "/" + testcluster.DatabaseName)
	testenv.Must(a.t, err)
	if want := a.digest(primary); r.Checksum != want.Checksum {
		t.Errorf("the archive has %+v, %s has %+v", r, primary.Name, want)
	}
}
