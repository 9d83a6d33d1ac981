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
	"github.com/lsnode/lsnode/node/internal/archiving/voterlog"
	"github.com/lsnode/lsnode/node/internal/replication/quorum"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/walstream"
)

// archived returns up to where the archive has a database for sure, in this term; zero: nothing on
// which this node's log goes on.
func (v *Archive) archived(r *role.Session, name string) walstream.Position {
	if r.Archiver == nil {
		return walstream.Position{}
	}
	has := r.Archiver.Status(name)[0]
	at, ok := v.Shared.TXLog.At(name, has.TXID)
	if !ok || at.TXID != has.TXID || at.Checksum != has.Checksum {
		return walstream.Position{}
	}
	return at
}

// from returns from where on the vote is to hold a database: the other host can go on there
// by itself if it has been away for moments only, and the archive has all before it.
func (v *Archive) from(r *role.Session, name string) walstream.Position {
	log := v.Shared.TXLog
	at := v.archived(r, name)
	for !at.IsZero() && at.Epoch > 0 { // an epoch that has begun there is nothing that the archive has
		before, ok := log.Floor(name, walstream.Position{Epoch: at.Epoch - 1, TXID: at.TXID})
		if !ok || before.TXID != at.TXID || before.Checksum != at.Checksum {
			break
		}
		at = before
	}
	for id := range v.Cluster.State().Nodes {
		if has := r.Barrier.StandsAt(id, name); id != v.Cluster.Self() && !has.IsZero() && has.Compare(at) < 0 {
			if there, ok := log.Floor(name, has); ok && there == has {
				at = has
			}
		}
	}
	return at
}

// holding is what the vote is given in one term of this node's as primary, and all that is known of
// it meanwhile. It ends with the term.
type holding struct {
	*Archive
	term *role.Session
	work sync.WaitGroup

	mu     sync.Mutex
	maker  *voterlog.Maker // guarded by mu; of the voter that there is; nil: none was needed yet
	swept  time.Time       // guarded by mu; when it was looked last for what lies beside the record
	beside []string        // guarded by mu; what was there then

	compared bool  // it is known whether the store lets only one of two writers through; of [holding.compares]
	unfit    error // why it does not
}

// compares finds out, once in a term, whether of two hosts that write the record at the same time only
// one can succeed. Its caller is one goroutine.
func (h *holding) compares() error {
	if h.compared {
		return h.unfit
	}
	ctx, cancel := context.WithTimeout(h.term.Ctx, raceWithin)
	defer cancel()
	st, err := h.open(ctx)
	if err != nil {
		return err
	}
	err = store.CheckRace(ctx, st)
	h.compared = err == nil || errors.Is(err, store.ErrUnconditional)
	h.unfit = err
	return err
}

// raceWithin bounds how long that may take.
const raceWithin = 30 * time.Second

// makerOf returns what makes the tails for the voter that there is.
func (h *holding) makerOf() *voterlog.Maker {
	h.mu.Lock()
	defer h.mu.Unlock()
	vote := h.Cluster.State().ArchiveVoter()
	if h.maker != nil && h.maker.Voter() == vote.ID {
		return h.maker
	}
	h.maker, h.swept, h.beside = voterlog.NewMaker(voterlog.Config{
		Log: h.Shared.TXLog, ID: vote.ID, Key: vote.Key,
		From:     func(db string) walstream.Position { return h.from(h.term, db) },
		Archived: func(db string) walstream.Position { return h.archived(h.term, db) },
		Whole: func(ctx context.Context, db string) (*walstream.Txn, func() error, error) {
			return h.whole(ctx, h.term, db)
		},
		Put: func(ctx context.Context, key string, body store.Body) error {
			st, err := h.open(ctx)
			if err != nil {
				return err
			}
			return create(ctx, st, key, body)
		},
		Publish: func(ctx context.Context, key string, reader []byte) error { // encrypted as the archive is
			st, err := h.archives.OpenStore(ctx, h.Config.Archive)
			if err != nil {
				return err
			}
			return create(ctx, st, key, store.Bytes(reader))
		},
	}), time.Time{}, nil
	return h.maker
}

// create puts an object of which nobody else knows the key: one that is there already is this one,
// whose answer was lost.
func create(ctx context.Context, st store.Store, key string, body store.Body) error {
	if err := st.Put(ctx, key, body, nil); !errors.Is(err, store.ErrExists) {
		return err
	}
	return nil
}

// Held implements [cluster.Archive].
func (v *Archive) Held(old archivevoter.Held) archivevoter.Held {
	h := v.holding.Load()
	if h == nil {
		return old
	}
	return h.makerOf().Held(old)
}

// sweepEvery is how often what lies beside the vote's record is looked through.
const sweepEvery = 2 * time.Minute

