package cluster

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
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

// handleMethods sets what this node answers.
func (c *Cluster) handleMethods() {
	c.Keys.Answer()
	c.joining.Answer()
	c.succession.Answer()
	c.founding.Answer()
	c.archive.Answer()
	c.adaptive.Answer()
	c.handleVoter()
	c.Know(methodTasks)
	c.Know(methodSent)
	c.Know(methodResume)
	c.Server.Handle(methodRemoved, member.Method(c.answerRemoved))
	member.AnswerAtLeader(c.Member, methodRemove, c.expel)
	member.AnswerAtLeader(c.Member, methodSwitchover, c.switchover)
}

// handleVoter sets what a voter answers who is primary, or would be.
func (c *Cluster) handleVoter() {
	c.Server.Handle(methodRenew,
		member.Method(func(ctx context.Context, from string, r renewRequest) (renewResponse, error) {
			if err := c.joining.AwaitGreeted(ctx); err != nil {
				return renewResponse{}, err
			}
			granted, err := c.grant(r)
			if err != nil {
				return renewResponse{}, err
			}
			c.contacts.Hear(from, time.Now())
			if was := c.State().Primary; was.Node == from && was.Epoch == r.Epoch { // no mere candidate
				c.contacts.Follow(was)
			}
			c.succession.RenewedFor(from, granted)
			return renewResponse{Lease: granted}, nil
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
