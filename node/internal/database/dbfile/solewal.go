package dbfile

import "github.com/lsnode/lsnode/walstream"

// SoleWAL protects the commits in a single voter's WAL, which no other node can supply. It recovers a WAL that is lost
// while the node runs (lostwal.go), and empties or records the WAL at a stop (emptywal.go). It is not safe for concurrent use.
type SoleWAL struct {
	d      *Database
	stamps stopStamps
	// lostAt is the end of the log at which [Database.Open] found the last stop's WAL gone, or zero. It outlasts
	// [Database.Close], because the node's own writes to the main file invalidate the stamp.
	lostAt walstream.TXID
}

// opened notes whether the WAL that the last stop left behind is gone. The log ends at last.
func (s *SoleWAL) opened(last walstream.Position) {
	if s.stamps.lostWAL(s.d.File, last) {
		s.lostAt = last.TXID
	}
}

// lostSinceStop reports whether opened has found that loss, and the log still ends at the same position.
func (s *SoleWAL) lostSinceStop(last walstream.Position) bool {
	return s.lostAt != 0 && s.lostAt == last.TXID
}
