package testcluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// addHooks configures promote, demote and primary-change hooks on every node. Each hook appends a line that
// describes its event to the given notes file.
func (w *world) addHooks(out notes) {
	testenv.Tool(w.t, "sqlite3")
	for _, n := range w.Nodes {
		// The promote and demote hooks also try a write, which must succeed on promotion and fail on demotion.
		write := fmt.Sprintf(`sqlite3 %s ".timeout 2000" "INSERT INTO item(n) VALUES(1)" 2>/dev/null && echo wrote || echo refused`, n.DB(testcluster.DatabaseName))
		note := func(fields string) string {
			return fmt.Sprintf(`echo "$LSNODE_EVENT $LSNODE_NODE $LSNODE_ROLE %s" >> %s`, fields, out.path)
		}
		n.Args = append(n.Args, "--on-promote", note(`$LSNODE_EPOCH $(`+write+`)`), "--on-demote", note(`$LSNODE_EPOCH $(`+write+`)`),
			"--on-primary-change", note(`$LSNODE_EPOCH $LSNODE_PRIMARY $LSNODE_PRIMARY_ADDRESS $LSNODE_PRIMARY_HTTP`))
	}
}

// epoch returns the epoch that n reports.
func (w *world) epoch(n *testcluster.Node) uint64 {
	w.t.Helper()
	return w.status(n).Epoch
}

// TestHooks checks that the hooks run during a switchover, a failover and a shutdown. The database must
// already be writable when the promote hook runs, and read-only when the demote hook runs.
func TestHooks(t *testing.T) {
	testenv.Mission(t)
	t.Parallel()
	w := newWorld(t, 3*time.Minute, testcluster.Options{Args: calm})
	hookLog := w.notes()
	w.addHooks(hookLog)
	testenv.Must(w.t, w.Start(w.ctx))
	wasPrimary := func(n *testcluster.Node) (e uint64) {
		e = w.epoch(n)
		hookLog.await(fmt.Sprintf("promote %s primary %d wrote", n.Name, e))
		for _, other := range w.Nodes {
			if other.Running() {
				role := "follower"
				if other == n {
					role = "primary"
				}
				hookLog.await(fmt.Sprintf("primary-change %s %s %d %s %s %s", other.Name, role, e, n.Name, n.Listen, n.HTTP))
			}
		}
		return e
	}
	first := w.primary()
	e := wasPrimary(first)
	_, err := first.Run(w.ctx, "switchover")
	testenv.Must(w.t, err)
	hookLog.await(fmt.Sprintf("demote %s follower %d refused", first.Name, e))
	second := w.primary(first)
	wasPrimary(second)
	testenv.Must(w.t, w.WaitSettled(w.ctx))

	second.Kill() // A killed primary cannot run its demote hook until it restarts.
	third := w.primary(second)
	wasPrimary(third)
	demoted := fmt.Sprintf("demote %s follower", second.Name)
	if strings.Contains(hookLog.read(), demoted) {
		t.Errorf("who is dead has run a command:\n%s", hookLog.read())
	}
	testenv.Must(w.t, w.StartNode(second))
	hookLog.await(demoted + " 0 refused")
	testenv.Must(w.t, w.WaitSettled(w.ctx))
	e = w.epoch(third)
	testenv.Must(w.t, third.Terminate(30*time.Second)) // a graceful shutdown runs the demote hook before exiting
	if line := fmt.Sprintf("demote %s follower %d refused\n", third.Name, e); !strings.Contains(hookLog.read(), line) {
		t.Errorf("no %q in\n%s", line, hookLog.read())
	}
	t.Logf("told of:\n%s", hookLog.read())
}

// TestHooksThatFail checks that a hook that hangs or fails does not block a switchover: the old primary
// becomes read-only and the new one is promoted. With "--hook-failure stepdown", a node whose promote hook
// fails must give up the primary role.
func TestHooksThatFail(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several failovers or restarts")
	w := newWorld(t, 3*time.Minute, testcluster.Options{})
	hookLog := w.notes()
	for _, n := range w.Nodes {
		n.Args = append([]string{"--on-demote", "exec sleep 1000", "--hook-timeout", "1000s", "--on-promote", "sleep 0.1"}, calm...)
	}
	// Give one node a failing promote hook, so that it must step down. The hook first waits for a signal file.
	// That gives the test time to check that the old primary is read-only, before the role moves again.
	bad, looked := w.Nodes[1], filepath.Join(w.Dir, "looked")
	bad.Args = append([]string{"--hook-failure", "stepdown", "--hook-timeout", "1000s", "--on-promote",
		fmt.Sprintf("until [ -e %s ]; do sleep 0.1; done; echo tried >> %s; echo no address left; exit 4", looked, hookLog.path)}, calm...)
	testenv.Must(w.t, w.Start(w.ctx))
	first := w.primary()
	_, err := first.Run(w.ctx, "switchover", "--to", bad.Name)
	testenv.Must(w.t, err) // The switchover must succeed although the hooks are still running.
	checkReadOnly(t, first)
	testenv.Must(w.t, os.WriteFile(looked, nil, 0o600))
	hookLog.await("tried")
	heir := w.primary(bad)
	for _, want := range []string{"no address left", "exit status 4", "handed the primary role over because the promote hook failed"} {
		notes{w, bad.LogFile}.awaitPart(want)
	}
	if heir == bad {
		t.Errorf("%s is primary", heir)
	}
}
