package state

import (
	"fmt"
	"maps"
)

// ResumeDatabase is the command that records the position from which the current primary continues an existing
// database. It is needed if the promotion recorded no such position, for example because the database was
// unregistered at that time.
//
// Without this command, the database's history could not be traced back past this primary, and all commits of
// earlier epochs would later count as diverged. Older versions exit on reading this command.
type ResumeDatabase struct {
	Name  string   `json:"name"`
	Epoch uint64   `json:"epoch"`
	From  Position `json:"from"` // where the database's log ended before this primary wrote to it
}

// Resumable reports whether the primary of the given epoch can record that it continues a database from the
// given position. That primary must not have a start position for the database yet. The position must be
// nonzero, belong to an earlier epoch, and be on the database's existing timeline.
func (l Line) Resumable(db string, epoch uint64, from Position) bool {
	_, begun := l.Start(db, epoch)
	return !begun && !from.IsZero() && uint64(from.Epoch) < epoch && len(l.Segments(db)) > 0 && l.OnLine(db, from)
}

// resumeDatabase records the position from which the current primary continues a database, unless one is
// already recorded.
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
