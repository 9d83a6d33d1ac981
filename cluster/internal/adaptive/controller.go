package adaptive

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/internal/leaselevel"
	"github.com/lsnode/lsnode/cluster/leasing"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/internal/sys/vtime"
)

const (
	methodSetting = "cluster.timing"  // requests a member's timing setting, and measures the round trip
	methodStalled = "cluster.stalled" // sent to the leader by a former primary whose lease renewals were late
)

// Config holds the dependencies of a [Controller].
type Config struct {
	Timing member.Timing // this node's configured timing, before any adaptation
	Quiet  time.Duration // how long renewals must stay fast before the lease is shortened
	Voter  *leasing.Voter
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

	pollNow notify.Notifier // signaled to poll the members immediately
	polled  notify.Notifier // signaled after each poll, and when the speed of this node's disk changes
	// timeouts is the lease.Level to which failed elections have raised this node's Raft timers.
	timeouts atomic.Int32

	mu    sync.Mutex
	peers map[string]peer  // the members that this node polls, by ID; guarded by mu
	syncs leaselevel.Syncs // guarded by mu

	changeMu    vtime.Mutex   // held while the leader decides on a change of level; guards the fields below
	lastWarning string        // the last logged reason why the level could not change
	neededAt    time.Duration // when round trips or failed elections last called for the current level
}

// New returns the controller for member m. The node's uptime, which the Raft leader can query, is measured from
// this call.
func New(m *member.Member, config Config) *Controller {
	return &Controller{member: m, config: config, started: clock.Now(), stalls: make(chan stall, 1),
		peers: map[string]peer{}}
}

// RegisterHandlers registers the controller's RPC methods.
func (c *Controller) RegisterHandlers() {
	c.member.Server.Handle(methodSetting, member.Method(func(context.Context, string, member.Empty) (setting, error) {
		return c.ownSetting(), nil
	}))
	member.AnswerAtLeader(c.member, methodStalled, c.raiseAfter)
}

// Run applies the cluster's timing level, a preset of lease and Raft timeouts, to this node until ctx is done.
// While this node is the Raft leader, Run also adapts the level to the members' settings and round trips.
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
	wg.Go(func() { c.survey(ctx) })
	wg.Go(func() { c.lead(ctx) })
	c.runTimers(ctx)
}