// sweep removes what nobody needs, given what the record holds, of what has lain there since the last
// time: who reads the record for a restore may still want what was in it a moment ago. What another
// host's term puts there is not among it, whatever the clocks show: this one's would be over by now.
func (h *holding) sweep(held archivevoter.Held) {
	h.mu.Lock()
	maker, beside, due := h.maker, h.beside, time.Since(h.swept) > sweepEvery
	if due {
		h.swept, h.beside = time.Now(), nil
	}
	h.mu.Unlock()
	if !due {
		return
	}
	h.work.Go(func() {
		ctx := h.term.Ctx
		st, err := h.open(ctx)
		if unneeded := maker.Unneeded(beside, held); err == nil && len(unneeded) > 0 {
			err = st.Delete(ctx, unneeded...)
		}
		if err == nil {
			beside, err = keysBeside(ctx, st, maker.Voter())
		}
		if err != nil && ctx.Err() == nil {
			h.Shared.Logger.Info("remove what the archive's vote needs no more", "error", err)
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		if err == nil && h.maker == maker {
			h.beside = beside
		}
	})
}

// await returns once the archive is needed for syncs, and takes a write.
func (h *holding) await(ctx context.Context) error {
	urgent, cancel := context.WithTimeout(ctx, slowDisk)
	defer cancel()
	return h.Cluster.AwaitArchive(ctx, urgent)
}

// ask has the vote hold positions, after [holding.await]. It implements the
// barrier's call for the archive voter.
func (h *holding) ask(ctx context.Context, positions map[string]walstream.Position,
	has func(map[string]walstream.Position)) error {
	lacking := h.prepare(ctx, slices.Sorted(maps.Keys(positions)))
	if len(lacking) == len(positions) {
		return errors.Join(slices.Collect(maps.Values(lacking))...)
	}
	ready := maps.Clone(positions)
	for db := range lacking {
		delete(ready, db)
	}
	held, err := h.Cluster.HoldInArchive(h.term.Ctx,
		func(held archivevoter.Held) bool { return voterlog.Covers(held, ready) })
	if err != nil {
		return err
	}
	there := map[string]walstream.Position{}
	for db, t := range held {
		there[db] = t.End()
	}
	has(there)
	h.sweep(held)
	if !voterlog.Covers(held, positions) {
		return errors.New("the archive voter does not hold all positions yet")
	}
	return nil
}

// prepare makes the tails of databases, and returns which are not ready, and why. Those that take long
// go on: what they send would be sent again and again otherwise, and the others need not wait for them.
func (h *holding) prepare(ctx context.Context, names []string) (lacking map[string]error) {
	type result struct {
		db  string
		err error
	}
	maker, taken := h.makerOf(), h.Cluster.Held()
	done := make(chan result, len(names))
	lacking = map[string]error{}
	for _, db := range names {
		lacking[db] = errSlow
		h.work.Go(func() { done <- result{db, maker.Prepare(ctx, h.term.Ctx, db, taken[db])} })
	}
	var late <-chan time.Time // once one is ready
	for range names {
		select {
		case one := <-done:
			if lacking[one.db] = one.err; one.err != nil {
				if ctx.Err() == nil {
					h.Shared.Logger.Info("the archive's vote can't hold a database", "database", one.db, "error", one.err)
				}
				continue
			}
			delete(lacking, one.db)
			if late == nil {
				late = time.After(together)
			}
		case <-late:
			return lacking
		case <-ctx.Done():
			return lacking
		}
	}
	return lacking
}

// together is how long the databases that are ready wait for others, to share a write.
const together = 20 * time.Millisecond

var errSlow = errors.New("what the archive's vote is to hold is still being sent")

// slowDisk is how long the other host may take to have something on disk, while it answers
// otherwise, before the archive is asked instead.
const slowDisk = time.Second

// Asker returns what asks any voter in a term that begins, and what waits until one can be asked: the
// archive is one where it votes.
func (v *Archive) Asker(r *role.Session) (ask quorum.Asker, await func(context.Context, string) error) {
	hosts, h := quorum.AskHosts(v.Cluster, r.Epoch), &holding{Archive: v, term: r}
	v.holding.Store(h)
	ask = func(ctx context.Context, voter string, positions map[string]walstream.Position, more int,
		has func(map[string]walstream.Position)) error {
		if archivevoter.Is(voter) {
			return h.ask(ctx, positions, has)
		}
		return hosts(ctx, voter, positions, more, has)
	}
	return ask, func(ctx context.Context, voter string) error {
		if archivevoter.Is(voter) {
			return h.await(ctx)
		}
		return nil
	}
}

// Settle ends what is known of a term whose context has ended, once nothing is prepared for it any more.
func (v *Archive) Settle() {
	if h := v.holding.Swap(nil); h != nil {
		h.work.Wait()
	}
}
