package adaptive

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/promise"
)

const (
	methodSetting = "cluster.timing"  // sent by the leader to request a member's timing setting
	methodStalled = "cluster.stalled" // sent to the leader by a former primary whose lease renewals were late
)

// Config holds the dependencies of a [Controller].
type Config struct {
	Timing member.Timing // this node's configured timing, before any adaptation
	Quiet  time.Duration // how long renewals must stay fast before the lease is shortened
	Voter  *promise.Voter
	Logger *slog.Logger
}

// Controller runs adaptive timing on one node. It is safe for concurrent use.
type Controller struct {
	member  *member.Member
	config  Config
	started time.Duration
	// The stalls channel queues at most one report for the Raft leader. A report says that this node lost the
	// primary role because a lease renewal was late.
	stalls chan stall

	mu          sync.Mutex         // held while the leader decides whether to change the cluster's lease timing
	settings    map[string]setting // each member's last reported timing setting, by ID; guarded by mu
	lastWarning string             // the last logged reason why the lease timing could not change; guarded by mu
}

// New returns the controller for member m. The node's uptime, which the Raft leader can query, is measured from
// this call.
func New(m *member.Member, config Config) *Controller {
	return &Controller{member: m, config: config, started: clock.Now(), stalls: make(chan stall, 1),
		settings: map[string]setting{}}
}

// RegisterHandlers registers the controller's RPC methods.
func (c *Controller) RegisterHandlers() {
	c.member.Server.Handle(methodSetting, member.Method(func(context.Context, string, member.Empty) (setting, error) {
		return c.ownSetting(), nil
	}))
	member.AnswerAtLeader(c.member, methodStalled, c.raiseAfter)
}

// Run applies the cluster's timing level, a preset of lease and Raft timeouts, to this node until ctx is done.
//
// A late lease renewal can cost this node the primary role. Run then reports the delay to the Raft leader,
// which may lengthen the lease; see [Controller.Deposed].
func (c *Controller) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { c.reportStalls(ctx) })
	wg.Go(func() {
		c.config.Voter.KeepRecord(ctx, func() time.Duration { return c.member.Timing().Lease }, c.config.Logger)
	})
	for applied := c.config.Timing; ; {
		changed := c.member.Changed()
		if timing := c.member.Timing(); timing != applied {
			applied = timing
			// The timing has changed, so the primary may soon request longer leases. A voter may grant a longer
			// lease only after saving its duration to disk, so that it can wait out the lease after a restart.
			// Call Limit for its side effect of starting that save now.
			c.config.Voter.Limit(timing.Lease)
			if err := c.member.RetimeRaft(); err != nil {
				c.config.Logger.Error("apply timing level", "timing", timing.Level(), "error", err)
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
