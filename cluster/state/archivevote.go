package state

import "fmt"

// ArchiveVote configures the archive as the third voter of a two-host cluster. Older versions exit on
// reading the related Raft commands, so it is set only once all members support it.
type ArchiveVote struct {
	Wanted bool `json:"wanted,omitempty"`
	// ID and Key are the archive voter's ID and the encryption key of its record. They are empty while no
	// archive voter exists.
	ID  string `json:"id,omitempty"`
	Key []byte `json:"key,omitempty"`
}

// SetArchiveVote enables or disables the archive's vote.
type SetArchiveVote struct {
	Wanted bool `json:"wanted"`
}

// MakeVoter records the archive voter's ID and key. An empty ID removes the voter.
type MakeVoter struct {
	ID  string `json:"id,omitempty"`
	Key []byte `json:"key,omitempty"`
}

// ArchiveVoter returns the archive vote configuration, or the zero value if it was never set.
func (s *State) ArchiveVoter() ArchiveVote {
	if s.ArchiveVote == nil {
		return ArchiveVote{}
	}
	return *s.ArchiveVote
}

func (s *State) setArchiveVote(c SetArchiveVote) error {
	next := s.ArchiveVoter()
	next.Wanted = c.Wanted
	s.ArchiveVote = &next
	return nil
}

func (s *State) makeVoter(c MakeVoter) error {
	next := s.ArchiveVoter()
	if c.ID != "" && next.ID != "" && next.ID != c.ID {
		return fmt.Errorf("create archive voter %s: %w: voter %s already exists", c.ID, ErrInvalid, next.ID)
	}
	next.ID, next.Key = c.ID, c.Key
	s.ArchiveVote = &next
	return nil
}
