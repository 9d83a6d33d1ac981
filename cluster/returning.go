package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
)

// returnWait is how long an election waits for a primary that has stopped with commits that no quorum has. It covers
// a restart of the process, and limits the outage if the node does not return.
const returnWait = 30 * time.Second

// returnRequest is the argument of methodReturning.
type returnRequest struct {
	Epoch uint64 `json:"epoch"`
	Wait  bool   `json:"wait"`
}

// AnnounceReturn tells the voters whether this stopping primary has commits of the given epoch that no quorum has. If
// so, the next election waits up to 30 seconds for this node to restart. Unreachable voters do not wait.
func (c *Cluster) AnnounceReturn(ctx context.Context, epoch uint64, wait bool) {
	c.returning.Store(wait)
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, v := range c.VotingHosts() {
		if v == c.Self() {
			continue
		}
		wg.Go(func() {
			if err := c.Call(ctx, v, methodReturning, returnRequest{Epoch: epoch, Wait: wait}, nil); err != nil {
				c.logger.Debug("announce this node's return to a voter", "node", c.NameOf(v), "error", err)
			}
		})
	}
}

func (c *Cluster) handleReturning(_ context.Context, _ string, r returnRequest) (member.Empty, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.Epoch >= c.announced.Epoch {
		c.announced, c.announcedAt = r, time.Now()
	}
	return member.Empty{}, nil
}

// returnDeadline returns until when an election waits for the given primary to restart, or the zero time.
func (c *Cluster) returnDeadline(p state.Primary) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.announced.Wait || c.announced.Epoch != p.Epoch {
		return time.Time{}
	}
	return c.announcedAt.Add(returnWait)
}
