package dbfile

// This file gathers evidence about a changed file whose WAL does not continue the log. SQLite removes the WAL
// when the last connection closes, which it can do while lsnode is not running.

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/node/internal/database/reconcile"
	"github.com/lsnode/lsnode/node/internal/database/release"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// observeUnproven gathers evidence that a changed file is the replicated database plus newer commits. Only a node
// that is about to become primary can accept such commits.
//
// The first requirement is that every logged commit reached the file. That is certain in three cases:
//   - "lsnode release" recorded the log's checksum.
//   - lsnode shut down cleanly with the file up to date.
//   - The last logged commit was read from this very file, and the host has not rebooted since. A reboot can
//     lose unsynced writes.
//
// The second is that no other file has been copied over it since.
func (d *Database) observeUnproven(ctx context.Context, s *observation, record apply.Record, last walstream.Header) error {
	if !s.Promoting {
		return nil
	}
	if err := d.attributeToWAL(ctx, s); err != nil {
		return err
	}
	now, err := sqlitefile.CurrentDBHeader(d.File.Files())
	if err != nil {
		return err
	}
	s.Released = d.replica.Released()
	if released, ok := release.Recorded(d.Path); ok {
		s.HadFullLog, s.CountersPlausible = released.Checksum == s.last.Checksum, released.Precedes(now.ChangeCounter)
	} else {
		id := d.File.Identity()
		s.HadFullLog = record.Ended && record.Position == s.last ||
			last.Place.BootID == id.BootID && last.Place.Device == id.Device && last.Place.Inode == id.Inode
		// Without a stamp, the header alone cannot tell this database from another one.
		if s.HadFullLog && s.mostlyLogged {
			s.CountersPlausible, err = d.countersPlausible(now)
		}
	}
	if err != nil || !s.HadFullLog || !s.CountersPlausible {
		return err
	}
	err = d.File.QuickCheck(ctx)
	if errors.Is(err, sqlitedb.ErrMalformed) {
		s.CountersPlausible, err = false, nil
	}
	return err
}

// attributeToWAL checks whether commits in the present WAL wrote the few pages that differ. If they wrote all of
// them, the pages are not damaged. If they wrote none, they have no effect that the log lacks.
func (d *Database) attributeToWAL(ctx context.Context, s *observation) error {
	if s.Content != reconcile.FewPagesDiffer {
		return nil
	}
	header, err := d.File.Header(ctx)
	if err != nil {
		return err
	}
	written := 0
	for _, no := range s.differing {
		frame, err := d.File.Index().Lookup(no, header.MaxFrame)
		if err != nil {
			return err
		}
		written += int(min(frame, 1))
	}
	if s.ExtraCommits = written > 0; written == len(s.differing) {
		s.Content = reconcile.Differs
	}
	return nil
}

// maxSchemaChanges limits how far the schema cookie can plausibly grow while lsnode is stopped. A file with a
// larger jump presumably comes from another primary. A new primary adds a large random number to the cookie, to
// make connections reload the schema (see [sqlitefile.RenewSchema]).
const maxSchemaChanges = 1 << 28

// countersPlausible reports whether the database header could be a later version of the last replicated header.
// SQLite normally only increases the change counter and schema cookie, so lower values indicate an old backup
// or another database. If the log has no header to compare with, the counters reveal nothing.
func (d *Database) countersPlausible(now sqlitefile.DBHeader) (bool, error) {
	logged, err := d.loggedHeader()
	return logged == sqlitefile.DBHeader{} || now.ChangeCounter >= logged.ChangeCounter &&
		now.SchemaCookie >= logged.SchemaCookie && now.SchemaCookie-logged.SchemaCookie < maxSchemaChanges, err
}

// loggedHeader returns the database header from the newest page 1 in the log, or a zero header if the log
// has no page 1.
func (d *Database) loggedHeader() (h sqlitefile.DBHeader, err error) {
	for txn, err := range d.TXLog.Since(d.Name, d.TXLog.First(d.Name)) {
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
