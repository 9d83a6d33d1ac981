package voter

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/internal/core/archiving/voterlog"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/walstream"
)

// archivedPosition returns the position of a database's last commit that is archived in the first archive
// destination. The other destinations are ignored, because only the first can be the archive voter.
//
// The result is zero if no archiver is running, or if this node's transaction log does not contain that
// position.
func (v *Archive) archivedPosition(r *role.Session, name string) walstream.Position {
	if r.Archiver == nil {
		return walstream.Position{}
	}
	status := r.Archiver.Status(name)[0]
	at, ok := v.TXLog.At(name, status.TXID)
	if !ok || at.TXID != status.TXID || at.Checksum != status.Checksum {
		return walstream.Position{}
	}
	return at
}

// tailStart returns the position after which the primary uploads its transaction log to the archive voter. The
// archive voter is an object store that counts toward a quorum.
//
// Normally the result is the last archived position. If another host has not reached that position, the result
// is that host's position where possible. The host can then catch up from the uploaded records.
func (v *Archive) tailStart(r *role.Session, name string) walstream.Position {
	log := v.TXLog
	at := v.archivedPosition(r, name)
	// The archive omits log records that only start a new epoch, so the archive voter must store them instead.
	// If the archived position is such a record, move back so that the upload to the voter includes it.
	for !at.IsZero() && at.Epoch > 0 {
		before, ok := log.Floor(name, walstream.Position{Epoch: at.Epoch - 1, TXID: at.TXID})
		if !ok || before.TXID != at.TXID || before.Checksum != at.Checksum {
			break
		}
		at = before
	}
	for _, n := range v.Cluster.State().Permanent() {
		id := n.ID
		if peerPos := r.Barrier.DurablePosition(id, name); id != v.Cluster.Self() && !peerPos.IsZero() && peerPos.Compare(at) < 0 {
			if there, ok := log.Floor(name, peerPos); ok && there == peerPos {
				at = peerPos
			}
		}
	}
	return at
}

// termState is the primary's state for writing to the archive voter during one term.
type termState struct {
	*Archive
	term *role.Session
	work sync.WaitGroup

	mu      sync.Mutex
	builder *voterlog.Builder // prepares commits for the current archive voter; nil until needed; guarded by mu
	sweptAt time.Time         // when sweep last started deleting unreferenced objects; guarded by mu
	// The listed field holds the keys of the objects that the last cleanup, [termState.sweep], found unused.
	// The next cleanup may delete only these objects. The delay lets a running restore finish reading them.
	// Guarded by mu.
	listed []string

	raceChecked bool  // whether raceErr holds a conclusive result of checkConditionalWrites
	raceErr     error // the cached result of checkConditionalWrites; meaningful only if raceChecked is set
}

// checkConditionalWrites verifies that the store lets only one of two concurrent conditional writes
// succeed. A conclusive result is cached for the term. It is not safe for concurrent use.
func (h *termState) checkConditionalWrites() error {
	if h.raceChecked {
		return h.raceErr
	}
	ctx, cancel := context.WithTimeout(h.term.Ctx, raceCheckTimeout)
	defer cancel()
	st, err := h.rawStore(ctx)
	if err != nil {
		return err
	}
	err = store.CheckRace(ctx, st)
	h.raceChecked = err == nil || errors.Is(err, store.ErrUnconditional)
	h.raceErr = err
	return err
}

// raceCheckTimeout limits one call to checkConditionalWrites.
const raceCheckTimeout = 30 * time.Second

