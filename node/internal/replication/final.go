package replication

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/walstream"
)

// MethodFinal has the primary say up to where a majority has a database on disk, as soon as that is so and as often as
// it grows. Heartbeats say it too, later: earlier versions know no more.
const MethodFinal = "node.final"

type finalRequest struct {
	Epoch    uint64 `json:"epoch"`
	Database string `json:"database"`
}

const (
	// finalEvery is how often a majority is asked at most: it costs the others an fsync.
	finalEvery = 40 * time.Millisecond
	// finalAlone is the same for a node that is alone, where it may cost the application's disk one.
	finalAlone = 100 * time.Millisecond
	// finalCall bounds one call.
	finalCall = 30 * time.Second
)

// AnswerFinal implements [MethodFinal].
func (c *Confirmer) AnswerFinal(_ context.Context, _ string, body []byte) (any, error) {
	var request finalRequest
	if err := rpc.Decode(body, &request); err != nil {
		return nil, err
	}
	t, d := c.Session(), c.Databases.Known(request.Database)
	if t == nil || uint64(t.Epoch) != request.Epoch || d == nil {
		return nil, dbfile.ErrDeposed
	}
	return rpc.Parts(func(yield func(any, error) bool) {
		ctx, cancel := context.WithTimeout(t.Ctx, finalCall)
		defer cancel()
		if err := c.sayFinal(ctx, t, d, func(txid walstream.TXID) bool { return yield(txid, nil) }); err != nil &&
			ctx.Err() == nil {
			yield(nil, err)
		}
	}), nil
}

// sayFinal calls say with the newest transaction that a majority has on disk, whenever there is a newer one, until ctx
// ends or say returns false.
func (c *Confirmer) sayFinal(ctx context.Context, t *role.Session, d *database.Database,
	say func(walstream.TXID) bool) error {
	told := walstream.Position{}
	for {
		appended := c.Shared.TXLog.Notify(d.Name)
		pos := c.Shared.TXLog.Last(d.Name)
		if pos == told || pos.Epoch != t.Epoch {
			select {
			case <-ctx.Done():
				return nil
			case <-appended:
			}
			continue
		}
		every := finalEvery
		if c.Cluster.SoleVoter() {
			every = finalAlone
		}
		if _, err := c.reachMajority(ctx, t, d, pos); err != nil {
			return err
		}
		d.Progress.SetSynced(t.Epoch, pos.TXID)
		if !say(pos.TXID) {
			return nil
		}
		told = pos
		if !backoff.SleepAligned(ctx, every) { // with those of other databases, which share the fsyncs
			return nil
		}
	}
}

// Hear learns what is final of a database as soon as it is, until ctx ends. On the primary that is only hurried while
// somebody reads.
func (c *Confirmer) Hear(ctx context.Context, name string, read func() bool) {
	wait := backoff.MinDelay
	for ctx.Err() == nil {
		began := time.Now()
		err := c.hearOnce(ctx, name, read)
		if time.Since(began) > time.Second && err == nil {
			wait = backoff.MinDelay
			continue
		}
		wait = backoff.Wait(ctx, wait)
	}
}

// errNobodyKnows says that this node knows of no primary, or has nothing of a database yet.
var errNobodyKnows = errors.New("there is no primary, or no database yet")

func (c *Confirmer) hearOnce(ctx context.Context, name string, read func() bool) error {
	d, follows, leads := c.Databases.Known(name), c.following.Replication(), c.Session()
	switch {
	case d == nil:
		return errNobodyKnows
	case leads != nil && len(c.Copying()) > 0 && !read():
		return errNobodyKnows
	case leads != nil:
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(leads.Ctx, cancel)()
		return c.sayFinal(ctx, leads, d, func(walstream.TXID) bool { return len(c.Copying()) == 0 || read() })
	case follows == nil:
		return errNobodyKnows
	}
	ctx, cancel := context.WithTimeout(ctx, finalCall+time.Second)
	defer cancel()
	return c.Cluster.Subscribe(ctx, follows.Primary(), MethodFinal, finalRequest{uint64(follows.Epoch()), name},
		func(body []byte) {
			var txid walstream.TXID
			if json.Unmarshal(body, &txid) == nil {
				d.Progress.SetSynced(follows.Epoch(), txid)
			}
		})
}
