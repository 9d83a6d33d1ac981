package sqldriver

import "time"

// commitStart is the start of the first statement that may have made a commit which the next wait must confirm.
type commitStart struct {
	at time.Time
	// fixed is set once a statement inside a [database/sql.Tx] may have committed. No wait follows such a statement.
	fixed bool
}

// note records that statements with the effects e are about to run.
func (s *commitStart) note(e effects, inTx bool) {
	if inTx && s.fixed {
		return
	}
	s.at = time.Now()
	s.fixed = inTx && (e.commits || e.begins)
}
