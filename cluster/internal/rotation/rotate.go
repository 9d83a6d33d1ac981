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

// RotateToken replaces the cluster's token with next, or with a generated token if next is zero. It returns the
// new key ID once every node uses that token and accepts no other. It may be called on any node. If ctx is done
// first, the rotation continues in the background.
//
// If a rotation is already in progress, RotateToken waits for it. Requesting a different nonzero token at that
// time fails with [state.ErrRotating].
//
// A rotation normally waits for absent members. Set the parameter "leave" to skip members that do not respond
// now. The operator must then give them the new token.
func (k *Keys) RotateToken(ctx context.Context, next secure.Token, leave bool) (keyID string, err error) {
	to, err := k.beginRotation(ctx, next)
	if err == nil && leave {
		err = k.leaveBehind(ctx, to)
	}
	if err == nil {
		err = k.awaitRotation(ctx, to)
	}
	if err != nil {
		return to, fmt.Errorf("rotate cluster token: %w", err)
	}
	return to, nil
}

// beginRotation starts a rotation unless a matching one is in progress, and returns the new token's key ID.
func (k *Keys) beginRotation(ctx context.Context, next secure.Token) (to string, err error) {
	if r := k.member.State().Rotation(); r != nil {
		if !next.IsZero() && next.KeyID() != r.To {
			return "", fmt.Errorf("new token %v: %w to %s (started %s); wait for that rotation or cancel it", next,
				state.ErrRotating, r.To,
				r.Since.Format(time.RFC3339))
		}
		return r.To, nil
	}
	if next.IsZero() {
		next = secure.NewToken()
	}
	old := k.member.Token()
	if next.Equal(old) {
		return "", fmt.Errorf("new token %v: %w: the cluster already uses this token", next, member.ErrInvalid)
	}
	to = next.KeyID()
	sealed, err := old.SealSuccessor(next, sealContext(k.member.ID(), old.KeyID(), to))
	if err != nil {
		return "", err
	}
	begin := state.BeginRotation{From: old.KeyID(), To: to, Sealed: sealed, At: time.Now().UTC(), By: k.member.Name()}
	if err := k.member.Propose(ctx, state.Command{BeginRotation: &begin}); err != nil {
		return "", err
	}
	k.logger.Info("the cluster token is being rotated", "from", old, "to", next)
	return to, nil
}

// leaveBehind lets a token rotation continue without unresponsive members. It probes the members that the
// rotation is still waiting for, and skips those that do not respond.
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
		k.logger.Warn("rotating the cluster token without an unresponsive node; install the new token on that node manually",
			"node", k.member.NameOf(id))
	}
	slices.Sort(gone)
	return k.member.Propose(ctx, state.Command{LeaveBehind: &state.LeaveBehind{To: to, Nodes: gone}})
}

// awaitRotation blocks until the cluster has completed the token rotation and this node accepts only the new
// token. It fails if the rotation is canceled or ctx is done.
func (k *Keys) awaitRotation(ctx context.Context, to string) error {
	seen := false
	for {
		changed := k.member.Changed()
		s := k.member.State()
		t, r := s.Tokens, s.Rotation()
		switch {
		case t != nil && r == nil && t.KeyID == to && len(k.member.Tokens()) == 1 && k.member.Token().KeyID() == to:
			return nil
		case seen && r == nil && t.KeyID != to:
			return fmt.Errorf("new token %s: %w: the rotation was cancelled", to, member.ErrInvalid)
		}
		seen = seen || r != nil && r.To == to
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%w; the rotation continues in the background (%s)", ctx.Err(), k.RotationWait())
		}
	}
}

// RotationWait returns a human-readable description of what the current rotation is waiting for, or "" if
// there is no rotation.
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

// CancelRotation cancels a rotation whose new token no node uses yet. The change is committed on return.
func (k *Keys) CancelRotation(ctx context.Context) error {
	r := k.member.State().Rotation()
	if r == nil {
		return fmt.Errorf("cancel token rotation: %w: no rotation is in progress", member.ErrInvalid)
	}
	return k.member.Propose(ctx, state.Command{CancelRotation: &state.CancelRotation{To: r.To}})
}

// ConfirmArchive records through Raft that the archive is ready for the next step of a token rotation. The
// change is committed on return.
//
// The archive stores a proof of ownership that is derived from the cluster's token. The primary calls
// ConfirmArchive after updating that proof, or immediately if there is no archive.
func (k *Keys) ConfirmArchive(ctx context.Context, r *state.Rotation) error {
	return k.member.Propose(ctx, state.Command{ConfirmRotation: &state.ConfirmRotation{To: r.To, Phase: r.Phase,
		Archive: true}})
}
