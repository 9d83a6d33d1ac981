package dbfile

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/internal/database/reconcile"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// samplePages is how many pages tell whether a file that a process has left is still what its record says.
const samplePages = 16

// sight is what a look at a database's file has found: what is decided on, and what the step after it needs.
type sight struct {
	reconcile.Observation
	last, cut walstream.Position // the log's end, and up to where it is on the line
	commits   int                // of applications, beyond the log's end: at least so many
	exact     bool               // they were counted in the WAL
	stood     walstream.Position // where in the log the database was what the file holds; zero: nowhere
	kept      bool               // whatever it holds was kept, with the log's tail: see [apply.Replica.Forget]
}

// observe looks at the database's file. It reads as much of it as it takes to decide.
func (d *Database) observe(ctx context.Context, q *query) (s sight, err error) {
	s = sight{last: d.TXLog.Last(d.Name), cut: d.Cut(q.line), exact: true}
	s.Still, s.Readable, s.Newest, s.Tail = true, true, q.alone != nil, s.cut != s.last
	if err := d.resetUnusable(ctx); err != nil {
		return s, err
	}
	if !d.IsOpen() {
		switch {
		case d.Missing():
			if s.Place = reconcile.Nothing; apply.Held(d.Path) {
				s.Place = reconcile.Held
			}
			return s, nil
		case !s.last.IsZero() && !q.still && !d.recorded() && !sqlitedb.Still(d.Path, d.Path+"-wal"):
			s.Still = false // whoever opens it makes a WAL that the next step of somebody else does not expect
			return s, nil
		}
	} else if d.inPlace() != nil {
		s.Place = reconcile.Another
		return s, nil
	}
	if err = d.openCopy(ctx); err == nil {
		err = d.observeFile(ctx, q, &s)
	}
	if unreadable(err) && !s.last.IsZero() {
		s.Readable, err = false, nil
	}
	if is := reconcile.Relate(s.Observation); is == reconcile.Unreadable || is >= reconcile.Damaged && !s.kept &&
		(s.Closed || !s.Open) {
		s.Still = q.still || sqlitedb.Still(d.Path)
	}
	return s, err
}

// recorded tells whether the file that is there is the one that the record names.
func (d *Database) recorded() bool {
	r, err := d.record()
	return err == nil && r.Mine
}

func (d *Database) observeFile(ctx context.Context, q *query, s *sight) error {
	record := d.Replica.Record()
	s.Mine, s.Open, s.Odd = record.Mine, record.Open, record.Odd
	mark, err := d.readMark(ctx)
	if err != nil {
		return err
	}
	below, err := sqlitefile.FileMark(d.File.Files())
	if err != nil {
		return err
	}
	s.Closed = mark > sqlitefile.MarkWAL && (s.Open || below > sqlitefile.MarkWAL)
	if s.Closed { // and stays so
		err = d.shutWithin(ctx, q.limit)
	}
	switch {
	case !s.Closed || err != nil: // what it holds counts once nobody can write to it
		return err
	case s.Open:
		return d.observeWritten(ctx, q, s, record)
	}
	return d.observeCopy(ctx, s)
}

// observeWritten looks at a file to which applications could write.
func (d *Database) observeWritten(ctx context.Context, q *query, s *sight, record apply.Record) error {
	last, ok := d.TXLog.LastHeader(d.Name)
	if !ok {
		s.commits, s.exact = 1, false
		return nil
	}
	table := d.knownTable(s.last)
	commits, proven, err := capture.Uncaptured(ctx, d.File, last.Place, table)
	if err != nil {
		return err
	}
	s.Continues, s.Commits = proven, commits > 0
	if proven && !s.Odd {
		var wrong []uint32
		if table != nil {
			if wrong, err = capture.Below(ctx, d.File, last.Place.Frame, table, samplePages); err != nil {
				return err
			}
		}
		if s.Below = len(wrong) == 0; s.Below && commits > 0 {
			s.commits = commits
			return nil
		}
		if s.Below {
			if s.Below, err = d.firstPageRight(ctx, table); s.Below || err != nil {
				s.Content = reconcile.AtEnd // and the mark of its closing is all that is on top
				return err
			}
		}
	}
	if err := d.compare(ctx, s, table != nil); err != nil || s.Continues || s.Content >= reconcile.Earlier {
		return err
	}
	return d.observeUnproven(ctx, q, s, record, last)
}

// observeUnproven looks whether a file can be the database all the same whose WAL is gone.
func (d *Database) observeUnproven(ctx context.Context, q *query, s *sight, record apply.Record,
	last walstream.Header) error {
	id := d.File.Identity()
	s.Released = d.Replica.Released()
	s.Whole = record.Ended && record.Position == s.last ||
		last.Place.BootID == id.BootID && last.Place.Device == id.Device && last.Place.Inode == id.Inode
	if !s.Whole || !s.Newest {
		return nil
	}
	var err error
	if s.Newer, err = d.newer(); !s.Newer || s.Released || err != nil {
		return err
	}
	if s.Alone = q.alone(ctx); s.Alone {
		s.Suffices, err = d.logSuffices(ctx)
	}
	return err
}