// currentBuilder returns the Builder that prepares commits for upload to the archive voter, an object store
// that counts toward a quorum. It creates a Builder on first use, and again whenever the archive voter's ID
// changes.
func (h *termState) currentBuilder() *voterlog.Builder {
	h.mu.Lock()
	defer h.mu.Unlock()
	vote := h.Cluster.State().ArchiveVoter()
	if h.builder != nil && h.builder.Voter() == vote.ID {
		return h.builder
	}
	h.builder, h.sweptAt, h.listed = voterlog.NewBuilder(voterlog.Config{
		Log: h.TXLog, ID: vote.ID, Key: vote.Key,
		From:       func(db string) walstream.Position { return h.tailStart(h.term, db) },
		Archived:   func(db string) walstream.Position { return h.archivedPosition(h.term, db) },
		OnProgress: func(db string) { h.term.Transfers.Report(vote.ID, []string{db}, time.Now()) },
		Snapshot: func(ctx context.Context, db string) (*walstream.Txn, func() error, error) {
			return h.snapshotTxn(ctx, h.term, db)
		},
		Put: func(ctx context.Context, key string, body store.Body) error {
			st, err := h.rawStore(ctx)
			if err != nil {
				return err
			}
			return create(ctx, st, key, body)
		},
		// The Publish callback uploads a secret, passed in the reader parameter. A restore needs that secret to
		// decrypt the commits in the archive voter. Protect the secret with the archive's encryption, if any is
		// configured.
		Publish: func(ctx context.Context, key string, reader []byte) error {
			st, err := h.archives.Load().OpenStore(ctx, h.Destination())
			if err != nil {
				return err
			}
			return create(ctx, st, key, store.Bytes(reader))
		},
	}), time.Time{}, nil
	return h.builder
}

// create writes a new object. Callers choose random keys, so an existing object means that an earlier
// attempt succeeded and its response was lost. That is not an error.
func create(ctx context.Context, st store.Store, key string, body store.Body) error {
	if err := st.Put(ctx, key, body, nil); !errors.Is(err, store.ErrExists) {
		return err
	}
	return nil
}

// Held implements [cluster.Archive].
func (v *Archive) Held(old archivevoter.Held) archivevoter.Held {
	h := v.current.Load()
	if h == nil {
		return old
	}
	// The commits of a deleted database are needed for no quorum, and must not outlast it in the archive.
	held, line := maps.Clone(h.currentBuilder().Held(old)), v.Cluster.State().Timeline()
	maps.DeleteFunc(held, func(db string, t archivevoter.Tail) bool { return line.IsDeleted(db, t.End()) })
	return held
}

// sweepInterval is the minimum time between two sweeps. A sweep deletes obsolete chunks of the transaction log
// from the archive voter, an object store that counts toward a quorum.
const sweepInterval = 2 * time.Minute

