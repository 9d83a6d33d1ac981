package database

import (
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/stream"
)

// publishDelta sends a logged transaction to the read replicas that subscribe to deltas. The second argument is
// the WAL location at which the preceding transaction ends. The page checksums still describe that state,
// because they are updated only after a transaction has been shipped.
func (r *Primary) publishDelta(txn *walstream.Txn, before walstream.WALPosition) {
	frame := before.Frame
	if before.Salt != txn.WAL.Salt {
		frame = 0 // the WAL has restarted, so the previous images are in the database file
	}
	r.logPublishError(r.Session.Publisher.PublishDelta(txn, r.Database.PagesAt(frame)))
}

// NeedsPreviousPages reports whether commits are sent as deltas. Capture then keeps checkpoints from overwriting the
// pages that a delta builds on.
func (r *Primary) NeedsPreviousPages() bool { return r.Session.Deltas != nil && r.Session.Deltas() }

// transaction returns the transaction in a message that starts at the replica's position. If the message is a
// delta whose pages cannot be rebuilt and verified, it returns errGap, so that the follower pulls them.
func (f *Follower) transaction(m *stream.Message) (*walstream.Txn, error) {
	if m.Kind != stream.Delta {
		return m.Txn, nil
	}
	return f.Database.rebuild(m.Rebuild)
}

// rebuild calls a delta's Rebuild method with the replica's pages. It returns errGap if that fails.
func (d *Database) rebuild(delta func(*pagesum.Table, stream.PageReader) (*walstream.Txn, error)) (*walstream.Txn, error) {
	// The header is unreadable only while a checkpoint restarts the WAL. The database file then has every page.
	wal, _ := d.File.Index().Header()
	txn, err := delta(d.Table, d.PagesAt(wal.MaxFrame))
	if err != nil {
		d.Logger.Warn("cannot rebuild a transaction from its delta; pulling it", "database", d.Name, "error", err)
		return nil, errGap
	}
	return txn, nil
}
