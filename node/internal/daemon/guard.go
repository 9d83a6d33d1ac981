package daemon

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/guard"
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/core/metrics"
	"github.com/lsnode/lsnode/internal/sys/background"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/node/api"
)

// errGuardFenced ends this node's term as primary. It means that the node's guard process considered the node
// dead or hung, and made its databases read-only.
var errGuardFenced = errors.New("the guard fenced the databases because this node did not renew its lease in time")

// guardPollInterval is how often a primary checks whether its guard process has made the databases read-only.
const guardPollInterval = 200 * time.Millisecond

// guardMonitor runs this node's guard process and reports on it. The guard's client is in shared, for the databases.
type guardMonitor struct {
	cfg     *Config
	log     *slog.Logger
	cluster *cluster.Cluster
	metrics *metrics.Metrics
	shared  *dbfile.Shared

	err error // why the guard process could not be set up; nil if there was no error
}

// open sets up the state that this node shares with its guard process. If that fails, the node runs
// without a guard.
func (m *guardMonitor) open() {
	if len(m.cfg.Guard) == 0 {
		return
	}
	c, err := guard.Open(guard.Config{
		Command: m.cfg.Guard, Node: m.cluster.Self(), DataDir: m.cfg.DataDir, Timing: m.cluster.Timing(), Output: os.Stderr,
		Logger: m.log,
	})
	if err != nil {
		m.log.Error("this node has no guard; if it dies or hangs, failover waits for its lease to expire, "+
			"and local applications may continue to write",
			"error", err)
		m.err = err
		return
	}
	m.shared.Guard = c
	if late := c.Status().Late; late.Count > 0 {
		m.log.Warn("this node's guard has fenced databases too late in the past; "+
			"check the quarantine for commits made during the delay",
			"times", late.Count, "worst", late.Worst, "last", late.Last)
	}
}

// start runs the guard, a watchdog process that makes the databases read-only if this node dies or hangs.
// The returned function stops the guard. Call it only after the node has made the databases read-only itself,
// because they need the guard until then.
func (m *guardMonitor) start() (end func()) {
	if m.shared.Guard == nil {
		return func() {}
	}
	return background.Run(func(ctx context.Context) { _ = m.shared.Guard.Run(ctx) }, m.updateVoters)
}

// updateVoters keeps this node's guard process informed of the current voters. If the node dies or hangs,
// the guard blocks writes and tells the voters, so that they can elect a new primary before the lease expires.
func (m *guardMonitor) updateVoters(ctx context.Context) {
	for {
		changed := m.cluster.Changed()
		if err := m.shared.Guard.Voters(m.cluster.Peers()); err != nil {
			m.log.Warn("cannot send the list of voters to the guard", "error", err)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// watch blocks until this node's guard process has made the databases read-only in the given epoch, and
// then returns errGuardFenced. It returns nil if ctx is done first.
func (m *guardMonitor) watch(ctx context.Context, epoch uint64) error {
	for !m.shared.Guard.Fenced(epoch) {
		interval := guardPollInterval
		if m.cluster.SoleVoter() { // Its lease does not expire.
			interval = time.Second
		}
		if !backoff.Until(ctx, coalesce.After(interval)) {
			return nil
		}
	}
	m.metrics.GuardFences.Inc()
	m.shared.Events.Add(events.Event{Type: events.Guard, Change: events.ChangeFenced, Epoch: epoch,
		Reason: errGuardFenced.Error()})
	return errGuardFenced
}

// status returns the status of this node's guard process.
func (m *guardMonitor) status() api.Guard {
	s := m.shared.Guard.Status()
	g := api.Guard{PID: s.PID, Restarts: s.Restarts, Late: s.Late.Count,
		LateMS: float64(s.Late.Worst.Microseconds()) / 1000}
	if s.Late.Count > 0 {
		g.LateAt = s.Late.Last.UTC().Format(time.RFC3339Nano)
	}
	switch {
	case m.err != nil:
		return api.Guard{State: api.GuardAbsent, Error: m.err.Error()}
	case m.shared.Guard == nil:
		return api.Guard{State: api.GuardOff}
	case s.Alive:
		g.State = api.GuardAlive
	default:
		g.State, g.Error = api.GuardAbsent, s.Err
	}
	return g
}
