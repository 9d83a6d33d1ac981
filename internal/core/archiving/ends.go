package archiving

import (
	"context"
	"slices"
	"sync"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/archiving/voterlog"
	"github.com/lsnode/lsnode/walstream"
)

// Lacking returns the databases in which a destination is ahead of a stopped node, each with its last archived
// transaction. have holds the ends of the node's logs. The result includes a voting archive's commits, and omits
// unregistered and deleted databases. Lacking reads only names of objects, so it needs no decryption key.
func Lacking(ctx context.Context, st store.Store, have map[string]walstream.Position) (map[string]walstream.TXID, error) {
	// An unmounted disk or a wrong URL would look like an archive without commits.
	reaching, cancel := context.WithTimeout(ctx, restore.ShortPatience)
	defer cancel()
	if _, err := st.Stat(reaching, layout.ClusterKey); err != nil {
		return nil, err
	}
	held, err := voterlog.Ends(ctx, st)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	lacking := map[string]walstream.TXID{}
	compare := func(name string, end walstream.Position) {
		if end.TXID > have[name].TXID || end.Epoch > have[name].Epoch { // in a later epoch, equal TXIDs can be other commits
			lacking[name] = max(lacking[name], end.TXID)
		}
	}
	err = eachDatabase(ctx, st, func(ctx context.Context, name string) error {
		end, removed, err := archivedEnd(ctx, st, name)
		mu.Lock()
		defer mu.Unlock()
		if held[name].Compare(end) > 0 {
			return err
		}
		if delete(held, name); !removed {
			compare(name, end)
		}
		return err
	})
	for name, end := range held {
		compare(name, end)
	}
	return lacking, err
}

// archivedEnd returns the newest epoch with data and its last transaction. removed is true if the database was then
// unregistered or deleted.
func archivedEnd(ctx context.Context, st store.Store, name string) (end walstream.Position, removed bool, _ error) {
	epochs, marks, err := restore.NewSource(st, name).Marks(ctx)
	if err != nil {
		return end, false, err
	}
	for _, epoch := range slices.Backward(epochs) {
		for _, level := range layout.Levels() {
			objects, err := layout.EpochFolder(name, epoch, st.Directory()).List(ctx, st, level, 0)
			if err != nil {
				return end, false, err
			}
			for _, o := range objects {
				end = walstream.Position{Epoch: epoch, TXID: max(end.TXID, o.Max)}
			}
		}
		if !end.IsZero() {
			break
		}
	}
	if last := marks.Last(); last.Kind != layout.Registered && end.Compare(last.At) <= 0 {
		return last.At, true, nil
	}
	return end, false, nil
}
