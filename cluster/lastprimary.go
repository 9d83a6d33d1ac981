package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/leasing"
	"github.com/lsnode/lsnode/cluster/majority"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/promote"
)

// lastPrimaryWait describes an election that is on hold until the previous primary reports which commits it
// has.
type lastPrimaryWait struct {
	node string // the last primary's ID
	// indefinite is true if the election waits for the previous primary with no timeout. That node might have
	// the only copy of the newest commits.
	indefinite bool
	cancel     context.CancelFunc
}

// Awaits returns the ID of the previous primary if this node's election is blocked until that primary is back
// online, or "" otherwise. An election blocks if the previous primary might have the only copy of the newest
// commits.
func (c *Cluster) Awaits() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.awaited == nil || !c.awaited.indefinite {
		return ""
	}
	return c.awaited.node
}

// PresentInTerm reports whether this process has taken part in the newest term, as by renewing its lease. Until then, this
// node cannot take over with a witness's vote; see [promote.Presence].
func (c *Cluster) PresentInTerm() bool { return c.presence.Present(c.State().Timeline(), 0) }

// An election may wait for the previous primary to report its database positions. stopAwaiting ends that wait
// if the given node is the previous primary. It is called when an operator removes the node.
func (c *Cluster) stopAwaiting(node string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removalAt = time.Now()
	if a := c.awaited; a != nil && a.node == node {
		c.logger.Warn("continuing without the last primary because it is being removed", "node", c.NameOf(node))
		a.cancel()
	}
}

// RemovalPending reports whether an operator is trying to remove a member while this node campaigns. Only a primary
// can remove a member, so [Data.Advance] must then not wait for dead members to return.
func (c *Cluster) RemovalPending() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.removalAt.IsZero() && time.Since(c.removalAt) < c.Patience()
}

func (c *Cluster) setAwaited(a *lastPrimaryWait) {
	c.mu.Lock()
	c.awaited = a
	c.mu.Unlock()
	c.Notify()
}

// reportWait is how long a reachable former primary may take to report its positions. It must first fence its
// databases and fsync its log, which may end with a large transaction.
const reportWait = 3 * time.Second

// probeLastPrimary reports whether the previous primary responds and its disks work. The timeout is the margin, which
// the voters spend waiting for a silent primary's lease anyway.
func (d *candidate) probeLastPrimary(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, d.c.Timing().Margin)
	defer cancel()
	last := d.previous.Node
	return last != d.c.Self() && slices.Contains(d.voters, last) && d.c.succession.Willing(ctx, last)
}

// awaitLastPrimary gives the previous primary more time to report its database positions, and returns the
// responses with any new ones added. After a power failure, for example, that node may have the newest commits
// but boot more slowly.
//
// It does not wait if that primary is no longer a voter. Otherwise the longest of these waits applies:
//   - That primary is reachable: up to reportWait. A dead one causes no wait in an ordinary failover.
//   - That primary has called [Cluster.AnnounceReturn]: up to returnWait.
//   - This node was not present in that primary's term, and the responding nodes with databases form a quorum:
//     until [member.StartTogether] after this node started. Any two quorums overlap, so one of those nodes was in
//     contact with the primary when its writes stopped.
//   - Likewise, but the quorum needs a witness, which stores no databases: no timeout, because any number of
//     commits could be missing. The exception is a term that the witness knows to have been brief; see package promote.
//   - No responding node is known to have the writes that were confirmed with one copy: no timeout.
func (d *candidate) awaitLastPrimary(ctx context.Context, results <-chan positionResult,
	answers []promote.Answer, reachable <-chan bool) ([]promote.Answer, error) {
	last, c := d.previous.Node, d.c
	has := func(a promote.Answer) bool { return a.Node == last }
	present := c.presence.Present(d.timeline, 0)
	// After a switchover, this node already has all commits.
	if !slices.Contains(d.voters, last) || present && d.chosen || slices.ContainsFunc(answers, has) {
		return answers, nil
	}
	wait := time.Until(c.returnDeadline(d.previous))
	if wait > 0 {
		c.logger.Warn("waiting for the last primary to restart, because it stopped with commits that no quorum has",
			"primary", c.NameOf(last), "at_most", wait.Round(time.Second))
	}
	if <-reachable {
		wait = max(wait, reportWait)
	}
	if !present {
		wait = max(wait, member.StartTogether-time.Since(c.opened))
	} else if wait <= 0 && !d.missesConfirmed(answers) {
		return answers, nil
	}
	waiting, forgo := context.WithCancel(ctx)
	defer forgo()
	limit := time.NewTimer(wait)
	defer limit.Stop()
	defer c.setAwaited(nil)
	for warned := false; !slices.ContainsFunc(answers, has); {
		missedTerm := !c.presence.Present(d.timeline, d.sustained.Load()) && !d.replicasFormQuorum(answers)
		timeout, alone := limit.C, missedTerm || d.missesConfirmed(answers)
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
			if errors.Is(r.err, leasing.ErrPromised) {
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
	return majority.Of(len(d.voters)).Reached(copies)
}
