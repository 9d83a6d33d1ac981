package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/promise"
	"github.com/lsnode/lsnode/cluster/succession"
)

// The methods that nodes call of each other.
const (
	methodRenew      = "cluster.renew"      // primary to all who vote or may come to
	methodPosition   = "cluster.position"   // candidate to every voter
	methodPrepare    = "cluster.prepare"    // a primary to who is to follow it
	methodRemove     = "cluster.remove"     // to the leader, passed on by others
	methodSwitchover = "cluster.switchover" // the same
	methodTasks      = "cluster.tasks"      // anyone to anyone: whether it knows tasks
	methodSent       = "cluster.sent"       // anyone to anyone: whether it knows how far changed rows were sent
	methodRemoved    = "cluster.removed"    // the leader to who was removed
)

type renewRequest struct {
	Epoch uint64        `json:"epoch"`
	Lease time.Duration `json:"lease"` // L, which must not be longer than the voter's
}

// handleMethods sets what this node answers.
func (c *Cluster) handleMethods() {
	c.Keys.Answer()
	c.joining.Answer()
	c.succession.Answer()
	c.founding.Answer()
	c.archive.Answer()
	c.handleVoter()
	c.Know(methodTasks)
	c.Know(methodSent)
	c.Server.Handle(methodRemoved, member.Method(c.answerRemoved))
	member.AnswerAtLeader(c.Member, methodRemove, c.expel)
	member.AnswerAtLeader(c.Member, methodSwitchover, c.switchover)
}

// handleVoter sets what a voter answers who is primary, or would be.
func (c *Cluster) handleVoter() {
	c.Server.Handle(methodRenew,
		member.Method(func(ctx context.Context, from string, r renewRequest) (member.Empty, error) {
			if err := c.joining.AwaitGreeted(ctx); err != nil {
				return member.Empty{}, err
			}
			if own := c.config.Timing.Lease; r.Lease > own {
				return member.Empty{},
					fmt.Errorf("renew lease for %v on node %s: %w: its own timing has %v; all nodes need the same timing", r.Lease,
						c.config.Name, member.ErrInvalid, own)
			}
			if !c.voter.Renew(r.Epoch, r.Lease) {
				return member.Empty{}, fmt.Errorf("renew lease of epoch %d for %v: %w: %d", r.Epoch, r.Lease, promise.ErrPromised,
					c.voter.Promised())
			}
			c.contacts.Hear(from, time.Now())
			if was := c.State().Primary; was.Node == from && was.Epoch == r.Epoch { // no mere candidate
				c.contacts.Follow(was)
			}
			c.succession.Renewed(from)
			return member.Empty{}, nil
		}))
	c.Server.Handle(methodPosition,
		member.Method(func(ctx context.Context, from string, r positionRequest) (positionAnswer, error) {
			if err := c.joining.AwaitGreeted(ctx); err != nil {
				return positionAnswer{}, err
			}
			if rejection, err := c.rejectDropped(from, r); err != nil {
				return positionAnswer{}, err
			} else if rejection != nil {
				return *rejection, nil
			}
			answer, err := c.answerPosition(ctx, r, false)
			if err != nil && c.voter.Promised() > r.Epoch {
				return positionAnswer{Promised: c.voter.Promised()}, nil
			}
			return positionAnswer{Answer: answer}, err
		}))
	c.Server.Handle(succession.MethodFenced,
		member.Method(func(_ context.Context, from string, r succession.FencedRequest) (succession.Fitness, error) {
			c.contacts.Leave(from, r.Epoch, r.TermEnd, time.Now())
			c.voter.Fenced(r.Epoch)
			return c.succession.Fitness(), nil
		}))
	c.Server.Handle(methodPrepare,
		member.Method(func(ctx context.Context, _ string, _ member.Empty) (member.Empty, error) {
			c.Raft.Prepare(ctx)
			return member.Empty{}, nil
		}))
}

// answerRemoved takes the leader's word that this node is no member any more.
func (c *Cluster) answerRemoved(_ context.Context, _ string, r member.IDRequest) (member.Empty, error) {
	if r.ID == c.Self() {
		c.SetRemoved(member.ErrRemoved)
	}
	return member.Empty{}, nil
}
