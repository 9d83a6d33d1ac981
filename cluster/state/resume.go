package state

import (
	"fmt"
	"maps"
)

// ResumeDatabase is the command that records the position from which a primary continues a database, if its
// promotion recorded none. That happens, for example, if the database was unregistered at that time. Without
// this record, the timeline could not be traced back past that term, and every position of an earlier epoch
// would count as diverged. Earlier versions exit on reading this command.
type ResumeDatabase struct {
	Name  string   `json:"name"`
	Epoch uint64   `json:"epoch"`
	From  Position `json:"from"` // the database's last position before this primary's first log record
}

// Resumable reports whether the term of epoch can continue a database's timeline from the given position.
// The term must not have a start position for the database yet, and the position must be on the timeline,
// in an earlier epoch.
func (l Line) Resumable(db string, epoch uint64, from Position) bool {
	_, begun := l.Start(db, epoch)
	return !begun && !from.IsZero() && uint64(from.Epoch) < epoch && len(l.Segments(db)) > 0 && l.OnLine(db, from)
}

// resumeDatabase sets the database's start position in the newest term, unless the term already has one.
func (s *State) resumeDatabase(c ResumeDatabase) error {
	line, last := s.Line(), len(s.History)-1
	if last < 0 || line.Newest() != c.Epoch {
		return fmt.Errorf("resume database %s in epoch %d: %w: the current epoch is %d", c.Name, c.Epoch, ErrStaleEpoch,
			line.Newest())
	}
	if _, begun := line.Start(c.Name, c.Epoch); begun {
		return nil
	}
	if !line.Resumable(c.Name, c.Epoch, c.From) {
		return fmt.Errorf("resume database %s in epoch %d at %s: %w", c.Name, c.Epoch, c.From, ErrOffLine)
	}
	start := map[string]Position{c.Name: c.From}
	maps.Copy(start, s.History[last].Start)
	s.History[last].Start = start
	return nil
}
