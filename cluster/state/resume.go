package state

import (
	"fmt"
	"maps"
)

// ResumeDatabase is the command that records the position from which the current primary continues a database.
// That position links this epoch to earlier ones. Without the link, the commits of earlier primaries would
// later be treated as discarded.
//
// The command is needed only if the promotion did not record the position, for example because the database was
// unregistered then.
//
// Older versions of lsnode exit on reading this command.
type ResumeDatabase struct {
	Name  string   `json:"name"`
	Epoch uint64   `json:"epoch"`
	From  Position `json:"from"` // where the database's log ended before this primary wrote to it
}

// Resumable reports whether the primary of the given epoch may continue an existing database from the given
// position. The position must be a commit from an earlier epoch that no failover has discarded. The result is
// false if the database already has a start position in this epoch.
func (l Line) Resumable(db string, epoch uint64, from Position) bool {
	_, begun := l.Start(db, epoch)
	return !begun && !from.IsZero() && uint64(from.Epoch) < epoch && len(l.Segments(db)) > 0 && l.OnLine(db, from)
}

// resumeDatabase records c.From as the position from which the current primary continues writing an existing
// database. It does nothing if the database already has a start position in this epoch.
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
