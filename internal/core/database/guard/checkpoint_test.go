package guard

import (
	"os/exec"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// startCheckpoint starts an application's checkpoint that waits for readers longer than any test runs. It returns when
// the checkpoint holds the write lock.
func (s *fixture) startCheckpoint() {
	s.t.Helper()
	s.wantWritable("before the checkpoint") // a checkpoint of an empty WAL waits for no reader
	cmd := exec.Command("sqlite3", "-cmd", ".timeout 3600000", s.path, "PRAGMA wal_checkpoint(TRUNCATE)")
	testenv.Must(s.t, cmd.Start())
	s.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() }) // it may have exited already
	testenv.Eventually(s.t, "the checkpoint has the write lock", func() bool {
		pid, held := s.writeLockHolder()
		return held && pid == cmd.Process.Pid
	})
}

// awaitFenceAttempt waits until the guard has tried to fence for the duration of a lease.
func (s *fixture) awaitFenceAttempt() {
	s.t.Helper()
	testenv.Eventually(s.t, "the guard starts to fence", func() bool { return s.page.fenced() != 0 })
	end := s.page.beat() + testTiming.Lease
	testenv.Eventually(s.t, "the guard keeps trying", func() bool { return s.page.beat() > end })
}

func (s *fixture) suspended() bool { return process{pid: s.node.Process.Pid}.stopped() }

// A checkpoint that waits for a suspended node holds the write lock until the node resumes. Writers that have queued
// meanwhile would then compete with the guard, long after another node has become primary.
func TestSuspendedNodeThatBlocksCheckpointIsResumed(t *testing.T) {
	t.Parallel()
	s := newFixture(t, "reader")
	s.startCheckpoint()
	s.command("renew 500ms")
	s.signal(syscall.SIGSTOP)
	s.awaitFenceAttempt()
	testenv.Eventually(t, "the node runs", func() bool { return !s.suspended() })
	s.command("yield")
	testenv.Eventually(t, "the database is fenced", s.fenced)
	s.wantAlive()
}

// Resuming the node would not end an application's transaction.
func TestNodeStaysSuspendedDuringOpenTransaction(t *testing.T) {
	t.Parallel()
	s := newFixture(t, "reader")
	app := s.beginWrite("INSERT INTO item VALUES(7);")
	s.command("renew 500ms")
	s.signal(syscall.SIGSTOP)
	s.awaitFenceAttempt()
	app.commit(t)
	testenv.Eventually(t, "the database is fenced", s.fenced)
	if !s.suspended() {
		t.Error("the guard resumed or killed the node")
	}
}
