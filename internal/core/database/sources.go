package database

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"
)

const (
	// rateWindow is how long a source must have been in use before its throughput is judged.
	rateWindow = 2 * time.Second
	// fastEnough is the throughput, in bytes per second, above which no other source is tried.
	fastEnough = 10e6
	// maxTrials is how many of the nearest sources are tried, apart from the primary.
	maxTrials = 3
)

// chooseSource returns the node to copy from. The nodes are ordered by preference, and rates holds the throughput of
// those that have been measured.
//
// It takes the first node that is fast or untried. If all are slow, the limit may be this node's own link, so it takes
// the first that has at least half of the best throughput.
func chooseSource(nodes []string, primary string, rates map[string]float64) string {
	candidates := nodes[:min(len(nodes), maxTrials)]
	if slices.Contains(nodes[len(candidates):], primary) {
		candidates = append(slices.Clip(candidates), primary)
	}
	best := 0.0
	for _, id := range candidates {
		rate, tried := rates[id]
		if !tried || rate >= fastEnough {
			return id
		}
		best = max(best, rate)
	}
	return candidates[slices.IndexFunc(candidates, func(id string) bool { return 2*rates[id] >= best })]
}

// sourceMeter measures the throughput of each node from which replicas are copied. It sums over all databases, so it
// also finds a slow source if each database is small. The zero value is ready, and it is safe for concurrent use.
type sourceMeter struct {
	mu      sync.Mutex
	windows map[string]*sourceWindow
	rates   map[string]float64 // bytes per second, smoothed over completed windows
}

// sourceWindow accumulates the use of one source until it amounts to rateWindow.
type sourceWindow struct {
	open  int // connections in use
	at    time.Time
	busy  time.Duration // time until at during which a connection was in use
	bytes int
}

// record adds received bytes to a node's account, and changes its number of connections by opened.
func (m *sourceMeter) record(node string, opened, bytes int, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.windows == nil {
		m.windows, m.rates = map[string]*sourceWindow{}, map[string]float64{}
	}
	w := m.windows[node]
	if w == nil {
		w = &sourceWindow{}
		m.windows[node] = w
	}
	if now.After(w.at) {
		if w.open > 0 {
			w.busy += now.Sub(w.at)
		}
		w.at = now
	}
	if w.open, w.bytes = w.open+opened, w.bytes+bytes; w.busy < rateWindow {
		return
	}
	rate := float64(w.bytes) / w.busy.Seconds()
	if before, ok := m.rates[node]; ok {
		rate = (2*before + rate) / 3 // one stall must not discredit a source
	}
	m.rates[node], w.busy, w.bytes = rate, 0, 0
}

func (m *sourceMeter) choose(nodes []string, primary string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return chooseSource(nodes, primary, m.rates)
}

// dialSource connects to the best of the given nodes for copying the database, and returns that node's ID. If another
// node becomes the better choice, the connection is closed. The download then dials again and resumes there.
func (f *Follower) dialSource(ctx context.Context, nodes []string) (_ net.Conn, node string, err error) {
	meter, primary := &f.Upstream.meter, f.Upstream.Primary
	node, start := meter.choose(nodes, primary), time.Now()
	meter.record(node, 1, 0, start)
	conn, err := f.Upstream.Dial(node)(ctx)
	if err != nil {
		meter.record(node, -1, 0, time.Now())
		return nil, node, err
	}
	ctx, cancel := context.WithCancel(ctx)
	go func() { // exits when the connection is closed
		defer func() { meter.record(node, -1, 0, time.Now()) }()
		tick := time.NewTicker(rateWindow / 8)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			meter.record(node, 0, 0, time.Now())
			if next := meter.choose(nodes, primary); next != node && !f.Database.nearlyCopied(time.Since(start)) {
				f.Database.Logger.Info("the source of the copy is slow; continuing from another node",
					"database", f.Database.Name, "slow", node, "node", next)
				conn.Close()
				return
			}
		}
	}()
	counted := &watchedConn{Conn: conn, onRead: func(n int) { meter.record(node, 0, n, time.Now()) }}
	return &cancelingConn{counted, cancel}, node, nil
}

// nearlyCopied reports whether the download that has run for the given time will end too soon to gain from another
// source.
func (d *Database) nearlyCopied(elapsed time.Duration) bool {
	p := d.Progress.Status(d.Name, d.Path, time.Now()).Progress
	return p != nil && elapsed.Seconds()*float64(p.Total-p.Done) < rateWindow.Seconds()*float64(p.Done)
}

// cancelingConn cancels a context when it is closed.
type cancelingConn struct {
	net.Conn
	cancel context.CancelFunc
}

func (c *cancelingConn) Close() error {
	c.cancel()
	return c.Conn.Close()
}
