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

// lastPrimaryWait describes this node's wait, before it becomes primary, for the previous primary to report its
// database positions.
type lastPrimaryWait struct {
	node string // the last primary's ID
	// indefinite is true if the wait for the previous primary has no timeout, because only that node may have
	// the newest commits.
	indefinite bool
	cancel     context.CancelFunc
}

// Awaits returns the previous primary's ID if this node cannot become primary until that node returns. This
// happens when only the previous primary may have the newest commits. Otherwise Awaits returns "".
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

// awaitLastPrimary waits for the previous primary's database positions and adds them to answers. The wait is
// needed if this process never saw that primary in office, for example because this host restarted first after
// a power failure. It is skipped if that primary is no longer a voter.
//
// If a quorum of voters with databases has responded, the wait is short: it ends at the latest
// [member.StartTogether] after Open. The previous primary needed a quorum to write, and any two quorums
// overlap. So one of these voters was in contact with it for as long as it wrote.
//
// If the quorum depends on a witness, the voter in the overlap may be that witness, which stores no data. The
// previous primary may then be the only node with its newest commits, so the wait has no timeout.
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

// replicasFormQuorum reports whether the responding voters form a quorum without counting a witness (a voter
// that stores no databases).
func (d *candidate) replicasFormQuorum(answers []promote.Answer) bool {
	copies := 0
	for _, id := range d.c.State().Keepers(d.voters) {
		if slices.ContainsFunc(answers, func(a promote.Answer) bool { return a.Node == id }) {
			copies++
		}
	}
	return copies > len(d.voters)/2
}
