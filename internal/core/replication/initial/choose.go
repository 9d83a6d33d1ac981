package initial

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// pollInterval is how often to check whether the file that the operator chose has become the cluster's
// database.
const pollInterval = 20 * time.Millisecond

// Choose applies the operator's choice of the node whose files become the initial content of new databases. The
// node is given by name or ID. Choose waits until the choice takes effect. The node may become primary as a
// result, because only a primary can start replicating a file.
//
// Choose skips a database in two cases:
//   - The cluster has already picked a file for it.
//   - The chosen node has no data for it, but several other hosts do.
//
// Choose does nothing and returns nil if no database awaits a choice, or if the node is unknown, is down or
// cannot become primary.
func (f *Files) Choose(ctx context.Context, node string) error {
	s := f.Cluster.State()
	m, ok := s.Find(node)
	switch {
	case !ok || !eligible(m) && m.ID != s.Primary.Node:
		return nil
	case m.ID == f.Cluster.Self():
		return f.chooseOwn(ctx)
	// The node is down. Leave the error to the switchover that the caller attempts next.
	case !f.Cluster.Alive(m.ID):
		return nil
	// The RPC below tells node m to offer its own files as the initial content of new databases. Skip the RPC
	// if no local database is waiting for initial content. If the local node is a witness, it has no databases
	// to check, so always send the RPC.
	case !f.Config.Witness && !slices.ContainsFunc(f.Databases.All(), comparing):
		return nil
	}
	return f.call(ctx, m.ID, methodChoose, member.Empty{}, nil)
}

// comparing reports whether the hosts are still comparing their existing files to choose the initial content of
// the new database d. It also returns true if the stored record of that comparison cannot be read.
func comparing(d *database.Database) bool {
	c, err := d.Unadopted.Comparison()
	return c != nil || err != nil
}

// chooseOwn proposes this node's file as the initial content of each new database that has none yet. It then
// waits until the primary has picked a file for each of those databases.
//
// If several other hosts have data for a database and this node has none, the proposal would not say whose data
// to use. chooseOwn skips such a database.
func (f *Files) chooseOwn(ctx context.Context) error {
	var chosen []*database.Database
	for _, d := range f.Databases.All() {
		c, err := d.Unadopted.Comparison()
		if err != nil {
			return err
		}
		if c != nil && (!c.Several || d.Unadopted.IsCandidate(ctx)) {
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

// Prefer makes a new database start from this host's file rather than another host's. The preference lasts only
// until done is called, so that a failed operation has no later effect.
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
