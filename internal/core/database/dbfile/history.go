package dbfile

import (
	"fmt"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// History answers questions about one database's part of the transaction log. It never accesses the database's file.
type History struct {
	node *Shared
	name string

	lastPolled walstream.Position // end of the log at the last call of RecentlyActive
	lastActive time.Time          // when RecentlyActive last saw that the end of the log had moved
}

// exists reports whether this node has a transaction log of the database.
func (l *History) exists() bool { return !l.node.TXLog.Last(l.name).IsZero() }

// Now returns the timestamp for a new commit. It is never earlier than the last logged commit, whatever the
// clocks of this node and earlier primaries show, because point-in-time recovery depends on ordered
// timestamps.
func (l *History) Now() time.Time {
	last, _ := l.node.TXLog.LastHeader(l.name)
	now := l.node.Clock.Now().Truncate(time.Millisecond)
	if now.Before(last.Time) {
		return last.Time
	}
	return now
}

// RecentlyActive reports whether the database has changed within the last [ActivityWindow]. It detects changes
// by polling: each call compares the database's position with the one from the previous call. Only the node's
// housekeeping goroutine may call it.
func (l *History) RecentlyActive() bool {
	if pos := l.node.TXLog.Last(l.name); pos != l.lastPolled {
		l.lastPolled, l.lastActive = pos, time.Now()
	}
	return time.Since(l.lastActive) < ActivityWindow
}

// hasChecksum reports whether the log shows that the database once had the given checksum.
func (l *History) hasChecksum(sum walstream.Checksum) bool {
	at, err := l.node.TXLog.FindChecksum(l.name, sum)
	return err == nil && !at.IsZero()
}

// lostCommits returns the number of application commits in the log between two positions. The count may be
// inexact.
func (l *History) lostCommits(from, last walstream.Position) uint64 {
	count, _ := l.countLost(from, last)
	return count
}

// countLost counts the application's commits in the transaction log between two positions. It skips lsnode's
// own commits, which only change the schema version (see [Database.RenewSchema]). Those do not come from the
// WAL, so their WAL field is empty.
//
// The count is inexact if the log is unreadable, or if one log entry may stand for several commits.
func (l *History) countLost(from, last walstream.Position) (count uint64, exact bool) {
	count, exact = walstream.CommitsBetween(from, last), true
	if count == 0 {
		return 0, true
	}
	for txn, err := range l.node.TXLog.Since(l.name, from) {
		if err != nil {
			// The log is unreadable, so the count is only an estimate.
			return count, false
		}
		exact = exact && !txn.Uncounted
		if txn.Kind == walstream.KindPages && txn.WAL == (walstream.WALPosition{}) {
			count--
		}
	}
	return count, exact
}

// countersPlausible reports whether the database header could be a later version of the last replicated header.
// SQLite normally only increases the change counter and schema cookie, so lower values indicate an old backup
// or another database. If the log has no header to compare with, the counters reveal nothing.
func (l *History) countersPlausible(now sqlitefile.DBHeader) (bool, error) {
	logged, err := l.loggedHeader()
	return logged == sqlitefile.DBHeader{} || now.ChangeCounter >= logged.ChangeCounter &&
		now.SchemaCookie >= logged.SchemaCookie && now.SchemaCookie-logged.SchemaCookie < maxSchemaChanges, err
}

// loggedHeader returns the database header from the newest page 1 in the log, or a zero header if the log
// has no page 1.
func (l *History) loggedHeader() (h sqlitefile.DBHeader, err error) {
	for txn, err := range l.node.TXLog.Since(l.name, l.node.TXLog.First(l.name)) {
		if logUnusable(err) {
			break
		}
		if err != nil {
			return h, fmt.Errorf("find the latest version of page 1 in the log: %w", err)
		}
		for page, err := range txn.Pages { // pages are in ascending order, so only the first can be page 1
			if err == nil && page.No == 1 {
				h, err = sqlitefile.ParseDBHeader(page.Data)
			}
			if err != nil {
				return h, fmt.Errorf("read page 1 of %s in the log: %w", txn.Post, err)
			}
			break
		}
	}
	return h, nil
}

// endsAtLoggedCommit reports whether the WAL's last commit is a logged one, and not one that an application has made since
// the recovery. Capture ends a transaction before the first that lacks checksums. file has the present page checksums.
func (l *History) endsAtLoggedCommit(h sqlitefile.IndexHeader, file *pagesum.Table) bool {
	for txn, err := range l.node.TXLog.Since(l.name, l.node.TXLog.First(l.name)) {
		if err != nil || txn.WAL.Salt != h.Salt || txn.WAL.Frame != h.MaxFrame {
			continue
		}
		// An earlier repair may have changed the frame's checksum since it was logged, so the pages count too.
		same := txn.Kind == walstream.KindPages
		for page, err := range txn.Pages {
			same = same && err == nil && pagesum.Page(page.No, page.Data) == file.Get(page.No)
		}
		if same || txn.WAL.FrameCk == h.Cksum {
			return true
		}
	}
	return h.MaxFrame == 0
}

// replayInto brings the stored page checksums up to date from the transaction log. It is idempotent, because a
// crash can leave some checksums already updated.
func (l *History) replayInto(table *pagesum.Table) error {
	end := l.node.TXLog.Last(l.name)
	if end.IsZero() || table.Position() == end {
		return nil
	}
	for txn, err := range l.node.TXLog.Since(l.name, table.Position()) {
		if err != nil {
			return fmt.Errorf("update page checksums from the log: %w", err)
		}
		pages := table.PageCount()
		if txn.Kind == walstream.KindPages {
			pages = txn.PageCount
		}
		update := table.Begin(pages, nil)
		for page, err := range txn.Pages {
			if err != nil {
				return fmt.Errorf("update page checksums from the log: %w", err)
			}
			update.Set(page.No, pagesum.Page(page.No, page.Data))
		}
		update.Commit(txn.Post)
	}
	return nil
}
