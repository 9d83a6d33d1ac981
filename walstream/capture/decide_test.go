package capture

import (
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// facts is a probe with fixed results. It counts the queries that cost capture a system call.
type facts struct {
	locks                 []int64
	huge, deltas, running bool
	last                  passResult
	syscalls              int
}

func (f *facts) locked(lock int64) bool                          { f.syscalls++; return slices.Contains(f.locks, lock) }
func (f *facts) hugeTransactionOpen(sqlitefile.IndexHeader) bool { f.syscalls++; return f.huge }
func (f *facts) sendsDeltas() bool                               { return f.deltas }
func (f *facts) lastPass() (passResult, bool)                    { return f.last, f.running }

var observedAt = time.Unix(1e9, 0)

// situation is a WAL and the state of its locks. A condition changes one fact about it.
type (
	situation struct {
		observation
		facts
	}
	condition func(*situation)
)

// observe returns a fully captured WAL after a poll that found commits.
func observe(frames, copied uint32, conditions ...condition) *situation {
	s := &situation{observation: observation{
		checkpointFrames: 2000, forceFrames: 12000, restartFrames: 12000, now: observedAt,
		header: sqlitefile.IndexHeader{MaxFrame: frames}, captured: frames, copied: copied,
	}}
	for _, c := range conditions {
		c(s)
	}
	return s
}

func idle(s *situation)        { s.idle = true }
func torn(s *situation)        { s.torn = true }
func restarted(s *situation)   { s.restarted = true }
func postponed(s *situation)   { s.postponed = true }
func blocked(s *situation)     { s.blocked = true }
func tried(s *situation)       { s.restartTried = true }
func keepPages(s *situation)   { s.restartFrames /= 4 }
func huge(s *situation)        { s.huge = true }
func deltas(s *situation)      { s.deltas = true }
func running(s *situation)     { s.running = true }
func writer(s *situation)      { s.locks = append(s.locks, sqlitefile.LockWrite) }
func copying(s *situation)     { s.locks = append(s.locks, sqlitefile.LockCheckpoint) }
func unshipped(s *situation)   { s.captured -= s.checkpointFrames }
func stuck(s *situation)       { s.last.stuck = true }
func outrun(s *situation)      { s.last.outrun, s.last.copied = true, s.copied }
func copiedSince(s *situation) { s.last.copied-- }
func ofOlderWAL(s *situation)  { s.last.salt[0]++ }
func newWAL(s *situation)      { s.backoff.observe(sqlitefile.Salt{1}) }
func sameWAL(s *situation)     { s.backoff.observe(s.backoff.salt) }

func readLock(i int) condition {
	return func(s *situation) { s.locks = append(s.locks, sqlitefile.LockRead(i)) }
}

func passed(ago time.Duration) condition {
	return func(s *situation) { s.last.at, s.last.copied = observedAt.Add(-ago), s.copied }
}

func failed(ago time.Duration) condition {
	return func(s *situation) { s.backoff.failed(observedAt.Add(-ago)) }
}

// paused describes a successful restart that held writers for a second.
func paused(ago time.Duration) condition {
	return func(s *situation) { s.backoff.succeeded(observedAt.Add(-ago), time.Second) }
}

func TestDecide(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name string
		in   *situation
		want action
	}{
		{"short WAL", observe(1999, 0), doNothing},
		{"long WAL", observe(2000, 0), startCheckpoint},
		{"nothing to copy", observe(2000, 2000), doNothing},
		{"no commits", observe(2000, 0, idle), doNothing},
		{"torn header", observe(2000, 0, torn), doNothing},
		{"postponed checkpoints", observe(2000, 0, postponed), doNothing},
		{"running checkpoint", observe(2000, 0, running), doNothing},
		{"blocked importer writes again", observe(2000, 0, blocked, writer), doNothing},
		{"blocked importer checkpoints", observe(2000, 0, blocked, copying), doNothing},
		{"blocked importer has finished", observe(2000, 0, blocked), startCheckpoint},
		{"writer that was not blocked", observe(2000, 0, writer), startCheckpoint},
		{"deltas cut a checkpoint short", observe(1000, 900, deltas), startCheckpoint},
		{"deltas before the automatic checkpoint", observe(999, 0, deltas), doNothing},
		{"deltas during the automatic checkpoint", observe(1000, 0, deltas, copying), doNothing},
		{"much left directly after a pass", observe(4000, 2000, passed(0)), startCheckpoint},
		{"little left directly after a pass", observe(4000, 2001, passed(10*ms)), doNothing},
		{"little left later", observe(4000, 2001, passed(11*ms)), startCheckpoint},
		{"stuck recently", observe(4000, 100, stuck, passed(time.Second)), doNothing},
		{"stuck long ago", observe(4000, 100, stuck, passed(time.Second+ms)), startCheckpoint},
		{"stuck, but copied since", observe(4000, 100, stuck, passed(0), copiedSince), startCheckpoint},
		{"stuck in an older WAL", observe(4000, 100, stuck, passed(0), ofOlderWAL), startCheckpoint},

		{"below the limit", observe(11999, 11900), startCheckpoint},
		{"at the limit, mostly copied", observe(12000, 10500), forceRestart},
		{"at the limit, over an eighth left", observe(12000, 10499, writer), startCheckpoint},
		{"kept pages, at a quarter of the limit", observe(3000, 2900, keepPages), forceRestart},
		{"kept pages, below it", observe(2999, 2900, keepPages), startCheckpoint},
		{"restart already tried", observe(12000, 11900, tried), startCheckpoint},
		{"restarted during the poll", observe(12000, 11900, restarted), startCheckpoint},
		{"huge transaction", observe(12000, 11900, huge), startCheckpoint},
		{"idle without a writer", observe(12000, 11900, idle), doNothing},
		{"idle with an open transaction", observe(12000, 11900, idle, writer), forceRestart},
		{"all copied, the writer can restart", observe(12000, 12000, writer, readLock(0)), doNothing},
		{"all copied, first read lock in the way", observe(12000, 12000, writer, readLock(1)), forceRestart},
		{"all copied, last read lock in the way", observe(12000, 12000, writer, readLock(4)), forceRestart},
		{"all copied, only a reader", observe(12000, 12000, readLock(1)), doNothing},

		{"shipping is outrun", observe(12000, 0, unshipped, writer), forceRestart},
		{"shipping was outrun, the writer has finished", observe(12000, 0, unshipped), startCheckpoint},
		{"checkpoint is outrun", observe(12000, 100, outrun, writer), forceRestart},
		{"checkpoint was outrun, but copied since", observe(12000, 100, outrun, copiedSince, writer), startCheckpoint},
		{"checkpoint keeps up", observe(12000, 0, writer), startCheckpoint},
		{"outrun, twice the limit left", observe(24000, 0, unshipped, writer), forceRestart},
		{"outrun, more left", observe(24002, 0, unshipped, writer), startCheckpoint},
		{"outrun, kept pages do not lower that", observe(24000, 0, unshipped, writer, keepPages), forceRestart},
		{"outrun during the rest after a pause", observe(12000, 0, unshipped, writer, paused(0)), forceRestart},
		{"outrun after a failure", observe(12000, 0, unshipped, writer, failed(0)), startCheckpoint},

		{"rest after a pause", observe(14999, 14900, paused(9*time.Second)), startCheckpoint},
		{"rest is over", observe(14999, 14900, paused(10*time.Second)), forceRestart},
		{"rest continues in a new WAL", observe(14999, 14900, paused(0), newWAL), startCheckpoint},
		{"a quarter over the limit ends the rest", observe(15000, 14900, paused(0)), forceRestart},
		{"a quarter over the limit after a failure", observe(15000, 14900, failed(9*ms), sameWAL), startCheckpoint},
		{"backoff is over", observe(12000, 11900, failed(10*ms)), forceRestart},
		{"backoff doubles", observe(12000, 11900, failed(time.Second), failed(19*ms)), startCheckpoint},
		{"a new WAL ends the backoff", observe(12000, 11900, failed(0), newWAL), forceRestart},
		{"a success ends the backoff", observe(15000, 14900, failed(0), paused(0)), forceRestart},
	} {
		if got := decide(c.in.observation, &c.in.facts); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

// The decision runs after every commit, so the common situations must not cost a system call.
func TestDecideProbesOnlyWhenNeeded(t *testing.T) {
	for name, s := range map[string]*situation{
		"short WAL":             observe(10, 0),
		"short WAL with deltas": observe(999, 0, deltas),
		"long WAL":              observe(11999, 0),
		"idle":                  observe(11999, 0, idle, blocked, deltas),
	} {
		if decide(s.observation, &s.facts); s.syscalls > 0 {
			t.Errorf("%s: %d system calls", name, s.syscalls)
		}
	}
}
