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

// RotationPhase is a phase of a token rotation. A phase ends when every member that was not left behind has
// confirmed it. The use and retire phases also wait for the archive.
type RotationPhase string

// The phases, in their order.
const (
	RotationAccept RotationPhase = "accept" // nodes use the old token and also accept the new one
	RotationUse    RotationPhase = "use"    // nodes use the new token and also accept the old one
	RotationRetire RotationPhase = "retire" // nodes accept only the new token
)

// Tokens is the replicated state of the cluster token. It contains no token in plain text. A Tokens value
// is replaced, never modified.
type Tokens struct {
	// Serial increases with each step of a rotation. It lets a node recognize steps that are replayed after a
	// restart.
	Serial uint64 `json:"serial"`
	// KeyID identifies the cluster's token. During a rotation it still refers to the old token.
	KeyID string `json:"keyID"`
	// Left lists the IDs of the members that the last rotation skipped. An operator must give them the new
	// token.
	Left []string `json:"left,omitempty"`
	// Rotation is the rotation in progress, or nil.
	Rotation *Rotation `json:"rotation,omitempty"`
}

// Rotation is a change of the cluster's token.
type Rotation struct {
	From string `json:"from"` // key ID of the old token
	To   string `json:"to"`   // key ID of the new one
	// Sealed is the new token, encrypted with a key derived from the old one.
	Sealed []byte        `json:"sealed"`
	Phase  RotationPhase `json:"phase"`
	// Confirmed lists the IDs of the members that have durably completed this phase. Archived is true once the
	// primary has confirmed this phase for the archive; see [Rotation.WaitsForArchive].
	Confirmed []string  `json:"confirmed,omitempty"`
	Archived  bool      `json:"archived,omitempty"`
	Left      []string  `json:"left,omitempty"` // IDs of members that the rotation does not wait for
	Since     time.Time `json:"since"`
	By        string    `json:"by,omitempty"` // name of the node on which the rotation was requested
}

// BeginRotation starts a token rotation. Repeating it has no effect. Older binaries do not accept this
// command, so upgrade all nodes first.
type BeginRotation struct {
	From   string    `json:"from"`
	To     string    `json:"to"`
	Sealed []byte    `json:"sealed"`
	At     time.Time `json:"at"`
	By     string    `json:"by,omitempty"`
}

// ConfirmRotation records that a node or the archive has completed a phase. A confirmation for any phase
// but the current one is ignored.
type ConfirmRotation struct {
	To      string        `json:"to"`
	Phase   RotationPhase `json:"phase"`
	Node    string        `json:"node,omitempty"` // ID of the confirming node
	Archive bool          `json:"archive,omitempty"`
}

// LeaveBehind lets a rotation continue without some members. When they return, an operator must give them
// the new token.
type LeaveBehind struct {
	To    string   `json:"to"`
	Nodes []string `json:"nodes"` // IDs of the members to skip
}

// CancelRotation aborts a rotation. It is allowed only in the accept phase, before any node uses the new
// token.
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

// WaitsFor returns the sorted IDs of the members that still have to confirm the current phase.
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

// WaitsForArchive reports whether this phase still waits for the primary to update the archive's
// token-based proof of which cluster owns it. If there is no archive, the primary confirms without an
// update.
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
		// A skipped node that confirms is back, so wait for it again in later phases.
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

// recoverRotation adjusts a token rotation during a quorum-loss recovery. A rotation in the accept phase is
// canceled. That is safe even if dropped nodes have already moved on to the new token, because they still
// accept the old one. A rotation in a later phase continues, because the members have the new token by then.
//
// Serial jumps to the next multiple of epochStep, so that the dropped nodes do not ignore this state as
// outdated when they rejoin.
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