// observeCopy looks at a file to which only this node can have written, unless somebody did so past SQLite.
func (d *Database) observeCopy(ctx context.Context, s *sight) error {
	at := d.Replica.Applied()
	switch {
	case s.Mine && at.IsZero():
		s.kept = true
		s.Tail = s.Tail && !s.cut.IsZero() // else the log begins anew with the repair
		return nil
	// Else it may be beyond its log since the host has lost power: readers would go back.
	case !at.IsZero() && at != s.last && d.Replica.Doubt() != apply.DoubtAll:
		s.Content, s.stood, s.Suffices = reconcile.Earlier, at, true
		return nil
	}
	touched, err := d.File.Touched()
	if err != nil {
		return err
	}
	if touched {
		d.Replica.Distrust()
	}
	table := d.knownTable(s.last)
	if doubt := d.Replica.Doubt(); s.Mine && table != nil && doubt != apply.DoubtAll {
		var wrong []uint32
		if doubt == apply.DoubtSome {
			wrong, err = d.below(ctx, samplePages)
		}
		if err != nil || len(wrong) == 0 {
			s.Content = reconcile.AtEnd
			return err
		}
		d.Replica.Distrust()
	}
	if err := d.compare(ctx, s, table != nil); err != nil || s.Content >= reconcile.Earlier || !s.Tail {
		return err
	}
	s.Suffices, err = d.logSuffices(ctx)
	return err
}

// compare reads the whole file, and says how it differs from the log. known: the table is that of the log's end.
func (d *Database) compare(ctx context.Context, s *sight, known bool) (err error) {
	snapshot, err := d.File.Snapshot(ctx, true)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	found, err := d.scan(ctx, snapshot)
	if err != nil {
		return fmt.Errorf("compare the file with the log: %w", err)
	}
	sum := found.Update().Checksum()
	if sum == s.last.Checksum {
		var wrong []uint32 // which the WAL hides from readers, until it begins anew
		if copied := d.File.Index().Backfill(); known && copied > 0 && copied < snapshot.Header().MaxFrame {
			wrong, err = d.below(ctx, math.MaxUint32)
		}
		if s.Content = reconcile.AtEnd; len(wrong) > 0 {
			s.Content = reconcile.FewWrong
		}
		return err
	}
	s.stood, err = d.TXLog.Stood(d.Name, sum)
	switch {
	case err != nil && !lost(err):
		return fmt.Errorf("look where in the log the file stands: %w", err)
	case !s.stood.IsZero():
		s.Content, s.Suffices = reconcile.Earlier, true
		return nil
	case known && found.Few():
		s.Content = reconcile.FewWrong
	}
	s.commits, s.exact = 1, false
	return nil
}

// below compares pages of the file with the table, which is that of its content.
func (d *Database) below(ctx context.Context, pages uint32) ([]uint32, error) {
	header, err := d.File.Header(ctx)
	if err != nil {
		return nil, err
	}
	return capture.Below(ctx, d.File, header.MaxFrame, d.Table, pages)
}

// knownTable returns the table if it is that of the log's end, and nil if it was lost.
func (d *Database) knownTable(last walstream.Position) *pagesum.Table {
	if d.Table.Checksum() != last.Checksum {
		return nil
	}
	return d.Table
}

// firstPageRight tells whether page 1 is what was captured. A table that was lost says nothing against it.
func (d *Database) firstPageRight(ctx context.Context, table *pagesum.Table) (bool, error) {
	if table == nil {
		return true, nil
	}
	page1, _, err := d.firstPage(ctx)
	return err == nil && pagesum.Page(1, page1) == table.Get(1), err
}

// firstPage returns page 1 as readers see it, and the size of the database in pages. The file is closed to writers.
func (d *Database) firstPage(ctx context.Context) (page1 []byte, count uint32, err error) {
	snapshot, err := d.File.Snapshot(ctx, true)
	if err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	page1 = make([]byte, snapshot.PageSize())
	return page1, snapshot.PageCount(), snapshot.ReadPage(1, page1)
}

// manyChanges is more than an application makes to its schema while lsnode is stopped. A schema cookie
// that is so far ahead comes from another term, or another cluster: see [sqlitefile.RenewSchema].
const manyChanges = 1 << 28

// newer tells whether the counters in the file's header can have come from those in the log: SQLite never takes
// them back.
func (d *Database) newer() (bool, error) {
	now, err := sqlitefile.CurrentDBHeader(d.File.Files())
	if err != nil {
		return false, err
	}
	logged, err := d.loggedHeader()
	return now.ChangeCounter >= logged.ChangeCounter && now.SchemaCookie >= logged.SchemaCookie &&
		now.SchemaCookie-logged.SchemaCookie < manyChanges, err
}

// loggedHeader returns the header of the newest page 1 in the log: zeros if it has none.
func (d *Database) loggedHeader() (h sqlitefile.DBHeader, err error) {
	for txn, err := range d.TXLog.Since(d.Name, d.TXLog.First(d.Name)) {
		if lost(err) {
			break
		}
		if err != nil {
			return h, fmt.Errorf("look for the newest first page in the log: %w", err)
		}
		for page, err := range txn.Pages { // ascending
			if err == nil && page.No == 1 {
				h, err = sqlitefile.ParseDBHeader(page.Data)
			}
			if err != nil {
				return h, fmt.Errorf("read the first page of %s in the log: %w", txn.Post, err)
			}
			break
		}
	}
	return h, nil
}

// Cut returns up to where the log is on a line.
func (d *Database) Cut(line state.Line) walstream.Position {
	return d.CutOf(line, d.Name, d.TXLog.Last(d.Name))
}

// CutOf returns up to where the log of a database, as far as last, is on a line.
func (s *Shared) CutOf(line state.Line, name string, last walstream.Position) walstream.Position {
	return line.Cut(name, last, func(epoch walstream.Epoch, txid walstream.TXID) (walstream.Position, bool) {
		return s.TXLog.Floor(name, walstream.Position{Epoch: epoch, TXID: txid})
	})
}
