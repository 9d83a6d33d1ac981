package voter

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/lsnode/lsnode/archive/store"
	opener "github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/core/archiving/voterlog"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/node/config"
)

// Archive lets a cluster of two hosts keep a majority when one host fails. It does so by using the archive's
// object store as a third voter. If the archive has several destinations, only the first is used. Archive
// implements [cluster.Archive].
type Archive struct {
	Config *config.Config

	archiving.Node // zero until Start, like the next two fields
	Cluster        Cluster
	archives       *archiving.Current
	ready          chan struct{} // closed by Start

	mu          vtime.Mutex
	store       store.Store // nil until opened; guarded by mu
	destination string      // the URL of store; guarded by mu

	current atomic.Pointer[termState] // nil unless this node is primary
}

var _ cluster.Archive = (*Archive)(nil)

// Cluster is the part of [cluster.Cluster] that an [Archive] uses.
type Cluster interface {
	quorum.Caller
	Self() string
	State() *state.State
	Alive(node string) bool
	VotingHosts() []string
	ArchiveVote() cluster.ArchiveVote
	SetArchiveVotes(ctx context.Context, wanted bool) error
	Held() archivevoter.Held
	AwaitArchive(ctx, urgent context.Context) error
	HoldInArchive(ctx context.Context, enough func(archivevoter.Held) bool) (archivevoter.Held, error)
}

// New returns an Archive. Its requests to the store block until [Archive.Start] is called.
func New(c *config.Config) *Archive {
	return &Archive{Config: c, ready: make(chan struct{})}
}

// Start supplies the dependencies that need an open cluster. New cannot take them: [cluster.Open] needs the Archive
// because it starts Raft, and the archive's URL may be inherited from that cluster. Any attempt to open the object
// store blocks until Start is called.
func (v *Archive) Start(n archiving.Node, c Cluster, a *archiving.Current) {
	v.Node, v.Cluster, v.archives = n, c, a
	close(v.ready)
}

// rawStore returns the object store of the archive's first destination, and opens it on first use.
//
// A two-host cluster uses that store as a tiebreaking voter, and saves votes and recent commits there. The
// voter's data has its own encryption, so rawStore does not apply the archive's encryption.
func (v *Archive) rawStore(ctx context.Context) (store.Store, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if place := v.Destination(); v.store == nil || v.destination != place {
		st, err := v.openStore(ctx, 2)
		if err != nil {
			return nil, err
		}
		v.store, v.destination = st, place
	}
	return v.store, nil
}

// openStore opens the store with the given maximum number of attempts per request. It blocks until
// [Archive.Start] has been called.
func (v *Archive) openStore(ctx context.Context, attempts int) (store.Store, error) {
	select {
	case <-v.ready:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	a := v.archives.Load()
	if err := config.MayVote(a.Config.Archive); err != nil {
		return nil, err
	}
	return a.OpenWith(ctx, a.Config.Archive, opener.Options{Observer: a.CountRequest, Attempts: attempts})
}

// Destination returns the URL of the archive's first destination, or "" while there is none. It implements [cluster.Archive].
func (v *Archive) Destination() string {
	select {
	case <-v.ready:
		return v.archives.Load().Config.Archive
	default:
		return v.Config.Archive
	}
}

// Open implements [cluster.Archive].
func (v *Archive) Open(ctx context.Context) (archivevoter.Store, error) {
	// Disable the store's retries. The caller retries by itself, and may have newer content to write by then.
	st, err := v.openStore(ctx, 1)
	if err != nil {
		return nil, err
	}
	return voterlog.Register{Store: st}, nil
}

// Ready implements [cluster.Archive]. It returns nil if the archive's object store can start to serve as the
// tiebreaking voter of a two-host cluster. That requires the following:
//   - This node is primary.
//   - Every database that has commits is in the archive.
//   - The store supports conditional writes.
func (v *Archive) Ready() error {
	if err := config.MayVote(v.Destination()); err != nil {
		return err
	}
	r := v.Role.Session()
	if r == nil || r.Archiver == nil {
		return cluster.ErrNoPrimary
	}
	for _, name := range v.Cluster.State().Databases {
		if !v.TXLog.Last(name).IsZero() && v.archivedPosition(r, name).IsZero() {
			return fmt.Errorf("database %s is not in the archive yet", name)
		}
	}
	h := v.current.Load()
	if h == nil {
		return cluster.ErrNoPrimary
	}
	return h.checkConditionalWrites()
}

// Drop deletes everything that the archive stores for the voter with the given ID. It implements
// [cluster.Archive].
func (v *Archive) Drop(ctx context.Context, id string) error {
	st, err := v.rawStore(ctx)
	if err != nil {
		return err
	}
	keys, err := listVoterObjects(ctx, st, id)
	if err == nil && len(keys) > 0 {
		err = st.Delete(ctx, keys...)
	}
	return errors.Join(err, st.Delete(ctx, archivevoter.Key(id)))
}

// listVoterObjects lists the objects of the archive voter with the given ID. That voter is the tiebreaker of a
// two-host cluster, and exists only as objects in st. The result omits the voter's record, the object that
// holds its state.
func listVoterObjects(ctx context.Context, st store.Store, id string) (keys []string, err error) {
	for o, err := range st.List(ctx, archivevoter.Folder(id), "", false) {
		if err != nil {
			return nil, err
		}
		keys = append(keys, o.Key)
	}
	return keys, nil
}
