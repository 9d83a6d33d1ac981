package replication

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/walstream/pull"
)

const (
	probeAttempts = 3 // the fastest attempt counts, because load only adds delay
	probeTimeout  = 3 * time.Second
	// probeGrace is how long to wait for more nodes, beyond twice the time that the nearest one took to be probed.
	probeGrace = 250 * time.Millisecond
	probeTTL   = time.Minute
	// primaryHandicap keeps the load of copies off the primary: a follower is preferred unless its delay exceeds
	// twice the primary's by this much.
	primaryHandicap = 20 * time.Millisecond
)

// proximity orders the nodes that this node can copy from by their network delay. It measures the time to open a
// connection, which takes two round trips and works with every version. It is safe for concurrent use.
type proximity struct {
	dial func(node string) pull.Dialer

	mu       vtime.Mutex // held while probing, so that all databases share the result
	delays   map[string]time.Duration
	probedAt time.Time
}

// order returns the given nodes and the primary, in the order in which to try them as the source of a copy.
func (p *proximity) order(ctx context.Context, nodes []string, primary string) []string {
	if !slices.Contains(nodes, primary) {
		nodes = append(nodes, primary)
	}
	if len(nodes) == 1 {
		return nodes
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	unknown := func(id string) bool { _, ok := p.delays[id]; return !ok }
	if time.Since(p.probedAt) > probeTTL || slices.ContainsFunc(nodes, unknown) {
		p.delays, p.probedAt = p.probe(ctx, nodes), time.Now()
	}
	return byDelay(nodes, primary, p.delays)
}

// byDelay sorts nodes by their delay, with a handicap for the primary.
func byDelay(nodes []string, primary string, delays map[string]time.Duration) []string {
	cost := func(id string) time.Duration {
		if id == primary {
			return 2*delays[id] + primaryHandicap
		}
		return delays[id]
	}
	slices.SortStableFunc(nodes, func(a, b string) int { return cmp.Compare(cost(a), cost(b)) })
	return nodes
}

// probe measures the delay to all nodes concurrently. It does not wait for nodes that are much farther away than the
// nearest. A node that was never reached gets the delay probeTimeout.
func (p *proximity) probe(ctx context.Context, nodes []string) map[string]time.Duration {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var (
		start   = time.Now()
		results = make([]time.Duration, len(nodes))
		probes  sync.WaitGroup
		nearest = sync.OnceFunc(func() { time.AfterFunc(time.Since(start)+probeGrace, cancel) })
	)
	for i, id := range nodes {
		results[i] = probeTimeout
		probes.Go(func() {
			for range probeAttempts {
				began := time.Now()
				conn, err := p.dial(id)(ctx)
				if err != nil {
					return
				}
				results[i] = min(results[i], time.Since(began))
				conn.Close()
			}
			nearest()
		})
	}
	probes.Wait()
	delays := make(map[string]time.Duration, len(nodes))
	for i, id := range nodes {
		delays[id] = results[i]
	}
	return delays
}
