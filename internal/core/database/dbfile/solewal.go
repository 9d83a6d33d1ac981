package dbfile

import (
	"slices"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// SoleWAL protects the commits in a single voter's WAL, which no other node can supply. It recovers a WAL that is lost
// while the node runs (lostwal.go), truncates a WAL that leaves no room for the log (fullwal.go), and empties or records the
// WAL at a stop (emptywal.go). It is not safe for concurrent use.
type SoleWAL struct {
	d      *Database
	stamps stopStamps
	// rescuing has the end of the log while a lost WAL's commits are neither saved nor reported. Unlike a stamp, it does not
	// depend on the main file's ctime, which the rescue changes.
	rescuing txidMarker
	// lostAt is the end of the log at which [Database.Open] found a needed WAL gone, or zero. It outlasts
	// [Database.Close], because the node's own writes to the main file invalidate the stamp.
	lostAt walstream.TXID
	// reclaimed is the main file after the last [Reclaim], until capture has resumed.
	reclaimed sqlitedb.Stamp
	// Overwrite watches the main file for the same period.
	Overwrite OverwriteWatch
	// overwrittenAt is the end of the log at [Database.MarkOverwritten], until capture has resumed. It preserves the warning
	// if the disk has no room for the replica's record.
	overwrittenAt walstream.Position
}

// opened notes whether the WAL that the last stop left behind is gone, or a rescue has not succeeded. The log ends at last.
func (s *SoleWAL) opened(last walstream.Position) {
	if s.stamps.lostWAL(s.d.File, last) || slices.Contains(s.rescuing.list(), last.TXID) {
		s.lostAt = last.TXID
	}
}

// beginRescue makes the next start warn if this process is killed. A failure must not stop the rescue.
func (s *SoleWAL) beginRescue(last walstream.Position) {
	if err := s.rescuing.create(last.TXID); err != nil {
		s.d.Logger.Warn("cannot record the recovery of a lost WAL; if lsnode is killed now, the next start may not warn of lost commits",
			"database", s.d.Name, "error", err)
	}
}

// forgetLoss is called once the file has all logged commits, or [LossWarning] has taken over.
func (s *SoleWAL) forgetLoss() {
	s.lostAt = 0
	if err := s.rescuing.removeAll(); err != nil {
		s.d.Logger.Warn("cannot remove the record of a WAL's recovery", "database", s.d.Name, "error", err)
	}
}

// overwrittenSince reports whether this process has seen the file overwritten since the log has ended at last.
func (s *SoleWAL) overwrittenSince(last walstream.Position) bool {
	return s.Overwrite.Detected() || !s.overwrittenAt.IsZero() && s.overwrittenAt.TXID == last.TXID
}

// lostSinceStop reports whether opened has found that loss, and the log still ends at the same position.
func (s *SoleWAL) lostSinceStop(last walstream.Position) bool {
	return s.lostAt != 0 && s.lostAt == last.TXID
}