// sweep deletes obsolete chunks of the transaction log from the archive voter, in the background. It keeps the
// chunks listed in the held parameter. It runs at most once per sweepInterval for a given voter ID.
//
// A chunk is deleted only after two consecutive sweeps have found it unused. The delay lets a running restore
// finish reading the chunk.
//
// The delay also protects a new primary's uploads, which look unused to a deposed primary. The deposed primary
// steps down before its second sweep is due.
func (h *termState) sweep(held archivevoter.Held) {
	h.mu.Lock()
	builder, listed, due := h.builder, h.listed, time.Since(h.sweptAt) > sweepInterval
	if due {
		h.sweptAt, h.listed = time.Now(), nil
	}
	h.mu.Unlock()
	if !due {
		return
	}
	h.work.Go(func() {
		ctx := h.term.Ctx
		st, err := h.rawStore(ctx)
		if unneeded := builder.Unneeded(listed, held); err == nil && len(unneeded) > 0 {
			err = st.Delete(ctx, unneeded...)
		}
		if err == nil {
			listed, err = listVoterObjects(ctx, st, builder.Voter())
			referenced := voterlog.Referenced(held)
			listed = slices.DeleteFunc(listed, func(key string) bool { return referenced[key] })
		}
		if err != nil && ctx.Err() == nil {
			h.Logger.Info("cannot remove obsolete archive voter objects", "error", err)
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		if err == nil && h.builder == builder {
			h.listed = listed
		}
	})
}

// awaitWritable blocks until the primary should write commits to the archive voter, an object store that
// substitutes for a follower that is down or slow. It also waits until the store's rate limit allows a write.
func (h *termState) awaitWritable(ctx context.Context) error {
	urgent, cancel := context.WithTimeout(ctx, slowDiskTimeout)
	defer cancel()
	return h.Cluster.AwaitArchive(ctx, urgent)
}

// requestDurable writes commits to the archive voter, an object store that counts toward a quorum like a
// follower. The positions map gives the target position for each database.
//
// After the write, onDurable receives the positions that the voter has reached, even if some are behind their
// targets. The caller must call [termState.awaitWritable] first.
func (h *termState) requestDurable(ctx context.Context, positions map[string]walstream.Position,
	onDurable func(map[string]walstream.Position)) error {
	notReady := h.prepare(ctx, slices.Sorted(maps.Keys(positions)))
	if len(notReady) == len(positions) {
		return errors.Join(slices.Collect(maps.Values(notReady))...)
	}
	ready := maps.Clone(positions)
	for db := range notReady {
		delete(ready, db)
	}
	held, err := h.Cluster.HoldInArchive(h.term.Ctx,
		func(held archivevoter.Held) bool { return voterlog.Covers(held, ready) })
	if err != nil {
		return err
	}
	durable := map[string]walstream.Position{}
	for db, t := range held {
		durable[db] = t.End()
	}
	onDurable(durable)
	h.sweep(held)
	if !voterlog.Covers(held, positions) {
		return errors.New("the archive voter does not hold all positions yet")
	}
	return nil
}

// prepare calls [voterlog.Builder.Prepare] concurrently for the named databases. Each call splits a database's
// new commits into chunks and uploads the large chunks. The result has an error for each database that has
// failed or is still in progress.
//
// After the first success, prepare waits at most batchDelay longer, so that one slow upload does not delay the
// other databases. Unfinished uploads continue in the background for a later call.
func (h *termState) prepare(ctx context.Context, names []string) (notReady map[string]error) {
	type result struct {
		db  string
		err error
	}
	builder, held := h.currentBuilder(), h.Cluster.Held()
	done := make(chan result, len(names))
	notReady = map[string]error{}
	for _, db := range names {
		notReady[db] = errSlow
		h.work.Go(func() { done <- result{db, builder.Prepare(ctx, h.term.Ctx, db, held[db])} })
	}
	// This timer starts when the first database succeeds, and limits the wait for the others.
	var deadline <-chan time.Time
	for range names {
		select {
		case one := <-done:
			if notReady[one.db] = one.err; one.err != nil {
				if ctx.Err() == nil {
					h.Logger.Info("the archive voter cannot store a database's commits", "database", one.db,
						"error", one.err)
				}
				continue
			}
			delete(notReady, one.db)
			if deadline == nil {
				deadline = time.After(batchDelay)
			}
		case <-deadline:
			return notReady
		case <-ctx.Done():
			return notReady
		}
	}
	return notReady
}

// batchDelay is how long one database's commits wait for those of other databases, so that they can share a
// single write to the object store.
const batchDelay = 20 * time.Millisecond

var errSlow = errors.New("the upload to the archive voter is still in progress")

// slowDiskTimeout is how long the primary waits for a responsive peer to get a commit on disk. After that, the
// primary reaches a quorum without the peer, by writing the commit to the object store that acts as third
// voter.
const slowDiskTimeout = time.Second

// BeginTerm sets up a new term as primary. It returns two functions with which the primary reaches a quorum of
// voters. A voter is a host or the archive's object store.
//   - The first function asks a voter to make commits durable.
//   - The second blocks until the primary should send a voter the next such request. For a host, it returns
//     immediately.
func (v *Archive) BeginTerm(r *role.Session) (request quorum.RequestFunc, await func(context.Context, string) error) {
	hosts, h := quorum.HostRequester(v.Cluster, r.Epoch), &termState{Archive: v, term: r}
	v.current.Store(h)
	request = func(ctx context.Context, voter string, positions map[string]walstream.Position, more int,
		onDurable func(map[string]walstream.Position)) error {
		if archivevoter.Is(voter) {
			return h.requestDurable(ctx, positions, onDurable)
		}
		return hosts(ctx, voter, positions, more, onDurable)
	}
	return request, func(ctx context.Context, voter string) error {
		if archivevoter.Is(voter) {
			return h.awaitWritable(ctx)
		}
		return nil
	}
}

// EndTerm discards the term's state, and returns a function that waits for its background work. The term's context
// must already be done.
func (v *Archive) EndTerm() (wait func()) {
	if h := v.current.Swap(nil); h != nil {
		return h.work.Wait
	}
	return func() {}
}
