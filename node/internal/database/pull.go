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

// pull gets everything that the primary has and this node lacks, until its
// current end. What the primary can't give, because it is out of reach or its
// log begins later, another node may have. A node that is too far behind for any
// log, or not on its line, is repaired.
func (f *Follower) pull(ctx context.Context, query pull.Since) error {
	after := f.Database.TXLog.Last(f.Database.Name)
	err := f.pullFrom(ctx, f.Upstream.Primary, query)
	if err != nil && ctx.Err() == nil && !errors.Is(err, txlog.ErrNotOnLine) && !unfit(err) {
		err = f.pullAround(ctx, query, err)
	}
	if errors.Is(err, txlog.ErrTruncated) || errors.Is(err, txlog.ErrNotOnLine) || unfit(err) {
		f.Database.Logger.Info("no log can bring this copy up: repairing it by its pages",
			"database", f.Database.Name, "position", after, "reason", err)
		f.Renew()
		return errAnew
	}
	return err
}

// now returns the line as it is, which says what a repair has to keep.
func (t *Upstream) now() state.Line {
	if t.Now != nil {
		if line := t.Now(); line.Newest() == uint64(t.Epoch) {
			return line
		}
	}
	return t.Line
}

// unfit tells whether transactions came that this copy can't apply.
func unfit(err error) bool {
	return errors.Is(err, apply.ErrChecksum) || errors.Is(err, apply.ErrPageSize)
}

// pullAround asks the other nodes for what the primary could not give, and then
// the primary for the rest. It returns why the primary could not, if that is
// still so.
func (f *Follower) pullAround(ctx context.Context, query pull.Since, reason error) error {
	before := f.Database.TXLog.Last(f.Database.Name)
	query.Follow = false
	for _, id := range f.Upstream.Sources() {
		if id == f.Upstream.Primary {
			continue
		}
		if err := f.pullFrom(ctx, id, query); err != nil && ctx.Err() == nil {
			f.Database.Logger.Debug("pull from another node than the primary", "database", f.Database.Name, "node", id,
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

// client returns the client by which all databases pull from a node.
func (t *Upstream) client(node string) *pull.Client {
	c, _ := t.clients.LoadOrStore(node, pull.NewClient(pull.ClientConfig{Dial: t.Dial(node)}))
	return c.(*pull.Client)
}

// errQuiet says that no more large transactions seem to come.
var errQuiet = errors.New("nothing more to pull")

// lingering is how long a pull that follows waits for the next large transaction:
// during a load each would need a connection and a handshake of its own.
const lingering = 20 * time.Millisecond

// PullFrom logs and applies what a node's log has beyond ours, as far as it is on
// the line: a node that has not settled yet may have more. With query.Follow it goes
// on while large transactions come; small ones come live.
func (d *Database) PullFrom(ctx context.Context, authority walstream.Epoch, line state.Line, dial pull.Dialer,
	query pull.Since) error {
	return d.pullBy(ctx, authority, line, pull.NewClient(pull.ClientConfig{Dial: dial}), query)
}

// pullBy is [Database.PullFrom] with a client that others use as well.
func (d *Database) pullBy(ctx context.Context, authority walstream.Epoch, line state.Line, client *pull.Client,
	query pull.Since) error {
	ctx, cancel := d.Gate.WithEpoch(ctx, authority)
	defer cancel()
	asking, leave := context.WithCancelCause(ctx)
	defer leave(nil)
	quiet := time.AfterFunc(time.Hour, func() { leave(errQuiet) }) // runs only while nothing comes
	defer quiet.Stop()
	kept := new(pull.RecordBuffer)
	for pulled, err := range client.Since(asking, query) {
		if errors.Is(err, errQuiet) || !quiet.Stop() { // what may just have come is announced as well
			return nil
		}
		if err == nil && !onLine(line, d.Name, pulled.Txn.Post) {
			err = fmt.Errorf("pull %s: %w: it sent %s", d.Name, errOffLine, pulled.Txn.Post)
		}
		if err == nil {
			err = d.receivePulled(ctx, authority, pulled, kept)
		}
		if err != nil {
			return err
		}
		if query.Follow && pulled.Record != nil && len(pulled.Record) <= stream.MaxRecord {
			return nil
		}
		if quiet.Reset(time.Hour); query.Follow {
			quiet.Reset(lingering)
		}
	}
	return nil
}

// onLine tells whether a transaction's end is on the line. A large one's checksum
// is known only once its pages were walked over, and compared then.
func onLine(line state.Line, name string, p walstream.Position) bool {
	if end, ok := line.BranchPoint(name, p.Epoch); ok && p.Checksum == 0 && end.TXID == p.TXID {
		p = end
	}
	return line.OnLine(name, p)
}

// receivePulled logs and applies a pulled transaction. The records of a large one can be
// walked over once: they go to the log, and into the copy from memory, or from the log if
// they are too many for that.
func (d *Database) receivePulled(ctx context.Context, authority walstream.Epoch, pulled *pull.Pulled,
	kept *pull.RecordBuffer) error {
	txn, before := pulled.Txn, d.TXLog.Last(d.Name)
	if pulled.Record != nil {
		return d.receive(ctx, authority, txn, pulled.Record)
	}
	release, err := d.Gate.Enter(authority)
	if err != nil {
		return err
	}
	defer release()
	post, err := d.TXLog.AppendRecords(kept.While(pulled.Records()))
	if err != nil {
		return fmt.Errorf("log transaction %s: %w", txn.Post, err)
	}
	if kept.All {
		logged := &walstream.Txn{Header: txn.Header, Pages: walstream.PagesOf(kept.Decoded)}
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
