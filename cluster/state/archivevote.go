package state

import "fmt"

// ArchiveVote configures the archive as the third voter of a two-host cluster.
type ArchiveVote struct {
	Wanted bool `json:"wanted,omitempty"`
	// A two-host cluster can have a tie-breaking voter, whose state is stored in the archive. ID is that
	// voter's Raft server ID, and Key encrypts its state. Both are empty while there is no such voter.
	ID  string `json:"id,omitempty"`
	Key []byte `json:"key,omitempty"`
}

// SetArchiveVote is the command that sets whether the archive should act as the third Raft voter of a two-host
// cluster.
type SetArchiveVote struct {
	Wanted bool `json:"wanted"`
}

// MakeVoter is the command that prepares the archive to be the third voter of a two-host cluster. It records
// the voter's Raft server ID, and the key that encrypts its data in the archive. An empty ID deletes both.
type MakeVoter struct {
	ID  string `json:"id,omitempty"`
	Key []byte `json:"key,omitempty"`
}

// A two-host cluster can break ties by emulating a third Raft voter, whose state is stored in the archive.
// ArchiveVoter returns the settings for that voter, or the zero value if they were never set.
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
