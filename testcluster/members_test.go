package testcluster_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestLeaveRemoveRelease has one node leave and removes another. Their replicas must stay read-only, and
// "lsnode release" must make the removed node's replica writable. The remaining nodes must keep working.
func TestLeaveRemoveRelease(t *testing.T) {
	testenv.Mission(t)
	t.Parallel()
	w := started(t, 2*time.Minute, testcluster.Options{Size: 4, Args: calm})
	first, leaving, dead := w.Nodes[0], w.Nodes[2], w.Nodes[3]
	bank := w.writer(first, "bank", "--rate", "200")

	_, err := leaving.Run(w.ctx, "leave")
	testenv.Must(w.t, err)
	dead.Kill()
	testenv.Must(w.t, testenv.Retry(w.ctx, func() error {
		_, err := first.Run(w.ctx, "remove", dead.Name)
		return err
	}))
	s, err := first.WaitFor(w.ctx, "two nodes", func(s testcluster.Status) bool { return len(s.Nodes) == 2 })
	testenv.Must(w.t, err)
	if s.Peer(leaving.Name).Name != "" || s.Peer(dead.Name).Name != "" {
		t.Errorf("members are %+v", s.Nodes)
	}
	leaving.Kill()
	checkReadOnly(t, leaving)
	checkReadOnly(t, dead)
	db := dead.DB(testcluster.DatabaseName)
	_, err = dead.Exec(w.ctx, "release", db)
	testenv.Must(w.t, err)
	c, err := app.Open(db, app.Settings{Busy: time.Second})
	testenv.Must(w.t, err)
	defer c.Close()
	testenv.Must(w.t, c.Exec("INSERT INTO item(n) VALUES(1)"))

	w.waitMore(bank, 50)
	w.finish(bank)
	t.Logf("%+v", w.verify())
}

// TestDataDirIsLocked checks that a second process on the same data directory exits with an error and does
// not affect the first.
func TestDataDirIsLocked(t *testing.T) {
	t.Parallel()
	w := started(t, time.Minute, testcluster.Options{Size: 1})
	second := testcluster.NewNode(w.Nodes[0].NodeConfig)
	second.Listen, second.HTTP, second.LogFile = w.address(), w.address(), second.LogFile+".second"
	t.Cleanup(second.Kill)
	testenv.Must(w.t, second.Start())
	ctx, cancel := context.WithTimeout(w.ctx, 15*time.Second)
	defer cancel()
	if err := second.WaitExit(ctx); err == nil || ctx.Err() != nil {
		t.Errorf("got %v, want an exit status; it said %s", err, second.LogTail(2<<10))
	}
	w.commitAndWait(5)
	t.Logf("%+v", w.verify())
}

// TestAddressChanges checks that all members learn the new address of a node that restarts with a different
// one.
func TestAddressChanges(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several failovers or restarts")
	w := started(t, 2*time.Minute, testcluster.Options{Args: calm})
	bank := w.writer(w.Nodes[0], "bank", "--rate", "200")
	moved := w.Nodes[1]
	testenv.Must(w.t, moved.Terminate(20*time.Second))
	moved.Listen = w.address()
	testenv.Must(w.t, w.StartNode(moved))
	testenv.Must(w.t, w.WaitSettled(w.ctx))
	for _, n := range w.Nodes {
		_, err := n.WaitFor(w.ctx, "the new address", func(s testcluster.Status) bool {
			p := s.Peer(moved.Name)
			return p.Address == moved.Listen && p.Alive
		})
		testenv.Must(w.t, err)
	}
	w.waitMore(bank, 50)
	w.finish(bank)
	t.Logf("%+v", w.verify())
}

// TestWaitForBookmark checks that "lsnode wait" on a follower succeeds for a bookmark (a commit identifier)
// from the primary. The command must reject a malformed bookmark.
func TestWaitForBookmark(t *testing.T) {
	testenv.Mission(t)
	t.Parallel()
	w := started(t, time.Minute, testcluster.Options{Nonvoters: true})
	w.commitAndWait(5)
	for range 5 {
		_, err := w.writer(w.Nodes[0], "bank", "--count", "1").Wait()
		testenv.Must(w.t, err)
		var mark string
		_, err = w.Nodes[0].WaitFor(w.ctx, "a bookmark", func(s testcluster.Status) bool {
			mark = s.Database(testcluster.DatabaseName).Bookmark
			return mark != ""
		})
		testenv.Must(w.t, err)
		for _, n := range w.Nodes[1:] {
			if out, err := n.Run(w.ctx, "wait", testcluster.DatabaseName, mark); err != nil {
				t.Errorf("%s: %v: %s", n.Name, err, out)
			}
		}
	}
	if out, err := w.Nodes[1].Run(w.ctx, "wait", testcluster.DatabaseName, "lsb1-nonsense"); err == nil {
		t.Errorf("waited for nonsense: %s", out)
	}
	out, err := w.Nodes[1].Run(w.ctx, "status", "--json")
	testenv.Must(w.t, err)
	if !strings.Contains(out, `"role"`) {
		t.Errorf("status --json says %s", out)
	}
}
