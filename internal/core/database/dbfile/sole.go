package dbfile

// In a one-voter cluster, no other node can take over as primary. So if the database file differs from the
// transaction log, lsnode normally treats the file as correct and logs the differences. There are
// two exceptions:
//   - If the WAL was lost, its commits are restored from its open descriptor or from the log; see lostwal.go.
//   - If the database is corrupt, its changes are neither logged nor archived.

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// AcceptUnrepaired makes [Database.Resume] compare every page of a file that awaits repair, and log the
// difference. Only a single voter may call it.
func (d *Database) AcceptUnrepaired() error {
	d.state.note(reconcile.Unexplained)
	return d.replica.NoteOdd()
}

// soleSink keeps a corrupt database out of the transaction log and the archive in a one-voter cluster. The
// primary of such a cluster cannot step down when its file is changed outside SQLite, so it normally accepts
// the changes. soleSink runs an integrity check on the database before it passes those changes on.
type soleSink struct {
	PrimarySink
	d *Database
	// The header of the transaction log's newest record when the soleSink was created.
	last      walstream.Header
	lostTail  bool // the WAL ended before that record's commit
	lostWAL   bool // the WAL that the last stop left behind is gone, or its rescue has not succeeded
	reclaimed bool // this node has just checkpointed the unlogged commits, which may well restore earlier content
}

// malformedError reports that the database file is corrupt on the cluster's only voter.
//
// Callers wrap this error in text that can vary between retries. [Database.Resume] finds the malformedError
// with errors.AsType and returns it without the wrapping, so that the same problem always yields the same
// message.
type malformedError struct{ error }

// Unwrap returns the underlying error.
func (e *malformedError) Unwrap() error { return e.error }

// Ship implements [capture.Sink] by forwarding txn to the wrapped sink.
//
// When changes cannot be read from the WAL, lsnode builds a transaction from the pages that differ from their
// stored checksums. Those pages may be corrupt, so Ship checks the database's integrity before forwarding such
// a transaction. Corruption yields an error that wraps [sqlitedb.ErrMalformed].
func (s soleSink) Ship(ctx context.Context, txn *walstream.Txn) error {
	if !txn.Uncounted {
		return s.PrimarySink.Ship(ctx, txn)
	}
	d := s.d
	if err := d.Structure.CheckChanged(ctx); errors.Is(err, sqlitedb.ErrMalformed) {
		return &malformedError{fmt.Errorf("%w; commits after transaction %d are not archived: stop the application, "+
			"restore the database to a new file with \"lsnode restore\", and move that file to %s",
			err, uint64(s.last.Post.TXID), d.Path)}
	} else if err != nil {
		return err
	}
	code, what := s.describe(txn.Post.Checksum)
	if code == api.CodeCommitsLost {
		d.Warning.expectLoss(s.last.Post.TXID)
	}
	if err := s.PrimarySink.Ship(ctx, txn); err != nil {
		return err
	}
	if what != "" {
		d.Warning.noteReplaced(code, what, s.last.Post.TXID)
	}
	return nil
}

// The describe method looks for signs that the database file has lost commits. It returns a code and a phrase for a
// warning, such as "the file was replaced", or "" if there is no sign.
//
// The argument is the file's checksum. If an earlier commit produced the same checksum, the file has reverted
// to that commit.
func (s soleSink) describe(sum walstream.Checksum) (api.Code, string) {
	d, place := s.d, s.last.WAL
	if at, err := d.TXLog.FindChecksum(d.Name, sum); err == nil && !at.IsZero() && sum != s.last.Post.Checksum && !s.reclaimed {
		return api.CodeCommitsLost, fmt.Sprintf("the file went back to transaction %d", uint64(at.TXID))
	}
	switch {
	case d.replica.Record().Odd, d.SoleWAL.overwrittenSince(s.last.Post):
		return "", "the file was overwritten"
	case place != (walstream.WALPosition{}) && place.Inode != d.File.Identity().Inode, d.recreated:
		return "", "the file was replaced"
	case d.state.get().Finding == reconcile.LostWAL, s.lostWAL:
		return api.CodeCommitsLost, "the file lost its WAL"
	case s.lostTail:
		return api.CodeCommitsLost, "the file lost the last commits of its WAL"
	case d.unsealed.isSet():
		return "", "the file may have lost commits that SQLite had written without checksums"
	}
	return "", ""
}
