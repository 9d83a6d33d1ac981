package database

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/stream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// pull fetches all transactions up to the current end of the primary's log. If that fails, pull tries the other
// nodes, unless ctx is done or the replica has diverged.
//
// If the replica has diverged or no log reaches back far enough, pull requests a repair and returns
// errRepairRequested.
func (f *Follower) pull(ctx context.Context, query pull.Since) error {
	after := f.Database.TXLog.Last(f.Database.Name)
	err := f.pullFrom(ctx, f.Upstream.Primary, query)
	if err != nil && ctx.Err() == nil && !errors.Is(err, txlog.ErrNotOnLine) && !unappliable(err) {
		err = f.pullFromPeers(ctx, query, err)
	}
	if errors.Is(err, txlog.ErrTruncated) || errors.Is(err, txlog.ErrNotOnLine) || unappliable(err) {
		f.Database.Logger.Info("no log reaches back to this replica's position; repairing it page by page",
			"database", f.Database.Name, "position", after, "reason", err)
		if errors.Is(err, txlog.ErrNotOnLine) {
			f.Database.NoteRejected()
		}
		f.RequestRepair()
		return errRepairRequested
	}
	return err
}

// The timeline method returns the cluster's history of epochs. A follower uses it to find local commits that a
// failover has discarded.
//
// An [Upstream] serves a single epoch, so the result never includes a later one. Once a later epoch has
// started, the method returns the history saved at the start of the Upstream's epoch.
func (t *Upstream) timeline() state.Line {
	if t.Now != nil {
		if line := t.Now(); line.Newest() == uint64(t.Epoch) {
			return line
		}
	}
	return t.Line
}

// unappliable reports whether err means that a transaction cannot be applied to this replica, because the
// checksum or page size does not match.
func unappliable(err error) bool {
	return errors.Is(err, apply.ErrChecksum) || errors.Is(err, apply.ErrPageSize)
}

// pullFromPeers pulls from the nodes other than the primary, after a pull from the primary has failed. If that
// makes progress, it pulls the remainder from the primary. Otherwise it returns the original error, which is
// the reason argument.
func (f *Follower) pullFromPeers(ctx context.Context, query pull.Since, reason error) error {
	before := f.Database.TXLog.Last(f.Database.Name)
	query.Follow = false
	for _, id := range f.Upstream.Sources() {
		if id == f.Upstream.Primary {
			continue
		}
		if err := f.pullFrom(ctx, id, query); err != nil && ctx.Err() == nil {
			f.Database.Logger.Debug("cannot pull from a node other than the primary", "database", f.Database.Name, "node", id,
				"error", err)
		}
	}
	if f.Database.TXLog.Last(f.Database.Name) == before {
		return reason
	}
	return f.pullFrom(ctx, f.Upstream.Primary, query)
}

func (f *Follower) pullFrom(ctx context.Context, node string, query pull.Since) error {
	query.Database, query.After = f.Database.Name, f.Database.TXLog.Last(f.Database.Name)
	if !query.Follow {
		defer f.Upstream.Pulls.AcquireBriefly(ctx)()
	}
	return f.Database.pullBy(ctx, f.Upstream.Epoch, f.Upstream.Line, f.Upstream.client(node), query)
}

// client returns the client for fetching transactions from the given node. All databases share one client per
// node.
func (t *Upstream) client(node string) *pull.Client {
	c, _ := t.clients.LoadOrStore(node, pull.NewClient(pull.ClientConfig{Dial: t.Dial(node)}))
	return c.(*pull.Client)
}

// errQuiet is the reason for closing a stream of transactions from another node when the stream has gone idle.
// It is not a failure.
var errQuiet = errors.New("nothing more to pull")

// followLinger is how long a follower keeps a download open after a large transaction, in case another follows.
// Otherwise each transaction of a bulk load would need a new request.
const followLinger = 20 * time.Millisecond

