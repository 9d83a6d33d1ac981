package state

import (
	"fmt"
	"maps"
)

// ResumeDatabase is the Raft command that records the last commit of a database that the current primary
// inherited. Nodes follow such records backward to find the commits that survived all failovers. Without the
// record, inherited commits would later count as discarded.
//
// The command is needed only if the promotion did not record that commit, for example because the database was
// unregistered then.
type ResumeDatabase struct {
	Name  string   `json:"name"`
	Epoch uint64   `json:"epoch"`
	From  Position `json:"from"` // where the database's log ended before this primary wrote to it
}

// Resumable reports whether the primary of the given epoch may take over an existing database and add commits
// after the given position. That position must be a commit from an earlier epoch, and must have survived all
// failovers. The result is false if this primary's takeover of the database is already recorded.
func (l Timeline) Resumable(db string, epoch uint64, from Position) bool {
	_, begun := l.Start(db, epoch)
	return !begun && !from.IsZero() && uint64(from.Epoch) < epoch && len(l.Segments(db)) > 0 && l.Contains(db, from)
}

// resumeDatabase records c.From as the position from which the current primary continues writing an existing
// database. It does nothing if the database already has a start position in this epoch.
func (s *State) resumeDatabase(c ResumeDatabase) error {
	line, last := s.Timeline(), len(s.History)-1
	if last < 0 || line.Newest() != c.Epoch {
		return fmt.Errorf("resume database %s in epoch %d: %w: the current epoch is %d", c.Name, c.Epoch, ErrStaleEpoch,
			line.Newest())
	}
	if _, begun := line.Start(c.Name, c.Epoch); begun {
		return nil
	}
	if !line.Resumable(c.Name, c.Epoch, c.From) && !line.trimmed(c.Name, c.From) {
		return fmt.Errorf("resume database %s in epoch %d at %s: %w", c.Name, c.Epoch, c.From, ErrOffLine)
	}
	start := map[string]Position{c.Name: c.From}
	maps.Copy(start, s.History[last].Start)
	s.History[last].Start = start
	return nil
}
