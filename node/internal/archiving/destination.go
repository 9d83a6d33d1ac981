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
const ownershipTTL = time.Minute

// destination is this node's write access to one destination of the archive. It is reused across the node's
// terms as primary.
type destination struct {
	archives *Archives
	url      string
	index    int // position in the configuration, starting at 0

	mu             sync.Mutex
	store          store.Store // nil until opened; guarded by mu
	ownerCheckedAt time.Time   // last successful ownership check; guarded by mu
	probed         bool        // the store passed the conditional write check; guarded by mu

	members []owner.Member // cluster members as of the last successful ownership check; guarded by mu
	epoch   uint64         // epoch as of the last successful ownership check; guarded by mu
}

// writableStore returns the store after verifying that this cluster may write to it and that it enforces
// conditional writes. The second check is needed even for an existing archive, which may have been copied
// from a different store.
//
// A destination without an owner is normally claimed for this cluster. But if a local marker file shows that
// this node has seen the archive there before, writableStore fails, because the disk may just be unmounted.
func (s *destination) writableStore(ctx context.Context) (store.Store, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.writableStoreLocked(ctx, false)
}

// writableStoreLocked implements writableStore. If newDisk is set, it claims a destination without an owner
// even if there is a marker file.
func (s *destination) writableStoreLocked(ctx context.Context, newDisk bool) (_ store.Store, err error) {
	if s.store == nil {
		if s.store, err = s.archives.OpenStore(ctx, s.url); err != nil {
			return nil, err
		}
	}
	now, members := s.archives.Cluster.State(), s.archives.members()
	epoch := now.Primary.Epoch
	if time.Since(s.ownerCheckedAt) > ownershipTTL || epoch != s.epoch || !slices.Equal(s.members, members) {
		marker := s.findMarker(s.store)
		expect := owner.Expect{There: marker != "" && !newDisk, Fresh: s.archives.Policy().Retention / 2,
			Recovery: s.archives.recovery()}
		err := owner.ClaimForEpoch(ctx, s.store, s.archives.Cluster.ID(), now.Began(), epoch, members, expect,
			s.archives.Keys()...)
		if beyond := new(owner.BeyondError); errors.As(err, &beyond) {
			return nil, errors.Join(err, s.archives.Cluster.GoBeyond(ctx, beyond.Epoch))
		}
		if errors.Is(err, owner.ErrOutlived) {
			s.archives.Cluster.CheckRecovery(ctx)
		}
		if err = explainMissingOwner(s.store, err); err != nil {
			return nil, err
		}
		if err := s.archives.syncEpochFloor(ctx, s.store); err != nil {
			return nil, err
		}
		s.ownerCheckedAt, s.members, s.epoch = time.Now(), members, epoch
	}
	if !s.probed {
		if err := store.Check(ctx, s.store); err != nil {
			return nil, err
		}
		if err := s.writeMarker(s.store); err != nil {
			return nil, err
		}
		// Reopen the store so that it requires the owner record to exist. A directory without that record is then
		// treated as an unmounted disk.
		anchored, err := opener.Open(ctx, s.url, opener.Options{Observer: s.archives.CountRequest, Keys: s.archives.encryptionKeys,
			Anchor: layout.ClusterKey})
		if err != nil {
			return nil, err
		}
		s.store, s.probed = anchored, true
	}
	return s.store, nil
}

// markerPath returns the path of the marker file for the first destination. A marker file holds the URL of a
// destination where this node has written or seen the archive. Earlier lsnode versions read only this marker
// file.
func (s *destination) markerPath() string {
	return filepath.Join(s.archives.Config.DataDir, "archive", "known")
}

// extraMarkerPath returns the path of the marker file for a destination other than the first. See
// markerPath.
func (s *destination) extraMarkerPath(url string) string {
	return s.markerPath() + "-" + fanout.ID(url)
}

// findMarker returns the path of the local marker file that shows that this node has seen the archive in st,
// or "" if there is none.
func (s *destination) findMarker(st store.Store) string {
	for _, path := range []string{s.markerPath(), s.extraMarkerPath(st.URL())} {
		if known, err := os.ReadFile(path); err == nil && string(known) == st.URL() {
			return path
		}
	}
	return ""
}

// explainMissingOwner replaces [owner.ErrNone] with advice for the operator, and returns other errors
// unchanged. ErrNone means here that the destination is empty although this node has seen the archive there
// before. So its disk is unmounted or its content was lost.
func explainMissingOwner(st store.Store, err error) error {
	if !errors.Is(err, owner.ErrNone) {
		return err
	}
	return fmt.Errorf("archive %s is empty, although it held this cluster's archive before; check that its disk is mounted; "+
		"archiving is suspended until then; "+
		`if the disk was replaced or emptied on purpose, run "lsnode snapshot DB --new-disk" on the primary`, st.URL())
}

// writeMarker durably records that st holds the archive.
func (s *destination) writeMarker(st store.Store) error {
	if s.findMarker(st) != "" {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(s.markerPath()), 0o700); err != nil {
		return fmt.Errorf("record the archive destination: %w", err)
	}
	if s.index > 0 {
		return durable.Replace(s.extraMarkerPath(st.URL()), []byte(st.URL()))
	}
	// If the file names another URL, the order of the destinations has changed. Save that URL's marker under
	// its own name, because that destination may still be configured.
	if before, err := os.ReadFile(s.markerPath()); err == nil && len(before) > 0 {
		if err := durable.Replace(s.extraMarkerPath(string(before)), before); err != nil {
			return err
		}
	}
	return durable.Replace(s.markerPath(), []byte(st.URL()))
}

// WrapStore routes this node's writes to the first destination through wrap until undo is called. Tests use
// it to simulate a slow or failing store.
func (a *Archives) WrapStore(ctx context.Context, wrap func(store.Store) store.Store) (undo func(), err error) {
	s := a.destinations[0]
	original, err := s.writableStore(ctx)
	if err != nil {
		return nil, err
	}
	use := func(st store.Store) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.store = st
	}
	use(wrap(original))
	return func() { use(original) }, nil
}
