package state

import (
	"fmt"
	"slices"
)

// OneCopy records that a primary has confirmed writes with only its own disk, while a witness stood in for the other
// hosts. A quorum may then lack those writes, so a candidate needs the positions of one of the holders.
type OneCopy struct {
	// Holders lists the IDs of the nodes that have all those writes. It includes the last primary, unless it is empty
	// because a quorum has the writes.
	Holders []string `json:"holders,omitempty"`
	// Serial is that of the last [SetOneCopy] of the current primary, or zero.
	Serial uint64 `json:"serial,omitempty"`
}

// SetOneCopy is the command with which a primary sets or clears the [OneCopy] record. It needs the feature level
// TrueResponses.
type SetOneCopy struct {
	Epoch uint64 `json:"epoch"`
	// Serial grows with each command of the epoch. A command whose sender has stopped waiting can reach the log after a
	// later one, and must not undo it.
	Serial uint64 `json:"serial"`
	// Set makes the primary the only holder. Without it, the command clears the record.
	Set bool `json:"set,omitempty"`
}

// OneCopyHolders returns [OneCopy.Holders], which is empty unless the record stands.
func (s *State) OneCopyHolders() []string {
	if s.OneCopy == nil {
		return nil
	}
	return s.OneCopy.Holders
}

// LacksConfirmed reports whether a node may lack writes that were confirmed with one copy.
func (s *State) LacksConfirmed(node string) bool {
	holders := s.OneCopyHolders()
	return len(holders) > 0 && !slices.Contains(holders, node)
}

func (s *State) setOneCopy(c SetOneCopy) error {
	switch {
	case c.Epoch == 0 || c.Epoch != s.Primary.Epoch || s.Candidate != "": // a candidate has already read the record
		return fmt.Errorf("record one copy in epoch %d: %w: the current epoch is %d", c.Epoch, ErrStaleEpoch, s.Epoch)
	case s.OneCopy != nil && c.Serial <= s.OneCopy.Serial:
		return fmt.Errorf("record one copy in epoch %d: %w: command %d arrived after command %d", c.Epoch, ErrInvalid,
			c.Serial, s.OneCopy.Serial)
	}
	s.OneCopy = &OneCopy{Serial: c.Serial}
	if c.Set {
		s.OneCopy.Holders = []string{s.Primary.Node}
	}
	return nil
}

// inheritOneCopy makes a new primary a holder. It has fetched the writes, unless an operator has given them up. The
// other holders stay, so that a primary that dies at its promotion blocks no election.
func (s *State) inheritOneCopy() {
	if s.OneCopy == nil {
		return
	}
	holders := s.OneCopy.Holders
	if s.LacksConfirmed(s.Primary.Node) {
		holders = append(slices.Clip(holders), s.Primary.Node)
	}
	s.OneCopy = &OneCopy{Holders: holders}
}
