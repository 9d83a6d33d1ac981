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
	methodSetting = "cluster.timing"  // leader to every member: its timing setting
	methodStalled = "cluster.stalled" // deposed primary to the leader
)

// Config holds the dependencies of a [Controller].
type Config struct {
	Timing member.Timing // this node's configured timing, before any adaptation
	Quiet  time.Duration // how long renewals must stay fast before the level drops
	Voter  *promise.Voter
	Logger *slog.Logger
}

// Controller runs adaptive timing on one node. It is safe for concurrent use.
type Controller struct {
	member  *member.Member
	config  Config
	started time.Duration
	stalls  chan stall // holds at most one unreported stall

	mu          sync.Mutex         // held while the leader decides on a change
	settings    map[string]setting // the last response of each member, by ID; guarded by mu
	lastWarning string             // why the level could not change, as last logged; guarded by mu
}

// New returns a member's controller. The uptime that it reports counts from this call.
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

// Run applies the cluster's level to this node and reports this node's stalls, until ctx ends.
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
			c.config.Voter.Limit(timing.Lease) // have the longer lease stored on disk before the first renewal needs it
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
