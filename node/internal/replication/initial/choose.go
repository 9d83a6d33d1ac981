package initial

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
)

// pollInterval is how often to check whether the file that the operator chose has become the cluster's
// database.
const pollInterval = 20 * time.Millisecond

// Choose carries out an operator's choice of a node, given by name or ID. When a database is added to the
// cluster, several hosts may already have a file for it. Choose selects that node's file for every database
// that awaits such a decision. The primary then switches over to the node. Choose returns once the files have
// become the cluster's databases.
//
// It does nothing and returns nil if no decision is pending, or if the node is unknown, is down or cannot
// become primary.
func (f *Files) Choose(ctx context.Context, node string) error {
	s := f.Cluster.State()
	m, ok := s.Find(node)
	switch {
	case !ok || !eligible(m) && m.ID != s.Primary.Node:
		return nil
	case m.ID == f.Cluster.Self():
		return f.chooseOwn(ctx)
	// The node that the operator chose is down. Return no error, because the caller next attempts a switchover
	// to that node and reports the failure then.
	case !f.Cluster.Alive(m.ID):
		return nil
	// The RPC below tells a node that the operator wants its files to be used for new databases. Skip it if no
	// database awaits that decision. A witness stores no databases and cannot tell, so it always sends the RPC.
	case !f.Config.Witness && !slices.ContainsFunc(f.Databases.All(), comparing):
		return nil
	}
	return f.call(ctx, m.ID, methodChoose, member.Empty{}, nil)
}

// comparing reports whether the hosts are still comparing their existing files to choose the initial content of
// the new database d. It also returns true if the stored record of that comparison cannot be read.
func comparing(d *database.Database) bool {
	c, err := d.Comparison()
	return c != nil || err != nil
}

// chooseOwn selects this node's file as the initial content of each new database whose content is still
// undecided, and waits until the decisions are made. It skips a database for which several hosts have files but
// this node has none.
func (f *Files) chooseOwn(ctx context.Context) error {
	var chosen []*database.Database
	for _, d := range f.Databases.All() {
		c, err := d.Comparison()
		if err != nil {
			return err
		}
		if c != nil && (!c.Several || d.Unadopted(ctx)) {
			defer f.Prefer(d.Name)()
			chosen = append(chosen, d)
		}
	}
	for _, d := range chosen {
		for comparing(d) {
			if !backoff.Sleep(ctx, pollInterval) {
				return fmt.Errorf("wait until %s is adopted (lsnode status shows its state): %w", d.Path, ctx.Err())
			}
		}
	}
	return nil
}

// Prefer selects this host's file as the initial content of a new database, until done is called. The choice
// lasts only as long as the operator's command runs, so a command that failed has no effect later.
func (f *Files) Prefer(name string) (done func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.chosen[name]++
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.chosen[name]--; f.chosen[name] == 0 {
			delete(f.chosen, name)
		}
	}
}

func (f *Files) isChosen(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.chosen[name] > 0
}
