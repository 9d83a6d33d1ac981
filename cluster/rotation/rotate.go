package rotation

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
)

// RotateToken changes the cluster's token, to next or, if that is zero, to a new one,
// and returns its key ID once every node goes by it and accepts no other. It may be
// called on any node. A change that is under way, to the same or whatever comes of
// it, is waited for. After an error that wraps ctx's the change goes on; it waits for
// members that are not there. With leave it goes on without those that don't answer
// now: they have to be given the new token by hand.
func (k *Keys) RotateToken(ctx context.Context, next secure.Token, leave bool) (keyID string, err error) {
	to, err := k.beginRotation(ctx, next)
	if err == nil && leave {
		err = k.leaveBehind(ctx, to)
	}
	if err == nil {
		err = k.awaitRotation(ctx, to)
	}
	if err != nil {
		return to, fmt.Errorf("change the cluster's token: %w", err)
	}
	return to, nil
}

// beginRotation returns what the token is changed to.
func (k *Keys) beginRotation(ctx context.Context, next secure.Token) (to string, err error) {
	if r := k.member.State().Rotation(); r != nil {
		if !next.IsZero() && next.KeyID() != r.To {
			return "", fmt.Errorf("to %v: %w to %s already, since %s: wait for it, or cancel it", next, state.ErrRotating, r.To,
				r.Since.Format(time.RFC3339))
		}
		return r.To, nil
	}
	if next.IsZero() {
		next = secure.NewToken()
	}
	old := k.member.Token()
	if next.Equal(old) {
		return "", fmt.Errorf("to %v: %w: that is the cluster's token already", next, member.ErrInvalid)
	}
	// A program that does not know how would not go along, and its state would differ from then on.
	if err := k.member.AllKnow(ctx, methodTokens, "can't"); err != nil {
		return "", err
	}
	to = next.KeyID()
	sealed, err := old.SealSuccessor(next, succession(k.member.ID(), old.KeyID(), to))
	if err != nil {
		return "", err
	}
	begin := state.BeginRotation{From: old.KeyID(), To: to, Sealed: sealed, At: time.Now().UTC(), By: k.member.Name()}
	if err := k.member.Ask(ctx, state.Command{BeginRotation: &begin}); err != nil {
		return "", err
	}
	k.logger.Info("the cluster's token is being changed", "from", old, "to", next)
	return to, nil
}

// leaveBehind lets the change go on without those who have not confirmed and don't
// answer.
func (k *Keys) leaveBehind(ctx context.Context, to string) error {
	s := k.member.State()
	var waited []state.Node
	for _, id := range s.WaitsFor() {
		waited = append(waited, s.Nodes[id])
	}
	var (
		mu   sync.Mutex
		gone []string
	)
	_ = k.member.AskMembers(ctx, waited, methodTokens, func(n state.Node, err error) error {
		if err != nil {
			mu.Lock()
			defer mu.Unlock()
			gone = append(gone, n.ID)
		}
		return nil
	})
	if len(gone) == 0 {
		return nil
	}
	for _, id := range gone {
		k.logger.Warn("the cluster's token is changed without a node that does not answer: give it the new token by hand",
			"node", k.member.NameOf(id))
	}
	slices.Sort(gone)
	return k.member.Ask(ctx, state.Command{LeaveBehind: &state.LeaveBehind{To: to, Nodes: gone}})
}

// awaitRotation returns once the change is done, here too.
func (k *Keys) awaitRotation(ctx context.Context, to string) error {
	seen := false
	for {
		changed := k.member.Changed()
		t := k.member.State().Tokens
		r := k.member.State().Rotation()
		switch {
		case t != nil && r == nil && t.KeyID == to && len(k.member.Tokens()) == 1 && k.member.Token().KeyID() == to:
			return nil
		case seen && r == nil && t.KeyID != to:
			return fmt.Errorf("to %s: %w: it was cancelled", to, member.ErrInvalid)
		}
		seen = seen || r != nil && r.To == to
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%w: the change goes on by itself: %s", ctx.Err(), k.RotationWait())
		}
	}
}

// RotationWait says what a change of the token that is under way waits for, for
// people; "" if there is none.
func (k *Keys) RotationWait() string {
	s := k.member.State()
	r := s.Rotation()
	if r == nil {
		return ""
	}
	text := "phase " + string(r.Phase) + ", waiting for"
	for i, id := range s.WaitsFor() {
		if i > 0 {
			text += ","
		}
		text += " " + k.member.NameOf(id)
		if !k.member.Alive(id) {
			text += " (not alive)"
		}
	}
	if r.WaitsForArchive() {
		text += " the archive"
	}
	return text
}

// CancelRotation takes a change back that no node uses the new token of yet,
// committed on return.
func (k *Keys) CancelRotation(ctx context.Context) error {
	r := k.member.State().Rotation()
	if r == nil {
		return fmt.Errorf("cancel change of token: %w: none is under way", member.ErrInvalid)
	}
	return k.member.Ask(ctx, state.Command{CancelRotation: &state.CancelRotation{To: r.To}})
}

// ConfirmArchive says that the archive's proof is as a phase wants it, or that there
// is no archive, committed on return. It is for the primary to say.
func (k *Keys) ConfirmArchive(ctx context.Context, r *state.Rotation) error {
	return k.member.Ask(ctx, state.Command{ConfirmRotation: &state.ConfirmRotation{To: r.To, Phase: r.Phase,
		Archive: true}})
}