// PullFrom catches up from another node. It fetches the transactions that the local log lacks, logs them and
// applies them. It fails if the other node sends a commit that is not on the given timeline, such as one lost
// in a failover.
//
// The primary pushes small transactions over NATS, but large ones must be fetched. Set query.Follow to fetch a
// series of large ones with one request. PullFrom then returns after the first small transaction, because NATS
// can take over again. It also returns if no transaction arrives for a short time.
func (d *Database) PullFrom(ctx context.Context, authority walstream.Epoch, line state.Line, dial pull.Dialer,
	query pull.Since) error {
	return d.pullBy(ctx, authority, line, pull.NewClient(pull.ClientConfig{Dial: dial}), query)
}

// pullBy implements [Database.PullFrom]. It logs and applies another node's transactions, using the given
// client.
func (d *Database) pullBy(ctx context.Context, authority walstream.Epoch, line state.Line, client *pull.Client,
	query pull.Since) error {
	ctx, cancel := d.Gate.WithEpoch(ctx, authority)
	defer cancel()
	pullCtx, stopPull := context.WithCancelCause(ctx)
	defer stopPull(nil)
	// The quiet timer ends the pull when no transaction arrives in time. It is stopped while a transaction is
	// being applied.
	quiet := time.AfterFunc(time.Hour, func() { stopPull(errQuiet) })
	defer quiet.Stop()
	buffer := new(pull.RecordBuffer)
	for pulled, err := range client.Since(pullCtx, query) {
		// The idle timer has fired, so end the download. A transaction may have arrived at the same moment, but
		// dropping it is safe. The primary also announces each transaction over NATS, which makes this node
		// fetch it again.
		if errors.Is(err, errQuiet) || !quiet.Stop() {
			return nil
		}
		if err == nil && !onTimeline(line, d.Name, pulled.Txn.Post) {
			err = fmt.Errorf("pull %s: %w: it sent %s", d.Name, errOffTimeline, pulled.Txn.Post)
		}
		if err == nil {
			err = d.receivePulled(ctx, authority, pulled, buffer)
		}
		if err != nil {
			return err
		}
		if query.Follow && pulled.Record != nil && len(pulled.Record) <= stream.MaxRecord {
			return nil
		}
		if quiet.Reset(time.Hour); query.Follow {
			quiet.Reset(followLinger)
		}
	}
	return nil
}

// onTimeline reports whether position p belongs to the cluster's history, as opposed to a branch that a
// failover discarded. The checksum in p may be zero, because a large transaction's checksum is known and
// verified only after its pages are read.
func onTimeline(line state.Line, name string, p walstream.Position) bool {
	if end, ok := line.BranchPoint(name, p.Epoch); ok && p.Checksum == 0 && end.TXID == p.TXID {
		p = end
	}
	return line.OnLine(name, p)
}

// receivePulled appends a pulled transaction to the log and applies it. A large transaction arrives as a stream
// that can be read only once, so it is copied to the buffer while it is appended. If it does not fit in the
// buffer, it is read back from the log to be applied.
func (d *Database) receivePulled(ctx context.Context, authority walstream.Epoch, pulled *pull.Pulled,
	buffer *pull.RecordBuffer) error {
	txn, before := pulled.Txn, d.TXLog.Last(d.Name)
	if pulled.Record != nil {
		return d.receive(ctx, authority, txn, pulled.Record)
	}
	release, err := d.Gate.Enter(authority)
	if err != nil {
		return err
	}
	defer release()
	post, err := d.TXLog.AppendRecords(buffer.While(pulled.Records()))
	if err != nil {
		return fmt.Errorf("log transaction %s: %w", txn.Post, err)
	}
	if buffer.All {
		logged := &walstream.Txn{Header: txn.Header, Pages: walstream.PagesOf(buffer.Decoded)}
		logged.Post = post
		return d.ApplyLogged(ctx, logged)
	}
	for logged, err := range d.TXLog.Since(d.Name, before) {
		if err != nil {
			return fmt.Errorf("read back transaction: %w", err)
		}
		return d.ApplyLogged(ctx, logged)
	}
	return fmt.Errorf("read back transaction %s: the log does not have it", txn.Post)
}
