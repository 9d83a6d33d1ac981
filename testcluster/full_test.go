package testcluster_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// smallBytes is the size of the disks that the disk-full tests fill up. It is enough for a node's files and the
// test's writes.
const smallBytes = 96 << 20

// noSpace is the error text of ENOSPC.
const noSpace = "no space left on device"

// waitDiskFull waits until n reports a full disk in its status, its metrics and its log.
func (w *world) waitDiskFull(n *testcluster.Node) {
	w.t.Helper()
	// The disk has space for a moment whenever the node trims its log.
	full := func(d testcluster.DiskStatus) bool { return d.FreeBytes < 8<<20 }
	_, err := n.WaitFor(w.ctx, "a full disk and its error", func(s testcluster.Status) bool {
		return strings.Contains(s.Database(testcluster.DatabaseName).Error, noSpace) && slices.ContainsFunc(s.Disks, full)
	})
	testenv.Must(w.t, err)
	for w.metric(n, "lsnode_database_error") != `lsnode_database_error{database="app"} 1` {
		if w.ctx.Err() != nil {
			w.t.Fatalf("the metrics of %s say nothing of its full disk: %s", n.Name, w.metric(n, "lsnode_database_"))
		}
		time.Sleep(10 * time.Millisecond)
	}
	if !strings.Contains(n.LogTail(64<<20), noSpace) {
		w.t.Errorf("%s has logged nothing of its full disk", n.Name)
	}
}

// metric returns the lines of n's metrics that start with name.
func (w *world) metric(n *testcluster.Node, name string) string {
	w.t.Helper()
	res, err := (&http.Client{Transport: &http.Transport{DialContext: n.Dial, DisableKeepAlives: true}}).Get("http://" + n.HTTP + "/metrics")
	testenv.Must(w.t, err)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	testenv.Must(w.t, err)
	var lines []string
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, name) {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return strings.Join(lines, "\n")
}

// smallDiskCluster is a cluster on size-limited disks that tests can fill. It has writers on the primary
// and readers on a follower.
type smallDiskCluster struct {
	*world
	primary, follower *testcluster.Node
	bank              *app.Child // Writer of small transactions, which keeps running when the disk is full.
	large             *app.Child // Writer of large blobs, which make the WAL and lsnode's log grow.
	readers           []*app.Child
}

func newSmallDiskCluster(t *testing.T) *smallDiskCluster {
	t.Helper()
	testenv.Tool(t, "sqlite3", "python3")
	// Except in long test runs, make the followers nonvoters, so that a busy machine cannot cause an unplanned
	// failover.
	w := started(t, 4*time.Minute, testcluster.Options{
		Small: smallBytes, Nonvoters: !long(), Args: append([]string{"--log-bytes", fmt.Sprint(64 << 20)}, calm...),
	})
	f := &smallDiskCluster{world: w, primary: w.primary()}
	f.follower = without(w.Nodes, f.primary)[0]
	f.bank = w.writer(f.primary, "bank", "--full", "--rate", "200")
	f.large = w.writer(f.primary, "mixed", "--full", "--rate", "20", "--blob", fmt.Sprint(2<<20))
	for _, client := range []string{"go", "python", "shell"} {
		f.readers = append(f.readers, w.app(f.follower, "reader", "--client", client, "--fresh", "7", "--rate", "100"))
	}
	w.waitMore(f.bank, 50)
	for _, r := range f.readers {
		w.waitMore(r, 3)
	}
	return f
}

// waitReads waits until every reader has made progress.
func (f *smallDiskCluster) waitReads() {
	f.t.Helper()
	for _, r := range f.readers {
		f.waitMore(r, 5)
	}
}

// keepFull fills d again and again until stop is called, because a node makes room by trimming its log.
func (f *smallDiskCluster) keepFull(d *testcluster.SmallDisk) (stop func()) {
	ctx, cancel := context.WithCancel(f.ctx)
	leave := f.rng.Int64N(64 << 10)
	var filling sync.WaitGroup
	filling.Go(func() {
		for ; ctx.Err() == nil; leave = 0 {
			if err := d.Fill(leave); err != nil {
				f.t.Error(err)
				return
			}
			time.Sleep(20 * time.Millisecond)
		}
	})
	stop = func() { cancel(); filling.Wait() }
	f.t.Cleanup(stop)
	return stop
}

