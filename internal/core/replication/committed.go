package replication

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/walstream"
)

// MethodCommitted is the RPC through which a follower learns how far a database's commits are durable on a
// quorum. The primary streams the highest such TXID as it advances. Heartbeats carry the same TXID with more
// delay.
const MethodCommitted = "node.final"

type committedRequest struct {
	Epoch    uint64 `json:"epoch"`
	Database string `json:"database"`
}

const (
	// committedInterval is how often the primary makes new commits durable on a quorum while
	// [Syncer.WatchCommitted] runs. A shorter interval would cost the other voters more fsyncs.
	committedInterval = 40 * time.Millisecond
	// committedIntervalSole is how often the primary of a one-voter cluster makes new commits durable. It is
	// longer than committedInterval, because such a node must fsync the database files as well as its log.
	committedIntervalSole = 100 * time.Millisecond
	// committedCallTimeout limits how long the primary streams TXIDs in response to one [MethodCommitted]
	// request.
	committedCallTimeout = 30 * time.Second
)

// HandleCommitted serves [MethodCommitted].
func (c *Syncer) HandleCommitted(_ context.Context, _ string, body []byte) (any, error) {
	var request committedRequest
	if err := rpc.Decode(body, &request); err != nil {
		return nil, err
	}
	t, d := c.Session(), c.Databases.Known(request.Database)
	if t == nil || uint64(t.Epoch) != request.Epoch || d == nil {
		return nil, dbfile.ErrDeposed
	}
	return rpc.Parts(func(yield func(any, error) bool) {
		ctx, cancel := context.WithTimeout(t.Ctx, committedCallTimeout)
		defer cancel()
		if err := c.streamCommitted(ctx, t, d, func(txid walstream.TXID) bool { return yield(txid, nil) }); err != nil &&
			ctx.Err() == nil {
			yield(nil, err)
		}
	}), nil
}

// streamCommitted repeatedly makes the latest logged transaction of d durable on a quorum and calls emit with
// its TXID. It runs until ctx is done, emit returns false, or a transaction cannot be made durable.
func (c *Syncer) streamCommitted(ctx context.Context, t *role.Session, d *database.Database,
	emit func(walstream.TXID) bool) error {
	emitted := walstream.Position{}
	for {
		appended := c.Shared.TXLog.Notify(d.Name)
		pos := c.Shared.TXLog.Last(d.Name)
		if pos == emitted || pos.Epoch != t.Epoch {
			select {
			case <-ctx.Done():
				return nil
			case <-appended:
			}
			continue
		}
		every := committedInterval
		if c.Cluster.SoleVoter() {
			every = committedIntervalSole
		}
		if _, err := c.awaitQuorum(ctx, t, d, pos); err != nil {
			return err
		}
		d.Progress.SetSynced(t.Epoch, pos.TXID)
		if !emit(pos.TXID) {
			return nil
		}
		emitted = pos
		// Align the sleep across databases, so that they wake together and one fsync can cover them all.
		if !backoff.Until(ctx, coalesce.After(every)) {
			return nil
		}
	}
}

// WatchCommitted keeps the database's Progress updated with the highest TXID that is durable on a quorum, until
// ctx is done. A follower gets that TXID from the primary. The primary advances the TXID by making followers
// fsync.
//
// To avoid needless fsyncs, the primary pauses this work while both of these hold:
//   - At least one follower is up.
//   - The hasReaders callback reports that no client is reading the database's change log.
func (c *Syncer) WatchCommitted(ctx context.Context, name string, hasReaders func() bool) {
	var retry backoff.Backoff
	for ctx.Err() == nil {
		began := time.Now()
		err := c.watchCommittedOnce(ctx, name, hasReaders)
		if time.Since(began) > time.Second && err == nil {
			retry.Reset()
			continue
		}
		retry.Wait(ctx)
	}
}

// errNothingToWatch tells WatchCommitted that there is nothing to do now, and to retry later.
var errNothingToWatch = errors.New("there is no primary, or no database yet")

func (c *Syncer) watchCommittedOnce(ctx context.Context, name string, hasReaders func() bool) error {
	d, followerSession, primarySession := c.Databases.Known(name), c.follower.FollowerSession(), c.Session()
	switch {
	case d == nil:
		return errNothingToWatch
	case primarySession != nil && len(c.LivePermanentPeers()) > 0 && !hasReaders():
		return errNothingToWatch
	case primarySession != nil:
		ctx, cancel := primarySession.Within(ctx)
		defer cancel()
		return c.streamCommitted(ctx, primarySession, d, func(walstream.TXID) bool { return len(c.LivePermanentPeers()) == 0 || hasReaders() })
	case followerSession == nil:
		return errNothingToWatch
	}
	ctx, cancel := context.WithTimeout(ctx, committedCallTimeout+time.Second)
	defer cancel()
	return c.Cluster.Subscribe(ctx, followerSession.Primary(), MethodCommitted, committedRequest{uint64(followerSession.Epoch()), name},
		func(body []byte) {
			var txid walstream.TXID
			if json.Unmarshal(body, &txid) == nil {
				d.Progress.SetSynced(followerSession.Epoch(), txid)
			}
		})
}
