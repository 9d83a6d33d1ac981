package state

import (
	"fmt"
	"maps"
	"slices"

	"github.com/lsnode/lsnode/walstream"
)

// DeleteDatabase is the Raft command that deletes an unregistered database on all nodes, and frees its name.
//
// The databases that have the same name in turn are its incarnations. Positions continue from one to the next: all
// positions of the deleted one are at or before End, and the next one starts with the following TXID. Wherever data
// of a name turns up later, its position therefore shows which incarnation it belongs to.
type DeleteDatabase struct {
	Name string `json:"name"`
	// End is the current primary's epoch and the database's last TXID. It has no checksum. A cluster that is
	// restored from an archive repeats the recorded deletions before it has a primary, with their original epochs.
	End Position `json:"end"`
}

func (s *State) deleteDatabase(c DeleteDatabase) error {
	switch {
	case !walstream.ValidName(c.Name) || c.End.Epoch == 0 || c.End.Checksum != 0:
		return fmt.Errorf("delete database %q at %s: %w", c.Name, c.End, ErrInvalid)
	case c.End == s.Deleted[c.Name]: // a repeated command must not affect the next incarnation
		return nil
	case s.Primary.Epoch == 0:
	case uint64(c.End.Epoch) != s.Primary.Epoch:
		return fmt.Errorf("delete database %s in epoch %d: %w: the current epoch is %d", c.Name, c.End.Epoch, ErrStaleEpoch,
			s.Primary.Epoch)
	case !s.IsUnregistered(c.Name) || c.End.TXID <= s.Deleted[c.Name].TXID:
		return fmt.Errorf("delete database %s: %w: it was registered or deleted meanwhile", c.Name, ErrInvalid)
	}
	deleted := make(map[string]Position, len(s.Deleted)+1)
	maps.Copy(deleted, s.Deleted)
	deleted[c.Name] = c.End
	s.Deleted = deleted
	s.Deletions++
	s.Unregistered = slices.DeleteFunc(s.Unregistered, func(name string) bool { return name == c.Name })
	s.setSkipped(c.Name, false)
	delete(s.Files, c.Name)
	for i, term := range s.History {
		if _, ok := term.Start[c.Name]; ok {
			s.History[i].Start = maps.Clone(term.Start)
			delete(s.History[i].Start, c.Name)
		}
	}
	return nil
}

// IsRegistered reports whether the cluster replicates a database.
func (s *State) IsRegistered(db string) bool {
	_, found := slices.BinarySearch(s.Databases, db)
	return found
}

// IsDeleted reports whether p is a position of a deleted incarnation of the database's name.
func (l Timeline) IsDeleted(db string, p Position) bool {
	return !p.IsZero() && p.Compare(l.Deleted[db]) <= 0
}