// checkRecovery frees the space on d and checks that the cluster recovers automatically.
func (f *smallDiskCluster) checkRecovery(d *testcluster.SmallDisk) {
	f.t.Helper()
	testenv.Must(f.t, d.Free())
	testenv.Must(f.t, f.WaitSettled(f.ctx))
	f.waitMore(f.bank, 50)
	for _, n := range f.Nodes {
		_, err := n.WaitFor(f.ctx, "no error", func(s testcluster.Status) bool { return s.Database(testcluster.DatabaseName).Error == "" })
		testenv.Must(f.t, err)
	}
	f.waitReads()
}

// TestDiskFull checks that readers keep working while a disk is full, and that the node recovers automatically
// once there is space. It fills four disks, one at a time: the data directory's disk and the database's disk,
// on a follower and on the primary.
//
// If the primary's database disk is full, the application must get errors. In the other three cases, the node
// must report the full disk.
func TestDiskFull(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "keeps a cluster under load")
	f := newSmallDiskCluster(t)
	for range pick(1, 5) {
		f.followerLogFull()
		f.followerDatabaseFull()
		f.primaryLogFull()
		f.primaryDatabaseFull()
	}
	f.finish(append(f.readers, f.bank, f.large)...)
	t.Logf("%+v, %d and %d attempts found the disk full", f.verify(), f.bank.Last().Failed, f.large.Last().Failed)
	if out, err := f.runVerify("--deep"); err != nil {
		t.Errorf("afterwards: %v: %s", err, out)
	}
}

// followerLogFull fills the disk that holds a follower's log.
func (f *smallDiskCluster) followerLogFull() {
	f.t.Helper()
	disk := f.DataDisk(f.follower)
	stop := f.keepFull(disk)
	f.waitDiskFull(f.follower)
	f.waitMore(f.bank, 100)
	f.mustSync(f.primary, 20*time.Second, http.StatusOK)
	f.waitReads()
	stop()
	f.checkRecovery(disk)
}

// followerDatabaseFull fills the disk that holds a follower's replica, so that neither its WAL nor its
// database file can grow.
func (f *smallDiskCluster) followerDatabaseFull() {
	f.t.Helper()
	disk := f.DatabaseDisk(f.follower)
	testenv.Must(f.t, disk.Fill(f.rng.Int64N(64<<10)))
	f.waitDiskFull(f.follower)
	f.waitMore(f.bank, 100)
	// The disk with the follower's database file is full, but waiting for a quorum must still succeed. A quorum
	// needs the commits only in the nodes' transaction logs, which are on another disk.
	f.mustSync(f.primary, 20*time.Second, http.StatusOK)
	f.waitReads()
	f.checkRecovery(disk)
}

// primaryLogFull fills the disk that holds the primary's log. Commits cannot be replicated until there is space
// again, so a sync request (a wait for replication to a quorum) must fail.
func (f *smallDiskCluster) primaryLogFull() {
	f.t.Helper()
	disk := f.DataDisk(f.primary)
	stop := f.keepFull(disk)
	f.waitDiskFull(f.primary)
	f.waitMore(f.bank, 50) // The application can still commit, because its database is on another disk.
	// A sync can still succeed right after the node has trimmed its log.
	testenv.Eventually(f.t, "a sync fails for lack of space", func() bool {
		a, err := f.sync(f.primary, time.Second)
		return err == nil && a.Code != http.StatusOK && a.Bookmark == "" && strings.Contains(a.Error, noSpace)
	})
	f.waitReads()
	stop()
	f.checkRecovery(disk)
}

// primaryDatabaseFull fills the disk that holds the primary's database, so that the application gets SQLite
// errors during commits and checkpoints. The commits that succeed must still be replicated.
func (f *smallDiskCluster) primaryDatabaseFull() {
	f.t.Helper()
	failed := f.large.Last().Failed
	disk := f.DatabaseDisk(f.primary)
	testenv.Must(f.t, disk.Fill(f.rng.Int64N(64<<10)))
	f.waitReport(f.large, "a full disk", func(r app.Report) bool { return r.Failed > failed+2 })
	f.waitReads()
	f.checkRecovery(disk)
}
