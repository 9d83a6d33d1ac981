package state

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// ErrRotating means that an operation must wait until the current token rotation has finished.
var ErrRotating = errors.New("the cluster token is being rotated")

// maxSealedToken limits the size of an encrypted token.
const maxSealedToken = 1024

// RotationPhase is one of the three steps in which a cluster replaces its token.
//
// A phase ends once every member has confirmed it or has been skipped by an operator. The token also proves
// ownership of the archive, so the last two phases wait for the primary to update that proof.
type RotationPhase string

// The phases of a token rotation, in order.
const (
	RotationAccept RotationPhase = "accept" // nodes use the old token and also accept the new one
	RotationUse    RotationPhase = "use"    // nodes use the new token and also accept the old one
	RotationRetire RotationPhase = "retire" // nodes accept only the new token
)

// Tokens is the replicated state of the cluster token. It contains no token in plain text. A Tokens value
// is replaced, never modified.
type Tokens struct {
	// Serial increases whenever a token rotation starts, changes phase or ends. It lets a node ignore outdated
	// states while it replays the Raft log after a restart.
	Serial uint64 `json:"serial"`
	// KeyID identifies the cluster's token. During a rotation it still refers to the old token.
	KeyID string `json:"keyID"`
	// Left lists the IDs of the members that the last token rotation skipped. An operator must give them the
	// new token. The list is cleared when the next rotation starts.
	Left []string `json:"left,omitempty"`
	// Rotation is the rotation in progress, or nil.
	Rotation *Rotation `json:"rotation,omitempty"`
}

// Rotation is a change of the cluster's token.
type Rotation struct {
	From string `json:"from"` // key ID of the old token
	To   string `json:"to"`   // key ID of the new token
	// Sealed is the new token, encrypted with a key derived from the old one.
	Sealed []byte        `json:"sealed"`
	Phase  RotationPhase `json:"phase"`
	// These two fields track the current phase of a token rotation. The Confirmed field lists the IDs of the
	// members that have durably completed the phase. The Archived field is true once the primary has updated
	// the archive's record of which tokens identify its owner.
	Confirmed []string  `json:"confirmed,omitempty"`
	Archived  bool      `json:"archived,omitempty"`
	Left      []string  `json:"left,omitempty"` // IDs of members that the rotation does not wait for
	Since     time.Time `json:"since"`
	By        string    `json:"by,omitempty"` // name of the node on which the rotation was requested
}

// BeginRotation starts a token rotation. It has no effect if the cluster is already rotating to the new token
// or has finished doing so.
type BeginRotation struct {
	From   string    `json:"from"`
	To     string    `json:"to"`
	Sealed []byte    `json:"sealed"`
	At     time.Time `json:"at"`
	By     string    `json:"by,omitempty"`
}

// ConfirmRotation is the command by which a node reports that it has completed a phase of a token rotation. It
// is ignored unless it names the current phase.
//
// The primary sets the Archive field to report that it has updated the proof that this cluster owns the
// archive. That proof is derived from the token.
type ConfirmRotation struct {
	To      string        `json:"to"`
	Phase   RotationPhase `json:"phase"`
	Node    string        `json:"node,omitempty"` // ID of the confirming node
	Archive bool          `json:"archive,omitempty"`
}

// LeaveBehind lets a token rotation continue without some members. If they return after the rotation has
// finished, an operator must give them the new token.
type LeaveBehind struct {
	To    string   `json:"to"`
	Nodes []string `json:"nodes"` // IDs of the members that the token rotation stops waiting for
}

// CancelRotation aborts a token rotation. It is allowed only in the first phase ([RotationAccept]), before any
// node uses the new token.
type CancelRotation struct {
	To string `json:"to"`
}

// Rotation returns the token rotation in progress, or nil.
func (s *State) Rotation() *Rotation {
	if s.Tokens == nil {
		return nil
	}
	return s.Tokens.Rotation
}

// WaitsFor returns the sorted IDs of the members that still have to confirm the current phase of the token
// rotation.
func (s *State) WaitsFor() (nodes []string) {
	r := s.Rotation()
	if r == nil {
		return nil
	}
	for _, id := range slices.Sorted(maps.Keys(s.Nodes)) {
		if !slices.Contains(r.Confirmed, id) && !slices.Contains(r.Left, id) {
			nodes = append(nodes, id)
		}
	}
	return nodes
}

// WaitsForArchive reports whether the token rotation is waiting for the primary to update the archive's proof
// of ownership. That proof is derived from the cluster token.
//
// The rotation waits even if no archive is configured. The primary then has nothing to update, but must still
// confirm the step.
func (r *Rotation) WaitsForArchive() bool { return r.Phase != RotationAccept && !r.Archived }

