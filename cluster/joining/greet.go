package joining

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
)

// Greet is a member's first word to the others after a start: it asks whether they see another
// process with its identity. What a copy of a member votes or promises would count as the member's
// own, which has voted and promised otherwise since it was copied. So nobody takes part before this,
// nor tells by gossip where it is. If somebody sees another one this node is none any more.
//
// Who does not answer within a lease is not waited for: whoever leads looks again when this node
// announces itself.
func (j *Joining) Greet(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, j.member.Timing().Lease)
	defer cancel()
	own := nodeRequest{Node: j.record(), Life: j.member.Life}
	var asking sync.WaitGroup
	for _, m := range j.member.Raft.Configuration() {
		asking.Go(func() {
			var err error
			switch {
			case archivevoter.Is(m.ID):
			case m.ID != j.member.Self():
				err = j.member.Call(ctx, m.ID, methodGreet, own, nil)
			case m.Address != j.member.Address():
				err = j.alone(ctx, state.Node{ID: m.ID, Name: j.member.Name(), Address: m.Address}, own)
			}
			if errors.Is(err, member.ErrTwin) {
				j.member.SetRemoved(err)
			}
		})
	}
	asking.Wait()
}

// answerGreeting tells a member whether this node sees another process with its identity.
func (j *Joining) answerGreeting(ctx context.Context, r nodeRequest) error {
	known, ok := j.member.State().Nodes[r.Node.ID]
	if !ok {
		return nil // the leader knows who was removed
	}
	return j.alone(ctx, known, r)
}

// AwaitGreeted returns once this node may promise.
func (j *Joining) AwaitGreeted(ctx context.Context) error {
	select {
	case <-j.greeted:
		return nil
	case <-j.member.Removed():
		return j.member.Removal()
	case <-ctx.Done():
		return fmt.Errorf("wait until this node takes part: %w", ctx.Err())
	}
}

// alone returns [ErrTwin] if a member that announces itself is alive where it was, as another
// process: one identity has one body.
func (j *Joining) alone(ctx context.Context, known state.Node, r nodeRequest) error {
	ctx, cancel := context.WithTimeout(ctx, j.member.Timing().Lease+time.Second)
	defer cancel()
	var there member.PingAnswer
	if err := j.member.CallAddress(ctx, member.At(known), member.MethodPing, member.Empty{}, &there); err != nil ||
		there.Life == "" || r.Life == "" || there.Life == r.Life {
		return nil
	}
	j.config.Logger.Error("a copy of a member has started, and is refused: its data dir was copied, as with a virtual machine",
		"node", known.Name, "address", known.Address, "copy", r.Node.Address)
	return fmt.Errorf("%w: node %s at %s; what has started at %s has a copy of its data dir: for a node of its own stop that, empty its data dir, and join",
		member.ErrTwin, known.Name, known.Address, r.Node.Address)
}
