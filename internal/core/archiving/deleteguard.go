package archiving

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	opener "github.com/lsnode/lsnode/archive/store/open"
)

// guardedStore rereads the owner before every deletion. Without conditional writes, another cluster's claim may have
// overwritten this one's after it was confirmed.
type guardedStore struct {
	store.Store
	dest *destination
}

// guardDeletes wraps the destination's store in a [guardedStore] if it has no conditional writes.
func (s *destination) guardDeletes(st store.Store) store.Store {
	if at, err := opener.Parse(s.url); err == nil && at.Unconditional {
		return guardedStore{st, s}
	}
	return st
}

// Unwrap returns the wrapped store.
func (g guardedStore) Unwrap() store.Store { return g.Store }

// Delete implements [store.Store].
func (g guardedStore) Delete(ctx context.Context, keys ...string) error {
	o, err := owner.Read(ctx, g.Store)
	if err == nil && !g.dest.undisputed(o) {
		err = fmt.Errorf("delete from archive %s: %w", g.URL(), owner.ErrOutlived)
	}
	if err != nil {
		return err
	}
	return g.Store.Delete(ctx, keys...)
}

// undisputed reports whether the record o alone shows that this cluster may delete from the destination.
func (s *destination) undisputed(o owner.Owner) bool {
	c := s.claimant(s.archives.Cluster.State())
	return c.judge(o, nil) == ruling{} && o.Cluster != "" && o.Recovered == c.Recovered
}
