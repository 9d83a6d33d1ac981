package testcluster_test

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

const readonlyText = "attempt to write a readonly database"

// TestFollowerIsReadOnly checks that a replica rejects every write with SQLite's standard read-only error,
// whether lsnode is running, was shut down, or was killed.
func TestFollowerIsReadOnly(t *testing.T) {
	testenv.Mission(t)
	t.Parallel()
	w := started(t, 2*time.Minute, testcluster.Options{Args: calm})
	w.commitAndWait(5)
	primary, stopped, killed := w.Nodes[0], w.Nodes[1], w.Nodes[2]

	checkReadOnly(t, stopped)
	checkReadOnly(t, killed)
	testenv.Must(w.t, stopped.Terminate(20*time.Second))
	checkReadOnly(t, stopped)
	killed.Kill()
	checkReadOnly(t, killed)

	testenv.Must(w.t, w.StartNode(stopped))
	testenv.Must(w.t, w.StartNode(killed))
	testenv.Must(w.t, w.WaitSettled(w.ctx))
	// Any node may be primary now. With both followers down, the original primary lost its quorum, so a new
	// election may have taken place.
	heir := w.primary()
	followers := without(w.Nodes, heir)
	for _, n := range followers {
		checkReadOnly(t, n)
	}
	_, err := w.writer(heir, "bank", "--count", "20").Wait()
	testenv.Must(w.t, err)
	t.Logf("%+v, primary was %s, is %s", w.verify(), primary.Name, heir.Name)
	w.checkDemotion(heir, followers[0])
}

// checkReadOnly checks that n's replica rejects several kinds of writes as read-only and can still be read.
func checkReadOnly(t *testing.T, n *testcluster.Node) {
	t.Helper()
	if wrong := tryWrites(t, n); len(wrong) > 0 {
		t.Errorf("node %s: %s", n.Name, strings.Join(wrong, "; "))
	}
}

// checkDeposed checks that a former primary's database allows reads but rejects writes. It tolerates a node
// that has been reelected meanwhile, which is possible on a busy machine.
func (w *world) checkDeposed(n *testcluster.Node) {
	w.t.Helper()
	wrong := tryWrites(w.t, n)
	if len(wrong) == 0 {
		return
	}
	if s, err := n.Status(w.ctx); err == nil && s.Role == "primary" {
		w.t.Logf("%s is primary again, of epoch %d", n.Name, s.Epoch)
		return
	}
	w.t.Errorf("node %s: %s", n.Name, strings.Join(wrong, "; "))
}

// tryWrites attempts several kinds of writes on n's database, followed by a read. It returns a message for
// each write that was not rejected as read-only, and for a wrong read.
func tryWrites(t *testing.T, n *testcluster.Node) (wrong []string) {
	t.Helper()
	db := n.DB(testcluster.DatabaseName)
	c, err := app.Open(db, app.Settings{Busy: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, statement := range []string{
		"INSERT INTO item(n) VALUES(1)",
		"CREATE TABLE mine(a)",
		"VACUUM",
		"BEGIN IMMEDIATE; UPDATE meta SET value=value; COMMIT",
		"PRAGMA user_version=7",
	} {
		err := c.Exec(statement)
		if !app.IsReadonly(err) || !strings.Contains(err.Error(), readonlyText) {
			wrong = append(wrong, fmt.Sprintf("%s: got %v, want %q", statement, err, readonlyText))
		}
		c.Exec("ROLLBACK") // in case BEGIN succeeded
	}
	out, err := exec.Command("sqlite3", db, ".timeout 1000", "DELETE FROM account WHERE id<0").CombinedOutput()
	// The shell is only a second kind of client here, so its absence does not skip the caller's test.
	if !errors.Is(err, exec.ErrNotFound) && (err == nil || !strings.Contains(string(out), readonlyText)) {
		wrong = append(wrong, fmt.Sprintf("sqlite3 shell: got %v, %s, want %q", err, out, readonlyText))
	}
	var sum, total int64
	if err := c.Row("SELECT (SELECT sum(balance) FROM account), (SELECT value FROM meta WHERE name='total')", &sum, &total); err != nil || sum != total {
		wrong = append(wrong, fmt.Sprintf("read after refused writes: sum %d, total %d, %v", sum, total, err))
	}
	return wrong
}

// checkDemotion switches over from the current primary (the first argument) to another node (the second). Open
// connections on the old primary must become read-only, and all their earlier writes must be on every node.
func (w *world) checkDemotion(first, second *testcluster.Node) {
	w.t.Helper()
	c, err := app.Open(first.DB(testcluster.DatabaseName), app.Settings{Busy: 5 * time.Second})
	testenv.Must(w.t, err)
	defer c.Close()
	idle, err := app.Open(first.DB(testcluster.DatabaseName), app.Settings{Busy: 5 * time.Second})
	testenv.Must(w.t, err)
	defer idle.Close()
	testenv.Must(w.t, idle.Exec("INSERT INTO item(n) VALUES(0)"))

	handed := make(chan error, 1)
	go func() {
		_, err := first.Run(w.ctx, "switchover", "--to", second.Name)
		handed <- err
	}()
	wrote := int64(0)
	for {
		if err = c.Exec("INSERT INTO item(n) VALUES(1)"); err != nil {
			break
		}
		wrote++
	}
	if !app.IsReadonly(err) {
		w.t.Errorf("after %d writes: got %v, want %q", wrote, err, readonlyText)
	}
	testenv.Must(w.t, <-handed)
	if err := idle.Exec("INSERT INTO item(n) VALUES(2)"); !app.IsReadonly(err) {
		w.t.Errorf("idle connection: got %v, want %q", err, readonlyText)
	}
	checkReadOnly(w.t, first)

	testenv.Must(w.t, w.WaitSettled(w.ctx))
	if n := w.primary(); n != second {
		w.t.Errorf("primary is %s, want %s", n.Name, second.Name)
	}
	d, err := w.Compare(w.ctx)
	testenv.Must(w.t, err)
	if d.Rows["item"] != wrote+1 {
		w.t.Errorf("%d rows arrived of %d", d.Rows["item"], wrote+1)
	}
}