func (s *State) beginRotation(c BeginRotation) error {
	now := Tokens{}
	if s.Tokens != nil {
		now = *s.Tokens
	}
	switch r := now.Rotation; {
	case r != nil && r.To == c.To, r == nil && now.KeyID == c.To && c.To != "":
		return nil
	case r != nil:
		return fmt.Errorf("rotate token to %s: %w, to %s", c.To, ErrRotating, r.To)
	case c.From == "" || c.To == "" || c.From == c.To || len(c.Sealed) == 0 || len(c.Sealed) > maxSealedToken:
		return fmt.Errorf("rotate token from %q to %q: %w: two different key IDs and the sealed new token are required",
			c.From, c.To, ErrInvalid)
	case now.KeyID != "" && now.KeyID != c.From:
		return fmt.Errorf("rotate token from %s: %w: the current token is %s", c.From, ErrInvalid, now.KeyID)
	}
	s.setTokens(Tokens{KeyID: c.From, Rotation: &Rotation{
		From: c.From, To: c.To, Sealed: c.Sealed, Phase: RotationAccept, Since: c.At, By: c.By,
	}})
	return nil
}

func (s *State) confirmRotation(c ConfirmRotation) error {
	r := s.Rotation()
	if r == nil || r.To != c.To || r.Phase != c.Phase {
		return nil
	}
	next := *r
	if c.Archive {
		next.Archived = true
	}
	if _, member := s.Nodes[c.Node]; member && !slices.Contains(r.Confirmed, c.Node) {
		next.Confirmed = append(slices.Clone(r.Confirmed), c.Node)
		slices.Sort(next.Confirmed)
		// An operator may have told the token rotation to continue without this member. The member has just
		// responded, so it is reachable. Make the rotation wait for it again from now on.
		next.Left = slices.DeleteFunc(slices.Clone(r.Left), func(id string) bool { return id == c.Node })
	}
	s.Tokens = &Tokens{Serial: s.Tokens.Serial, KeyID: s.Tokens.KeyID, Rotation: &next}
	s.advanceRotation()
	return nil
}

func (s *State) leaveBehind(c LeaveBehind) error {
	r := s.Rotation()
	if r == nil || r.To != c.To {
		return nil
	}
	next := *r
	next.Left = slices.Clone(r.Left)
	for _, id := range c.Nodes {
		if _, member := s.Nodes[id]; member && !slices.Contains(next.Left, id) && !slices.Contains(r.Confirmed, id) {
			next.Left = append(next.Left, id)
		}
	}
	slices.Sort(next.Left)
	if len(next.Left) >= len(s.Nodes) {
		return fmt.Errorf("rotate token without %d nodes: %w: no other nodes remain", len(next.Left), ErrInvalid)
	}
	s.Tokens = &Tokens{Serial: s.Tokens.Serial, KeyID: s.Tokens.KeyID, Rotation: &next}
	s.advanceRotation()
	return nil
}

func (s *State) cancelRotation(c CancelRotation) error {
	r := s.Rotation()
	if r == nil || r.To != c.To {
		return nil
	}
	if r.Phase != RotationAccept {
		return fmt.Errorf("cancel token rotation: %w: nodes already use the new token, so the rotation must finish", ErrInvalid)
	}
	s.setTokens(Tokens{KeyID: r.From})
	return nil
}

// setTokens replaces s.Tokens and increments its serial.
func (s *State) setTokens(next Tokens) {
	if s.Tokens != nil {
		next.Serial = s.Tokens.Serial
	}
	next.Serial++
	s.Tokens = &next
}

// advanceRotation moves to the next phase, or finishes the rotation, once all confirmations have arrived.
func (s *State) advanceRotation() {
	r := s.Rotation()
	if r == nil || r.WaitsForArchive() || len(s.WaitsFor()) > 0 {
		return
	}
	next := *r
	next.Confirmed, next.Archived = nil, false
	switch r.Phase {
	case RotationAccept:
		next.Phase = RotationUse
	case RotationUse:
		next.Phase = RotationRetire
	default:
		s.setTokens(Tokens{KeyID: r.To, Left: r.Left})
		return
	}
	s.setTokens(Tokens{KeyID: r.From, Rotation: &next})
}

// recoverRotation adjusts an unfinished token rotation when "lsnode recover" removes all other members.
//
// A rotation past its first phase continues. A rotation in its first phase is canceled, and the cluster keeps
// the old token. The removed nodes can rejoin with that token, unless an operator let them continue the
// rotation without this node.
//
// Nodes ignore a token state whose Serial field is outdated, so recoverRotation also moves that counter far
// ahead.
func (s *State) recoverRotation() {
	if s.Tokens == nil {
		return
	}
	next := *s.Tokens
	next.Serial = nextStep(next.Serial)
	if r := next.Rotation; r != nil && r.Phase == RotationAccept {
		next.KeyID, next.Rotation = r.From, nil
	}
	s.Tokens = &next
	s.advanceRotation()
}
