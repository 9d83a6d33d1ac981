package capture

import "github.com/lsnode/lsnode/walstream/sqlitefile"

// Activity describes what a caller must do to be sure that all commits of a database are shipped.
type Activity int

const (
	// Active means that commits may be waiting. Call [Capture.Flush].
	Active Activity = iota
	// Shipped means that the wal-index shows no new commit. The next commit may not be announced, so check again
	// each time.
	Shipped
	// Quiet means that any commit after the next [Capture.Flush] causes a call of Config.OnActivity, at the latest
	// in [filewatch.Watcher.Drain]. The database needs no further checks until then.
	Quiet
)

// Activity reports whether the database may have commits that are not shipped. It does not block.
//
// A commit writes the WAL, which raises an event, and later updates the wal-index, which raises none. A database is
// therefore quiet only if its files are watched and, after that, no process holds the write lock.
func (c *Capture) Activity() Activity {
	t := c.target.Load()
	if t == nil {
		return Active
	}
	select {
	case c.sem <- struct{}{}:
		defer c.release()
	default:
		return Active
	}
	if !c.resumed {
		return Active
	}
	if t.Armed() {
		if writing, err := c.lockHeld(sqlitefile.LockWrite, true); err == nil && !writing {
			return Quiet
		}
	}
	if h, ok := c.db.Index().Header(); ok && pointAt(h) == c.at && !c.unsealed {
		return Shipped
	}
	return Active
}
