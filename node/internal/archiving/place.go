package archiving

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	opener "github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/node/internal/archiving/fanout"
	"github.com/lsnode/lsnode/walstream/durable"
)

// ownershipTTL is how long a successful ownership check of a destination is trusted. An operator may hand
// the destination to another cluster at any time.
const ownedFor = time.Minute

// destination is this node's write access to one destination of the archive. It outlives individual terms.
type Place struct {
	all    *Archives
	url    string
	number int // position in the configuration, starting at 0

	mu    sync.Mutex
	store store.Store // nil until opened; guarded by mu
	owned time.Time   // last successful ownership check; guarded by mu
	tried bool        // the store passed the conditional write check; guarded by mu

	members []owner.Member // members as of the last ownership check; guarded by mu
	epoch   uint64         // epoch as of the last ownership check; guarded by mu
}

// writableStore returns the store after verifying that this cluster may write to it and that it enforces
// conditional writes. The second check is needed because the archive may have been created in a different
// store. An unowned destination is claimed for this cluster, unless a marker file shows that this node has
// used it before.
func (s *Place) get(ctx context.Context) (_ store.Store, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.store == nil {
		if s.store, err = s.all.OpenStore(ctx, s.url); err != nil {
			return nil, err
		}
	}
	now, members := s.all.Cluster.State(), s.all.members()
	epoch := now.Primary.Epoch
	if time.Since(s.owned) > ownedFor || epoch != s.epoch || !slices.Equal(s.members, members) {
		known := s.known(s.store)
		expect := owner.Expect{There: known != "", Fresh: s.all.Policy().Retention / 2, Recovery: s.all.recovery()}
		err := owner.Keep(ctx, s.store, s.all.Cluster.ID(), now.Began(), epoch, members, expect, s.all.Keys()...)
		if beyond := new(owner.BeyondError); errors.As(err, &beyond) {
			return nil, errors.Join(err, s.all.Cluster.GoBeyond(ctx, beyond.Epoch))
		}
		if errors.Is(err, owner.ErrOutlived) {
			s.all.Cluster.CheckRecovery(ctx)
		}
		if err = unexpected(s.store, known, err); err != nil {
			return nil, err
		}
		if err := s.all.shareFloor(ctx, s.store); err != nil {
			return nil, err
		}
		s.owned, s.members, s.epoch = time.Now(), members, epoch
	}
	if !s.tried {
		if err := store.Check(ctx, s.store); err != nil {
			return nil, err
		}
		if err := s.know(s.store); err != nil {
			return nil, err
		}
		// From now on, treat a directory without the owner record as an unmounted disk and not as the archive.
		here, err := opener.Open(ctx, s.url, opener.Options{Observer: s.all.CountRequest, Keys: s.all.seals,
			Anchor: layout.ClusterKey})
		if err != nil {
			return nil, err
		}
		s.store, s.tried = here, true
	}
	return s.store, nil
}

// markerPath returns the path of the marker file for the first destination. A marker file holds the URL of
// a destination that this node has written to. Earlier versions read only this marker.
func (s *Place) knownPath() string { return filepath.Join(s.all.Config.DataDir, "archive", "known") }

// extraMarkerPath returns the path of the marker file for any other destination.
func (s *Place) knownBeside(url string) string { return s.knownPath() + "-" + fanout.ID(url) }

// findMarker returns the path of the marker file that records a write by this node to st, or "" if there is
// none.
func (s *Place) known(st store.Store) string {
	for _, path := range []string{s.knownPath(), s.knownBeside(st.URL())} {
		if known, err := os.ReadFile(path); err == nil && string(known) == st.URL() {
			return path
		}
	}
	return ""
}

// explainMissingOwner replaces [owner.ErrNone] with an error for the operator, and returns other errors
// unchanged. If the marker file shows that this node has written to a destination that now has no owner,
// the disk is unmounted or its content was lost, and new uploads would not continue the archive.
func unexpected(st store.Store, known string, err error) error {
	if !errors.Is(err, owner.ErrNone) {
		return err
	}
	return fmt.Errorf("archive %s is empty, and this node has written there: is its disk mounted? Nothing is written until it is back; "+
		"if it was emptied on purpose, remove %s, and it is begun anew", st.URL(), known)
}

// writeMarker durably records that this node writes to st.
func (s *Place) know(st store.Store) error {
	if s.known(st) != "" {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(s.knownPath()), 0o700); err != nil {
		return fmt.Errorf("remember the archive: %w", err)
	}
	if s.number > 0 {
		return durable.Replace(s.knownBeside(st.URL()), []byte(st.URL()))
	}
	// Preserve the marker of the previous first destination, which may still be configured.
	if before, err := os.ReadFile(s.knownPath()); err == nil && len(before) > 0 {
		if err := durable.Replace(s.knownBeside(string(before)), before); err != nil {
			return err
		}
	}
	return durable.Replace(s.knownPath(), []byte(st.URL()))
}

// WrapStore routes this node's writes to the first destination through wrap until undo is called. Tests use
// it to simulate a slow or failing store.
func (a *Archives) Through(ctx context.Context, wrap func(store.Store) store.Store) (undo func(), err error) {
	s := a.places[0]
	as, err := s.get(ctx)
	if err != nil {
		return nil, err
	}
	use := func(st store.Store) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.store = st
	}
	use(wrap(as))
	return func() { use(as) }, nil
}
