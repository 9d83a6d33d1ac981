package archiving

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/archive/fanout"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/policy"
	"github.com/lsnode/lsnode/archive/store"
	opener "github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/vtime"
)

// ownershipTTL is how long the primary trusts a successful check that an archive destination belongs to this
// cluster. The check must be repeated, because an operator may hand the destination to another cluster at any
// time.
const ownershipTTL = time.Minute

// errNotShared means that a directory that this node has only inherited holds no archive on this host.
var errNotShared = errors.New("the cluster's archive is not at this path on this host, and a node creates only a " +
	"directory that its own --archive names; mount the archive there, or use an object store")

// destination is this node's write access to one destination of the archive. It is reused across the node's
// terms as primary.
type destination struct {
	archives *Archives
	url      string
	index    int // index in the list of configured destinations

	retainer atomic.Pointer[retainer] // set while this node is primary
	replaced atomic.Bool              // a new disk needs the retention record
	restored atomic.Bool              // see claimant.restored
	reading  atomic.Pointer[reading]  // what this node found here while another is primary; may be nil
	tests    storeTests

	mu             vtime.Mutex
	store          store.Store // nil until opened; guarded by mu
	ownerCheckedAt time.Time   // last successful ownership check; guarded by mu
	probed         bool        // the store passed the conditional write check; guarded by mu

	refused   surveyedRefusal // guarded by mu
	abandoned uint64          // the archive's epoch when a reset was last reported; guarded by mu

	members []owner.Member // cluster members as of the last successful ownership check; guarded by mu
	// epoch is the primary's epoch when this node last verified that the destination belongs to this cluster.
	// It is zero until the first such check of this process, and guarded by mu.
	epoch   uint64
	decoded sync.Map // the last *decodedReport of each database
}

// writableStore returns the destination's store after checking that this cluster may write to it. It also
// checks that the store supports conditional writes. An existing archive is no proof of that, because it may
// have been copied from another store.
//
// If no cluster has claimed the destination, writableStore claims it. The exception is a destination where this
// node has seen an archive before. That archive may be on an unmounted disk, so writableStore fails.
func (s *destination) writableStore(ctx context.Context) (store.Store, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.writableStoreLocked(ctx, false)
}

// deletableStore returns the destination's store for reading, and for deleting expired objects. A full store
// rejects the writes that [destination.writableStore] makes in each term. It is then enough that cluster.json
// names this cluster as the undisputed owner.
func (s *destination) deletableStore(ctx context.Context) (store.Store, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	st, err := s.writableStoreLocked(ctx, false)
	if err == nil || s.store == nil {
		return st, err
	}
	own, readErr := owner.Read(ctx, s.store)
	if readErr != nil || !s.undisputed(own) || errors.Is(err, owner.ErrOutlived) {
		return nil, err
	}
	return s.guardDeletes(s.store), nil
}

