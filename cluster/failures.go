package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/cluster/leasing"
	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// maxCandidacyPause is the longest time between the candidacies of a node that keeps failing.
const maxCandidacyPause = 10 * time.Second

// setbacks counts this node's candidacies that have failed or were handed over. The count survives changes of Raft
// leadership, because nodes that pass it back and forth would otherwise never slow down.
type setbacks struct {
	count   int
	last    time.Time // when the last of them started
	primary uint64    // the epoch of the latest primary at that time
	alive   []string  // the members that were alive at that time
}

// pause returns the time from the last candidacy to the next. One setback is normal in a healthy failover.
func (s setbacks) pause() time.Duration {
	if s.count < 2 {
		return 0
	}
	return backoff.Delay(time.Second, maxCandidacyPause, s.count-2)
}

// backOff delays the next candidacy of this Raft leader. It starts over if there has been a primary since the last
// setback or a member has returned. It returns the state to store if the next candidacy fails too.
func (c *Cluster) backOff(ctx context.Context) setbacks {
	for {
		now := setbacks{last: time.Now(), primary: c.State().Primary.Epoch}
		for _, m := range c.State().Permanent() {
			if c.Alive(m.ID) {
				now.alive = append(now.alive, m.ID)
			}
		}
		returned := slices.ContainsFunc(now.alive, func(id string) bool { return !slices.Contains(c.setbacks.alive, id) })
		if returned || now.primary != c.setbacks.primary {
			c.setbacks = now
		}
		pause := c.setbacks.pause()
		if c.RemovalPending() { // the removal may be what lets the candidacy succeed
			pause = min(pause, time.Second)
		}
		due := time.Since(c.setbacks.last) >= pause && time.Since(c.resignations.last) >= c.resignations.pause()
		if due || !backoff.Sleep(ctx, 100*time.Millisecond) {
			now.count = c.setbacks.count + 1
			return now
		}
		if c.Role() != RoleCandidate {
			c.setRole(RoleCandidate, c.State().Epoch, "backing off after failed candidacies")
		}
	}
}

// noteResignation records that the databases have ended a term that lasted for the given time. A series of short
// terms delays this node's candidacies. It has its own count, because each promotion resets the setbacks.
func (c *Cluster) noteResignation(epoch uint64, lasted time.Duration) {
	r := c.resignations
	// A sole voter disturbs no other node, and Run paces its attempts.
	if lasted > maxCandidacyPause || time.Since(r.last) > handOverBackoff || c.SoleVoter() {
		r.count = 0
	}
	r.count, r.last = r.count+1, time.Now()
	c.mu.Lock()
	c.resignations = r
	c.mu.Unlock()
	if r.pause() > 0 {
		c.noteFailure(failedCandidacy{Epoch: epoch, Node: c.Name(),
			Error: fmt.Sprintf("an error ended its last %d terms right after the promotion; see its log", r.count)})
	}
}

// priority returns the priority to report to other candidates. A node that keeps resigning ranks last, because they
// would otherwise hand over to it again and again.
func (c *Cluster) priority() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := c.resignations; r.pause() > 0 && time.Since(r.last) < handOverBackoff {
		return math.MinInt32
	}
	return c.config.Priority
}

// failedCandidacy describes a failed attempt to become primary. The next candidate passes it on to the voters.
type failedCandidacy struct {
	Epoch uint64 `json:"epoch"`
	Node  string `json:"node"` // the candidate's name
	Error string `json:"error"`
}

// noteFailure records f if it is the newest failure, and returns the newest one that no primary has followed.
func (c *Cluster) noteFailure(f failedCandidacy) failedCandidacy {
	primary := c.State().Primary.Epoch
	c.mu.Lock()
	defer c.mu.Unlock()
	if f.Epoch > c.failure.Epoch {
		c.failure = f
	}
	if c.failure.Epoch < primary {
		c.failure = failedCandidacy{}
	}
	return c.failure
}

// ElectionError returns why the last failed candidate did not become primary. It returns nil if this node knows of no
// failure since the last promotion.
func (c *Cluster) ElectionError() error {
	if f := c.noteFailure(failedCandidacy{}); f.Epoch != 0 {
		return fmt.Errorf("%s could not become primary in epoch %d: %s", f.Node, f.Epoch, f.Error)
	}
	return nil
}

// abort handles this node's failure to become primary. If another node has a chance, it passes Raft leadership on.
// Otherwise it keeps the leadership, which lets the other nodes prepare their replicas undisturbed.
func (d *candidate) abort(ctx context.Context, err error) error {
	c := d.c
	if ctx.Err() != nil {
		return c.ignoreIfCanceled(ctx, err)
	}
	c.noteFailure(failedCandidacy{Epoch: d.epoch, Node: c.Name(), Error: fmt.Sprintf("%.1000s", err)})
	if errors.Is(err, promote.ErrNoMajority) || errors.Is(err, leasing.ErrPromised) {
		return err
	}
	c.setbacks = d.ifFailed
	for _, heir := range d.heirs(err) {
		c.logger.Info("hand over candidacy", "to", c.NameOf(heir), "reason", err)
		transferErr := c.transfer(ctx, heir)
		if !errors.Is(transferErr, consensus.ErrTarget) {
			c.handOvers[heir] = handOver{time.Now(), d.epoch}
		}
		if transferErr == nil || ctx.Err() != nil {
			break
		}
		c.logger.Info("keep leading", "reason", transferErr)
	}
	return err
}

// heirs returns the voters that may succeed where this candidate has failed with err. A node that refused to send its
// commits comes first, because it can use them itself. Nodes that were tried recently come last, so that each gets a
// turn.
func (d *candidate) heirs(err error) []string {
	c, s := d.c, d.c.State()
	heirs := slices.DeleteFunc(slices.Clone(c.VotingHosts()), func(id string) bool {
		declines, responded := d.declines[id]
		return id == c.Self() || declines || !s.MayBePrimary(id) || !responded && (s.Nodes[id].NoPromote || !c.Alive(id))
	})
	source, _ := errors.AsType[*SourceError](err)
	tried := c.failedHandOvers()
	rank := func(id string) uint64 {
		switch _, responded := d.declines[id]; {
		case slices.Contains(tried, id):
			return 3 + c.handOvers[id].epoch
		case source != nil && source.Node == id:
			return 0
		case responded:
			return 1
		}
		return 2
	}
	slices.SortStableFunc(heirs, func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })
	return heirs
}
