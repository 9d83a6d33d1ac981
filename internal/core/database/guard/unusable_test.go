package guard

import (
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// After the node dies, its guard process prevents both open and new connections from committing, even if the
// database's files were damaged or replaced. The guard has its own code for that, which must have the effect of
// the step that [reconcile.DecideFence] chooses for a primary.
func TestFenceUnusableFiles(t *testing.T) {
	t.Parallel()
	testenv.Tool(t, "sqlite3")
	faults := map[string]struct {
		health reconcile.Health
		script string
	}{
		"nothing":                        {reconcile.Usable, `true`},
		"file emptied":                   {reconcile.BrokenWAL, `: >$1`},
		"file emptied and refilled":      {reconcile.BrokenWAL, `cp $1 $1.old; : >$1; sqlite3 $1 .tables; cat $1.old >$1; sqlite3 $1 .tables`},
		"file overwritten with garbage":  {reconcile.BrokenWAL, `yes | head -c 8192 >$1`},
		"file replaced":                  {reconcile.Replaced, `cp $1 $1.old; rm $1-wal $1-shm; mv $1.old $1`},
		"file in rollback journal mode":  {reconcile.Replaced, `sqlite3 $1.new 'CREATE TABLE item(n)'; rm $1-wal $1-shm; mv $1.new $1`},
		"WAL removed":                    {reconcile.BrokenWAL, `rm $1-wal`},
		"WAL emptied":                    {reconcile.BrokenWAL, `: >$1-wal`},
		"WAL overwritten with garbage":   {reconcile.BrokenWAL, `yes | head -c 100000 >$1-wal`},
		"index removed":                  {reconcile.BrokenWAL, `rm $1-shm`},
		"index emptied":                  {reconcile.BrokenWAL, `: >$1-shm`},
		"index overwritten with garbage": {reconcile.BrokenWAL, `yes | head -c 32768 | dd of=$1-shm conv=notrunc`},
	}
	// These are the errors that an open connection may get after each step that a primary would take.
	refusals := map[reconcile.FenceAction][]string{
		reconcile.Mark:     {"readonly"},
		reconcile.LockOut:  {"readonly", "unable to open", "not a database"},
		reconcile.CloseOld: {"unable to open"},
	}
	for name, fault := range faults {
		script, action := fault.script, reconcile.DecideFence(reconcile.FenceObservation{
			State:  reconcile.State{Handle: reconcile.Open, Access: reconcile.Writable},
			Health: fault.health, Logged: true, MatchesRecord: true,
		})
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newFixture(t, "")
			testenv.Eventually(s.t, "the guard has the database open", s.prepared)
			app := dbtest.NewApplication(t, s.path)
			if said := app.Run("INSERT INTO item VALUES(1);\n.timeout 1"); said != "" {
				t.Fatal(said)
			}
			if out, err := exec.Command("sh", "-c", script+"; true", "sh", s.path).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			s.signal(syscall.SIGKILL)
			testenv.Eventually(s.t, "a new connection cannot commit", func() bool {
				_, err := s.sql("PRAGMA user_version=1")
				return err != nil
			})
			// Wait until the -shm file is rebuilt. The application has it mapped, and would die of SIGBUS while it is
			// empty.
			if name == "index emptied" {
				testenv.Eventually(s.t, "the index is rebuilt", s.fenced)
			}
			testenv.Eventually(s.t, "the open connection cannot commit", func() bool {
				said := app.Run("INSERT INTO item VALUES(2);")
				return slices.ContainsFunc(refusals[action], func(refusal string) bool { return strings.Contains(said, refusal) })
			})
			if out, err := s.sql("PRAGMA user_version=2"); err == nil {
				t.Errorf("a new connection can commit again: %q", out)
			}
		})
	}
}

// When its lease ends, a node must block writers. If a full disk prevents marking the database read-only, the
// node holds the write lock instead. The guard process must not mistake that for a hang and kill the node. If
// the node dies anyway, the guard makes the database read-only.
func TestNodeHoldsLockOnFullDisk(t *testing.T) {
	t.Parallel()
	s := newFixture(t, "locked, disk full")
	s.command("lose")
	testenv.Eventually(s.t, "the guard wants to fence", func() bool { return s.page.fenced() == 3 })
	patient := bootTime() + testTiming.Lease
	testenv.Eventually(s.t, "the guard's patience ends", func() bool { return s.page.beat() > patient+10*superviseInterval || s.dead() })
	s.wantAlive()
	s.signal(syscall.SIGKILL)
	testenv.Eventually(s.t, "it is fenced", s.fenced)
}
