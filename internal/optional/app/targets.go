package app

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/node/config"
)

const (
	// targetGrace is how long a proxy's target may be down on the primary, so that a restart is no problem.
	targetGrace = 30 * time.Second
	// targetProbeInterval is the pause between two attempts to connect to such a target.
	targetProbeInterval = time.Second
)

// targetRemedy is the advice for [Proxies.downTargets].
const targetRemedy = "start its service there, or run lsnode switchover; without --exec, this causes no failover"

// targetProbe observes a proxy's target that lsnode does not run. It connects only after a request on the primary has
// failed to, so a working application sees no extra connections.
type targetProbe struct {
	address string
	failed  chan *role.Session // receives the term in which a request could not connect; buffered
	down    atomic.Bool        // every attempt has failed for targetGrace
}

// newTargetProbes returns a probe for each proxy, unless the supervisor observes the application.
func newTargetProbes(cfg *config.Config) (all []*targetProbe) {
	if cfg.Exec != "" {
		return nil
	}
	for _, route := range cfg.Proxies {
		all = append(all, &targetProbe{address: route.Target, failed: make(chan *role.Session, 1)})
	}
	return all
}

// run probes the target after each failed request, until ctx is done.
func (t *targetProbe) run(ctx context.Context, log *slog.Logger) {
	for {
		select {
		case term := <-t.failed:
			probing, cancel := term.Within(ctx)
			t.probe(probing, log)
			cancel()
		case <-ctx.Done():
			return
		}
	}
}

// probe returns when the target accepts a connection, or ctx is done.
func (t *targetProbe) probe(ctx context.Context, log *slog.Logger) {
	defer t.down.Store(false)
	for began := time.Now(); backoff.Sleep(ctx, targetProbeInterval); {
		conn, err := network.From(ctx).Dial(ctx, net.Dialer{Timeout: statusTimeout}, t.address)
		if err == nil {
			_ = conn.Close() // nothing was sent
			return
		}
		if ctx.Err() == nil && time.Since(began) >= targetGrace && !t.down.Swap(true) {
			log.Error("the primary's application accepts no connections; "+targetRemedy, "target", t.address, "error", err)
		}
	}
}

// dialFailed starts to probe the target of the given proxy, if this node is primary.
func (p *Proxies) dialFailed(proxy int) {
	term := p.Roles.Session()
	if term == nil || len(p.targets) == 0 {
		return
	}
	select {
	case p.targets[proxy].failed <- term:
	default: // a probe is already due
	}
}

// downTargets returns the addresses of the targets that have accepted no connection for targetGrace in this node's
// current term as primary.
func (p *Proxies) downTargets() (addresses []string) {
	for _, t := range p.targets {
		if t.down.Load() {
			addresses = append(addresses, t.address)
		}
	}
	return addresses
}