// writableStoreLocked returns the destination's store after checking that this cluster may write to it. The
// caller must hold s.mu.
//
// It normally fails if an archive that this node has seen before has vanished. Set newDisk if the operator has
// replaced the disk, to start a new archive there instead.
func (s *destination) writableStoreLocked(ctx context.Context, newDisk bool) (_ store.Store, err error) {
	if err := s.archives.checkEncrypts(); err != nil {
		return nil, err
	}
	if s.store == nil {
		if s.store, err = s.archives.OpenStore(ctx, s.url); err != nil {
			return nil, err
		}
	}
	now, members := s.archives.Cluster.State(), s.archives.members()
	epoch := now.Primary.Epoch
	if time.Since(s.ownerCheckedAt) > ownershipTTL || epoch != s.epoch || !slices.Equal(s.members, members) {
		expect := owner.Expect{There: s.expectsArchive(s.store, newDisk), Fresh: policy.RecordAge(s.retention()),
			Recovery: s.archives.recovery(), Term: termOf(now),
			Admit: func(o owner.Owner) error { return s.admitLocked(ctx, o, now) }}
		err := owner.ClaimForEpoch(ctx, s.store, s.archives.Cluster.ID(), now.Began(), epoch, members, expect,
			s.archives.Keys()...)
		if beyond := new(owner.BeyondError); errors.As(err, &beyond) {
			return nil, errors.Join(err, s.archives.Cluster.GoBeyond(ctx, beyond.Epoch))
		}
		if errors.Is(err, owner.ErrOutlived) || errors.Is(err, owner.ErrForeign) {
			s.archives.replacement.lockedOut.Store(true)
		}
		if errors.Is(err, owner.ErrOutlived) {
			s.archives.Cluster.CheckRecovery(ctx)
		}
		if err = s.explainMissingOwner(s.store, err); err != nil {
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
		// If the archive's disk is unmounted later, the directory will look like an empty archive. To detect
		// that, reopen the store with the Anchor option set to cluster.json, which exists by now. If
		// cluster.json disappears, the store then returns "not mounted" errors.
		anchored, err := s.archives.OpenWith(ctx, s.url, opener.Options{Observer: s.archives.CountRequest, Keys: s.archives.encryptionKeys,
			Anchor: layout.ClusterKey})
		if err != nil {
			return nil, err
		}
		s.store, s.probed = anchored, true
	}
	return s.guardDeletes(s.store), nil
}

// markerPath returns the path of a local file that holds the first archive destination's URL. The file records
// that this node has seen an archive there. If that destination is later empty, its disk is probably unmounted.
// Further destinations use extraMarkerPath.
//
// Do not change the file's name, because earlier lsnode versions read it.
func (s *destination) markerPath() string {
	return filepath.Join(s.archives.Config.DataDir, "archive", "known")
}

// extraMarkerPath returns the path of a local file that records that this node has seen an archive at url. The
// record lets the node notice if that archive vanishes. For the first destination, new records go to markerPath
// instead, where earlier lsnode versions look.
func (s *destination) extraMarkerPath(url string) string {
	return s.markerPath() + "-" + fanout.ID(url)
}

// findMarker looks for a local marker file that holds the URL of st. Such a file means that this node has seen
// an archive there before, so the store should not be empty. It returns the file's path, or "" if there is
// none.
func (s *destination) findMarker(st store.Store) string {
	for _, path := range []string{s.markerPath(), s.extraMarkerPath(st.URL())} {
		if known, err := os.ReadFile(path); err == nil && string(known) == st.URL() {
			return path
		}
	}
	return ""
}

// borrowed reports whether st is a directory that this node has only inherited, and so must not create.
func (s *destination) borrowed(st store.Store) bool { return s.archives.inherited && st.Directory() }

// expectsArchive reports whether st must already hold an archive. If it is empty instead, its disk may be unmounted. Set
// newDisk if the operator has replaced the disk.
func (s *destination) expectsArchive(st store.Store, newDisk bool) bool {
	seenBefore := s.findMarker(st) != "" && !newDisk
	return seenBefore || s.borrowed(st)
}

// explainMissingOwner replaces [owner.ErrNone] with advice for the operator, and returns other errors
// unchanged. ErrNone means here that the destination belongs to no cluster, although this node expects the
// archive there. The likely cause is an unmounted disk or lost content.
func (s *destination) explainMissingOwner(st store.Store, err error) error {
	if !errors.Is(err, owner.ErrNone) {
		return err
	}
	if s.borrowed(st) {
		return fmt.Errorf("%s: %w", s.url, errNotShared)
	}
	return fmt.Errorf("archive %s is empty, although it held this cluster's archive before; check that its disk is mounted; "+
		"archiving is suspended until then; "+
		`if the disk was replaced or emptied on purpose, run "lsnode snapshot DB --new-disk" on the primary`, st.URL())
}

// writeMarker durably records in a local file that this node has seen the archive in st.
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
	// The file at markerPath records that this node has seen an archive at the destination listed first. If the
	// list was reordered, the file still holds another destination's URL. Copy that URL to a separate file, so
	// that the write below does not erase the record.
	if before, err := os.ReadFile(s.markerPath()); err == nil && len(before) > 0 {
		if err := durable.Replace(s.extraMarkerPath(string(before)), before); err != nil {
			return err
		}
	}
	return durable.Replace(s.markerPath(), []byte(st.URL()))
}

// WrapStore replaces the first destination's store with the result of the wrap function, until the returned
// function is called. Tests use it to simulate a slow or failing store.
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
