package database

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net"
	"slices"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// pull fetches the transactions up to the given position from the primary. A zero position means up to the first
// queued message, or else to the end of the primary's log. If that fails, pull tries the other nodes, unless ctx is
// done, the replica has diverged, or a transaction cannot be applied.
//
// If the replica has diverged or no log reaches back far enough, pull requests a repair and returns
// errRepairRequested.
func (f *Follower) pull(ctx context.Context, until walstream.Position) error {
	after := f.Database.TXLog.Last(f.Database.Name)
	err := f.pullFrom(ctx, f.Upstream.Primary, until)
	if err != nil && ctx.Err() == nil && !errors.Is(err, txlog.ErrNotOnTimeline) && !unappliable(err) && !Unapplied(err) {
		err = f.pullFromPeers(ctx, until, err)
	}
	if errors.Is(err, txlog.ErrTruncated) || errors.Is(err, txlog.ErrNotOnTimeline) || unappliable(err) {
		f.Database.Logger.Info("no log reaches back to this replica's position; repairing it page by page",
			"database", f.Database.Name, "position", after, "reason", err)
		if errors.Is(err, txlog.ErrNotOnTimeline) {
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
func (t *Upstream) timeline() state.Timeline {
	if t.Now != nil {
		if line := t.Now(); line.Newest() == uint64(t.Epoch) {
			return line
		}
	}
	return t.Timeline
}

// unappliable reports whether err means that a transaction cannot be applied to this replica, because the
// checksum or page size does not match.
func unappliable(err error) bool {
	return errors.Is(err, apply.ErrChecksum) || errors.Is(err, apply.ErrPageSize)
}

// pullFromPeers pulls from the nodes other than the primary, after a pull from the primary has failed for the given
// reason. Once a node has made progress, it pulls the remainder from the primary. It returns the primary's last result,
// unless a transaction cannot be applied.
//
// A host that has just been turned off costs a dial timeout, so no node is asked needlessly.
func (f *Follower) pullFromPeers(ctx context.Context, until walstream.Position, reason error) error {
	for _, id := range f.Upstream.Sources() {
		if id == f.Upstream.Primary || !slices.Contains(f.Upstream.Sources(), id) {
			continue
		}
		before := f.Database.TXLog.Last(f.Database.Name)
		err := f.pullFrom(ctx, id, until)
		if Unapplied(err) {
			return err
		}
		if err != nil && ctx.Err() == nil {
			f.Database.Logger.Debug("cannot pull from a node other than the primary", "database", f.Database.Name, "node", id,
				"error", err)
		}
		if f.Database.TXLog.Last(f.Database.Name) == before {
			continue
		}
		if reason = f.pullFrom(ctx, f.Upstream.Primary, until); Unapplied(reason) || !errors.Is(reason, txlog.ErrTruncated) {
			break
		}
	}
	return reason
}

// pullFrom is [Follower.pull] with one node as the source.
func (f *Follower) pullFrom(ctx context.Context, node string, until walstream.Position) error {
	d := f.Database
	defer f.Upstream.Pulls.AcquireBriefly(ctx)()
	g := f.inbox.gap(d.TXLog.Last(d.Name), until)
	for {
		merged, err := f.mergeGap(ctx, node, g)
		if err != nil {
			return err
		}
		if !merged {
			break
		}
		if g.after = d.TXLog.Last(d.Name); until.IsZero() || g.after.Compare(until) >= 0 {
			return nil
		}
		g = f.inbox.gap(g.after, until)
	}
	if !g.until.IsZero() && g.after.Compare(g.until) >= 0 {
		return nil
	}
	return d.pullBy(ctx, f.Upstream.Epoch, f.Upstream.Timeline, f.Upstream.client(node), f.since(g.after, g.until))
}

// since returns the request for the transactions between two positions.
func (f *Follower) since(after, until walstream.Position) pull.Since {
	return pull.Since{Database: f.Database.Name, After: after, Until: until, Deltas: f.Upstream.Deltas}
}

// client returns the client for fetching transactions from the given node. All databases share one client per
// node.
func (t *Upstream) client(node string) *pull.Client {
	c, _ := t.clients.LoadOrStore(node, pull.NewClient(pull.ClientConfig{Dial: t.Dial(node)}))
	return c.(*pull.Client)
}

// PullFrom catches up from another node. It fetches the transactions that the local log lacks, logs them and
// applies them. It fails if the other node sends a commit that is not on the given timeline, such as one lost
// in a failover.
func (d *Database) PullFrom(ctx context.Context, authority walstream.Epoch, line state.Timeline, dial pull.Dialer,
	query pull.Since) error {
	return d.pullBy(ctx, authority, line, pull.NewClient(pull.ClientConfig{Dial: dial}), query)
}

// pullBy implements [Database.PullFrom]. It logs and applies another node's transactions, using the given
// client.
func (d *Database) pullBy(ctx context.Context, authority walstream.Epoch, line state.Timeline, client *pull.Client,
	query pull.Since) (err error) {
	ctx, cancel := d.Gate.WithEpoch(ctx, authority)
	defer cancel()
	buffer, backlog := new(pull.RecordBuffer), &catchUp{d: d, query: query}
	// The batch's error takes precedence, because the caller must not try another source while the replica lags the log.
	defer func() { err = cmp.Or(backlog.apply(ctx), err) }()
	for pulled, err := range client.Since(ctx, query) {
		if err == nil && !onTimeline(line, d.Name, pulled.Txn.Post) {
			err = fmt.Errorf("pull %s: %w: it sent %s", d.Name, errOffTimeline, pulled.Txn.Post)
		}
		if err == nil {
			err = backlog.prepare(ctx, pulled.Txn.Pre)
		}
		if err == nil {
			err = d.receivePulled(ctx, authority, pulled, buffer)
		}
		if errors.Is(err, errGap) { // Only this transaction needs whole pages. The next delta may fit again.
			err = d.pullBy(ctx, authority, line, client,
				pull.Since{Database: d.Name, After: pulled.Txn.Pre, Until: pulled.Txn.Post})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// onTimeline reports whether position p belongs to the cluster's history, as opposed to a branch that a
// failover discarded. The checksum in p may be zero, because a large transaction's checksum is known and
// verified only after its pages are read.
func onTimeline(line state.Timeline, name string, p walstream.Position) bool {
	if end, ok := line.BranchPoint(name, p.Epoch); ok && p.Checksum == 0 && end.TXID == p.TXID {
		p = end
	}
	return line.Contains(name, p)
}

// receivePulled appends a pulled transaction to the log and applies it. A large transaction arrives as a stream
// that can be read only once, so it is copied to the buffer while it is appended. If it does not fit in the
// buffer, it is read back from the log to be applied.
func (d *Database) receivePulled(ctx context.Context, authority walstream.Epoch, pulled *pull.Pulled,
	buffer *pull.RecordBuffer) error {
	txn, before := pulled.Txn, d.TXLog.Last(d.Name)
	if pulled.IsDelta() {
		txn, err := d.rebuild(pulled.Rebuild)
		if err != nil {
			return err
		}
		return d.receive(ctx, authority, txn, nil)
	}
	if pulled.Record != nil {
		return d.receive(ctx, authority, txn, pulled.Record)
	}
	release, err := d.Gate.Enter(authority)
	if err != nil {
		return err
	}
	defer release()
	post, err := d.TXLog.AppendRecords(buffer.While(d.counted(pulled.Records())))
	if err != nil {
		return fmt.Errorf("log transaction %s: %w", txn.Post, err)
	}
	if d.HeldBack() {
		return nil
	}
	if buffer.All {
		logged := &walstream.Txn{Header: txn.Header, Pages: walstream.PagesOf(buffer.Decoded)}
		logged.Post = post
		return markUnapplied(d.ApplyLogged(ctx, logged))
	}
	return markUnapplied(d.applyFromLog(ctx, before))
}

// applyFromLog applies the logged transaction that follows the given position.
func (d *Database) applyFromLog(ctx context.Context, after walstream.Position) error {
	for logged, err := range d.TXLog.Since(d.Name, after) {
		if err != nil {
			return fmt.Errorf("read back transaction: %w", err)
		}
		return d.ApplyLogged(ctx, logged)
	}
	return fmt.Errorf("read back the transaction after %s: the log does not have it", after)
}

// counted reports the records of a large transaction as progress while they arrive.
func (d *Database) counted(records iter.Seq2[[]byte, error]) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		var received int64
		for record, err := range records {
			received += int64(len(record))
			d.Progress.Transferred("record bytes", received)
			if !yield(record, err) {
				return
			}
		}
	}
}

// countingDialer reports the data of a seed or repair as progress. The number of pages does not suffice, because it
// stands still while the source sends the pages that have changed meanwhile.
func (d *Database) countingDialer(dial pull.Dialer) pull.Dialer {
	const block = 64 << 10 // more than the greetings of failed attempts add up to
	var received int64
	return func(ctx context.Context) (net.Conn, error) {
		conn, err := dial(ctx)
		if err != nil {
			return nil, err
		}
		return &watchedConn{Conn: conn, onRead: func(n int) {
			received += int64(n)
			d.Progress.Transferred("blocks", received/block)
		}}, nil
	}
}
