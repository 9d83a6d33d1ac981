package demo

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

// view periodically displays each node's role, position and lag until it is stopped.
type view struct {
	scenario *scenario
	cancel   context.CancelFunc
	done     sync.WaitGroup
}

func newView(s *scenario) *view {
	ctx, cancel := context.WithCancel(context.Background())
	v := &view{scenario: s, cancel: cancel}
	v.done.Go(func() { v.run(ctx) })
	return v
}

// stop ends the periodic display and waits for its goroutine to exit. On a terminal, the status table is
// erased. stop may be called more than once.
func (v *view) stop() {
	v.cancel()
	v.done.Wait()
}

func (v *view) run(ctx context.Context) {
	every := 2 * time.Second
	if v.scenario.screen.terminal {
		every = 200 * time.Millisecond
		defer v.scenario.screen.draw(nil)
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			v.scenario.screen.draw(v.table(ctx))
		}
	}
}

// table returns the status lines: on a terminal, a header and one line per node; otherwise a single summary
// line.
func (v *view) table(ctx context.Context) []string {
	var lines []string
	const format = "         %-4s  %-10s %6s %8s %10s %12s %12s %14s"
	if v.scenario.screen.terminal {
		lines = append(lines, "", fmt.Sprintf(format, "node", "role", "epoch", "commit", "lag", "behind", "bank wrote",
			"reader checked"))
	}
	var plain []string
	for _, n := range v.scenario.Nodes {
		row := v.row(ctx, n)
		lines = append(lines, strings.TrimRight(fmt.Sprintf(format, row...), " "))
		plain = append(plain, fmt.Sprintf("%s %s %s lag %s", row[0], row[1], row[3], row[4]))
	}
	if !v.scenario.screen.terminal {
		return []string{"         " + strings.Join(plain, " | ")}
	}
	return lines
}

func (v *view) row(ctx context.Context, n *testcluster.Node) []any {
	if !n.Running() {
		return []any{n.Name, "dead", "", "-", "-", "", "", ""}
	}
	s, err := n.Status(ctx)
	if err != nil {
		return []any{n.Name, "silent", "", "-", "-", "", "", ""}
	}
	d := s.Database(testcluster.DatabaseName)
	lag, behind := fmt.Sprintf("%.2f ms", d.LagMS), fmt.Sprint(d.LagTXIDs)
	if s.Role == "primary" {
		lag, behind = "-", ""
	}
	return []any{n.Name, s.Role, fmt.Sprint(s.Epoch), number(d.TXID), lag, behind, v.count(v.scenario.writers, n),
		v.count(v.scenario.readers, n)}
}

func (v *view) count(apps map[string]*app.Child, n *testcluster.Node) string {
	v.scenario.screen.mu.Lock()
	c := apps[n.Name]
	v.scenario.screen.mu.Unlock()
	if c == nil {
		return "-"
	}
	return fmt.Sprint(c.Last().Count)
}

// number converts a hexadecimal TXID to decimal, or returns "-" if it is invalid.
func number(txid string) string {
	var n uint64
	if _, err := fmt.Sscanf(txid, "%x", &n); err != nil {
		return "-"
	}
	return fmt.Sprint(n)
}
