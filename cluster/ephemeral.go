package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

// An ephemeral replica is a read replica whose membership ends without an operator:
//
//	member ── stops ──────────────▶ no trace in the state ── returns ──▶ discards its Raft state and joins again
//	       ── silent for 5 minutes ─▶
//	       ── lsnode remove ──────▶ State.Barred ─────────── returns ──▶ ErrRemoved

const (
	// ephemeralExpiry is how long an ephemeral replica may be silent before the primary removes it.
	ephemeralExpiry = 5 * time.Minute
	// goneAfter is how long an ephemeral replica that gossip reports as dead must also be silent in Raft before a
	// token rotation skips it. Gossip alone can be wrong, and a skipped replica may never learn the new token.
	goneAfter = 2 * time.Second
	// rotationGrace is how long a phase of a token rotation waits for an ephemeral replica that still responds.
	rotationGrace = 5 * time.Second
	// tendInterval is how often the primary checks the ephemeral replicas if nothing changes.
	tendInterval = time.Second
)

// methodDepart removes an ephemeral replica at its own request. Other nodes forward it to the leader.
const methodDepart = "cluster.depart"

// Depart removes this ephemeral replica from the cluster, such that it joins again at its next start. Run then
// returns ErrRemoved. If Depart fails, the node remains a member until it expires.
func (c *Cluster) Depart(ctx context.Context) error {
	if !c.config.Ephemeral || c.IsVoter(c.Self()) {
		return fmt.Errorf("leave the cluster: %w: this node is not an ephemeral replica, or still votes", member.ErrInvalid)
	}
	if c.Removal() != nil {
		return nil
	}
	if _, err := member.Lead(ctx, c.Member, methodDepart, member.IDRequest{ID: c.Self()}, c.handleDepart); err != nil {
		return fmt.Errorf("leave the cluster: %w", err)
	}
	// Without this file, the node would start as a member, learn that it is none, and restart to join.
	err := c.joining.PrepareReturn()
	c.SetRemoved(errDeparted)
	return err
}

// errDeparted is the reason why Run ends after [Cluster.Depart].
var errDeparted = fmt.Errorf("%w at its own request", member.ErrRemoved)

// Departed reports whether [Cluster.Depart] has removed this node.
func (c *Cluster) Departed() bool { return errors.Is(c.Removal(), errDeparted) }

// handleDepart runs on the primary. It is idempotent.
func (c *Cluster) handleDepart(ctx context.Context, r member.IDRequest) (member.Empty, error) {
	t, err := c.currentTerm()
	if err != nil {
		return member.Empty{}, err
	}
	if c.IsVoter(r.ID) {
		return member.Empty{}, fmt.Errorf("remove node %s: %w: it is a voter", c.NameOf(r.ID), member.ErrInvalid)
	}
	name := c.NameOf(r.ID)
	if err := t.voters.Dismiss(ctx, r.ID); err != nil {
		return member.Empty{}, err
	}
	c.logger.Info("ephemeral replica has left", "node", name, "id", r.ID)
	return member.Empty{}, nil
}

// tendEphemeral removes silent ephemeral replicas, and keeps a token rotation from waiting for them, until ctx is
// done.
func (t *primary) tendEphemeral(ctx context.Context) {
	c := t.c
	tender := newTender(c.config.expiry)
	for {
		changed := c.Changed()
		s := c.State()
		expired, skipped := tender.plan(s, time.Now(), c.Raft.SilenceOf, c.Alive)
		var errs []error
		for _, n := range skipped {
			r := s.Rotation()
			confirm := state.ConfirmRotation{To: r.To, Phase: r.Phase, Node: n.ID}
			if _, err := c.Apply(ctx, state.Command{ConfirmRotation: &confirm}); err != nil {
				errs = append(errs, err)
			} else if r.Phase == state.RotationAccept {
				c.logger.Warn("rotating the cluster token without an ephemeral replica; if it is still running, "+
					"restart it with the new token", "node", n.Name)
			}
		}
		for _, n := range expired {
			if c.IsVoter(n.ID) { // it was a voter before, and has not been demoted yet
				continue
			}
			if err := t.voters.Dismiss(ctx, n.ID); err != nil {
				errs = append(errs, err)
			} else {
				c.logger.Info("ephemeral replica has expired", "node", n.Name, "id", n.ID, "after", c.config.expiry)
			}
		}
		if err := errors.Join(append(errs, t.voters.RemoveOrphans(ctx))...); err != nil {
			c.logger.Debug("tend the ephemeral replicas", "error", err)
			changed = nil // a failed membership change signals a change too, so retry only after the interval
		}
		select {
		case <-changed:
		case <-coalesce.After(min(tendInterval, c.config.expiry)):
		case <-ctx.Done():
			return
		}
	}
}

// tender decides what the primary does about ephemeral replicas. It performs no I/O, and lasts for one term.
type tender struct {
	expiry time.Duration
	// seen holds when this term first saw each ephemeral replica. Silence counts from then at the earliest, because
	// only the leader hears from replicas.
	seen       map[membership]time.Time
	serial     uint64    // identifies the current phase of a token rotation
	phaseBegan time.Time // when this term first saw that phase
	// skipped holds the IDs of the replicas that this rotation has skipped. Its later phases skip them immediately.
	skipped map[string]bool
}

// membership identifies one stay of a node in the cluster. A node that joins again keeps its ID.
type membership struct {
	id     string
	joined int64
}

func newTender(expiry time.Duration) *tender {
	return &tender{expiry: expiry, seen: map[membership]time.Time{}, skipped: map[string]bool{}}
}

// plan returns the ephemeral replicas to remove, and those that the current phase of a token rotation should no
// longer wait for. The callbacks report a node's silence in Raft and its liveness in gossip.
func (t *tender) plan(s *state.State, now time.Time, silence func(id string) time.Duration,
	alive func(id string) bool) (expired, skipped []state.Node) {
	maps.DeleteFunc(t.seen, func(m membership, _ time.Time) bool {
		n := s.Nodes[m.id]
		return !n.Ephemeral || n.Joined.UnixNano() != m.joined
	})
	silent := map[string]time.Duration{}
	for id, n := range s.Nodes {
		if !n.Ephemeral {
			continue
		}
		key := membership{id, n.Joined.UnixNano()}
		if t.seen[key].IsZero() {
			t.seen[key] = now
		}
		if silent[id] = min(silence(id), now.Sub(t.seen[key])); silent[id] >= t.expiry {
			expired = append(expired, n)
		}
	}
	if s.Rotation() == nil {
		clear(t.skipped)
		return expired, nil
	}
	if s.Tokens.Serial != t.serial {
		t.serial, t.phaseBegan = s.Tokens.Serial, now
	}
	for _, id := range s.WaitsFor() {
		gone := !alive(id) && silent[id] >= goneAfter
		if n := s.Nodes[id]; n.Ephemeral && (gone || t.skipped[id] || now.Sub(t.phaseBegan) >= rotationGrace) {
			t.skipped[id] = true
			skipped = append(skipped, n)
		}
	}
	return expired, skipped
}
