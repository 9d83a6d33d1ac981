package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/promise"
	"github.com/lsnode/lsnode/cluster/promote"
)

// lastPrimaryWait describes a local candidate's wait for the last primary's positions.
type lastPrimaryWait struct {
	node       string // the last primary's ID
	indefinite bool   // no timeout, because the other nodes may lack the last primary's newest commits
	cancel     context.CancelFunc
}

// Awaits returns the previous primary's ID if this node is a candidate that waits without a timeout for
// that node, which may be the only one with the newest commits. Otherwise it returns "".
func (c *Cluster) Awaits() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.awaited == nil || !c.awaited.indefinite {
		return ""
	}
	return c.awaited.node
}

// stopAwaiting lets this node's election proceed if it is waiting for the given node, the previous primary,
// to report its positions. It is called when an operator removes that node.
func (c *Cluster) stopAwaiting(node string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if a := c.awaited; a != nil && a.node == node {
		c.logger.Warn("continuing without the last primary because it is being removed", "node", c.NameOf(node))
		a.cancel()
	}
}

func (c *Cluster) setAwaited(a *lastPrimaryWait) {
	c.mu.Lock()
	c.awaited = a
	c.mu.Unlock()
	c.Notify()
}

// awaitLastPrimary waits for the last primary's database positions and adds them to answers. It waits only if
// that primary is still a voter and this process never heard from it during its term. That happens, for
// example, when this host restarts first after a power failure.
//
// If the responding replicas form a quorum, one of them followed the last primary for as long as it wrote, so
// the wait is limited to a few seconds. If the quorum depends on a witness, which stores no data, the last
// primary may be the only node with its newest commits. The wait then has no timeout.
func (d *candidate) awaitLastPrimary(ctx context.Context, results <-chan positionResult,
	answers []promote.Answer) ([]promote.Answer, error) {
	last, c := d.previous.Node, d.c
	has := func(a promote.Answer) bool { return a.Node == last }
	if !slices.Contains(d.voters, last) || c.contacts.Followed(d.previous) || slices.ContainsFunc(answers, has) {
		return answers, nil
	}
	waiting, forgo := context.WithCancel(ctx)
	defer forgo()
	together := time.NewTimer(member.StartTogether - time.Since(c.opened))
	defer together.Stop()
	defer c.setAwaited(nil)
	for warned := false; !slices.ContainsFunc(answers, has); {
		timeout, alone := together.C, !d.replicasFormQuorum(answers)
		if alone {
			timeout = nil
		}
		if name := c.NameOf(last); alone && !warned {
			warned = true
			c.logger.Warn("there is no primary until the last primary returns, "+
				"because it may be the only node with the newest commits; start it or, if it is permanently lost, "+
				"run lsnode remove "+name,
				"primary", name, "epoch", d.previous.Epoch)
		}
		c.setAwaited(&lastPrimaryWait{node: last, indefinite: alone, cancel: forgo})
		select {
		case r := <-results:
			if errors.Is(r.err, promise.ErrPromised) {
				return nil, r.err
			}
			if r.err == nil {
				answers = append(answers, r.answer)
			}
		case <-timeout:
			return answers, nil
		case <-waiting.Done():
			return answers, context.Cause(ctx) // nil if stopAwaiting ended the wait
		}
	}
	return answers, nil
}

// replicasFormQuorum reports whether the responding voters form a quorum without counting a witness.
func (d *candidate) replicasFormQuorum(answers []promote.Answer) bool {
	copies := 0
	for _, id := range d.c.State().Keepers(d.voters) {
		if slices.ContainsFunc(answers, func(a promote.Answer) bool { return a.Node == id }) {
			copies++
		}
	}
	return copies > len(d.voters)/2
}
