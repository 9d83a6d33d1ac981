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

// ownedFor is how long it is believed that the archive is still this cluster's:
// an operator may have given it to another one meanwhile.
const ownedFor = time.Minute

// Place is a place of the archive as this node writes to it, for all its terms.
type Place struct {
	all    *Archives
	url    string
	number int // in the configuration; 0: the first one

	mu    sync.Mutex
	store store.Store // nil: not opened yet; guarded by mu
	owned time.Time   // when it was seen to be this cluster's; guarded by mu
	tried bool        // it keeps conditions on writes; guarded by mu

	members []owner.Member // that it names; guarded by mu
	epoch   uint64         // that it knows of; guarded by mu
}

// get returns the store once it is shown that this cluster may write to it, and that
// it keeps conditions on writes: it may be another one than that in which the archive
// was begun. An archive that is nobody's becomes this cluster's by that.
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
		// From now on a directory without the owner's object is not the archive: its disk is not mounted.
		here, err := opener.Open(ctx, s.url, opener.Options{Observer: s.all.CountRequest, Keys: s.all.seals,
			Anchor: layout.ClusterKey})
		if err != nil {
			return nil, err
		}
		s.store, s.tried = here, true
	}
	return s.store, nil
}

// knownPath is the file with the URL of the first place to which this node has written: earlier
// versions know no other.
func (s *Place) knownPath() string { return filepath.Join(s.all.Config.DataDir, "archive", "known") }

// knownBeside is the file with a URL that has no place in that one.
func (s *Place) knownBeside(url string) string { return s.knownPath() + "-" + fanout.ID(url) }

// known returns the file that says that this node has written to the place; "": none does.
func (s *Place) known(st store.Store) string {
	for _, path := range []string{s.knownPath(), s.knownBeside(st.URL())} {
		if known, err := os.ReadFile(path); err == nil && string(known) == st.URL() {
			return path
		}
	}
	return ""
}

// unexpected returns the error for a place that is nobody's although this node has written to it, as
// the file "known" says: its disk is not mounted, or it was lost, and what is written there would be
// no continuation.
func unexpected(st store.Store, known string, err error) error {
	if !errors.Is(err, owner.ErrNone) {
		return err
	}
	return fmt.Errorf("archive %s is empty, and this node has written there: is its disk mounted? Nothing is written until it is back; "+
		"if it was emptied on purpose, remove %s, and it is begun anew", st.URL(), known)
}

// know remembers that this node may write to the place from now on.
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
	// Another place may have been the first one, and be one still.
	if before, err := os.ReadFile(s.knownPath()); err == nil && len(before) > 0 {
		if err := durable.Replace(s.knownBeside(string(before)), before); err != nil {
			return err
		}
	}
	return durable.Replace(s.knownPath(), []byte(st.URL()))
}

// Through has this node write to the first place through a store that wraps it, until undo: to see
// what a store does that is slow, or fails.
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
