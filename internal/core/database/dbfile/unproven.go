package dbfile

// This file gathers evidence about a changed file whose WAL does not continue the log. SQLite removes the WAL
// when the last connection closes, which it can do while lsnode is not running.

import (
	"context"
	"errors"

	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/internal/core/database/release"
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
	if err := d.inspect.attributeToWAL(ctx, s); err != nil {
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
			last.WAL.BootID == id.BootID && last.WAL.Device == id.Device && last.WAL.Inode == id.Inode
		// Without a stamp, the header alone cannot tell this database from another one.
		if s.HadFullLog && s.mostlyLogged {
			s.CountersPlausible, err = d.History.countersPlausible(now)
		}
	}
	if err != nil || !s.HadFullLog || !s.CountersPlausible {
		return err
	}
	err = d.Structure.CheckChanged(ctx)
	if errors.Is(err, sqlitedb.ErrMalformed) {
		s.CountersPlausible, err = false, nil
	}
	return err
}

// attributeToWAL checks whether commits in the present WAL wrote the few pages that differ. If they wrote all of
// them, the pages are not damaged. If they wrote none, they have no effect that the log lacks.
func (in *inspector) attributeToWAL(ctx context.Context, s *observation) error {
	if s.Content != reconcile.FewPagesDiffer {
		return nil
	}
	header, err := in.file.Header(ctx)
	if err != nil {
		return err
	}
	written := 0
	for _, no := range s.differing {
		frame, err := in.file.Index().Lookup(no, header.MaxFrame)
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
