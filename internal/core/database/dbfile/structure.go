package dbfile

// This file runs SQLite's quick check on an open database; package structure describes what follows from the result.

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/structure"
	"github.com/lsnode/lsnode/internal/sys/diskpace"
	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// repeatRest is how many times longer a node rests than it checks, if a malformed database keeps changing its schema.
const repeatRest = 4

// StructureCheck checks the b-trees of one database, and stores the result. It is safe for concurrent use.
type StructureCheck struct {
	*structure.Store
	d *Database

	running vtime.Mutex // held during a check, and guards the fields below
	checked fileVersion // at the start of this process's last check
	rested  time.Time   // when a change of the file may cause another check
}

func (c *StructureCheck) init(d *Database) { c.Store, c.d = structure.NewStore(d.Dir), d }

// fileVersion changes with every event that can remove a finding. A start or a replaced file opens the database again.
// A rollback changes the schema cookie on all nodes, and so do VACUUM and the removal of a table or index.
type fileVersion struct {
	file    *sqlitedb.DB
	repairs float64
	cookie  uint32
}

func (c *StructureCheck) versionOf(file *sqlitedb.DB) fileVersion {
	header, _ := sqlitefile.CurrentDBHeader(file.Files()) // a failed read only causes another check
	return fileVersion{file, c.d.Counts.Repairs.Value(), header.SchemaCookie}
}

// beforeRollback makes a check due once the given transaction has committed. The note precedes the commit, so that no
// crash separates the two.
func (c *StructureCheck) beforeRollback(txid walstream.TXID) {
	if err := c.Update(func(r structure.Record) structure.Record { return r.BeforeRollback(txid) }); err != nil {
		c.d.Logger.Warn("cannot store that a structure check is due", "database", c.d.Name, "error", err)
	}
}

// RepeatDue reports whether a finding or a rollback calls for another check now.
func (c *StructureCheck) RepeatDue() bool {
	record := c.Get()
	if record.Finding == "" && record.Rollback == 0 {
		return false
	}
	if !c.d.Progress.State().Served() || !c.running.TryLock() {
		return false
	}
	defer c.running.Unlock()
	if time.Now().Before(c.rested) {
		return false
	}
	file, ok := c.d.Schema.tryBorrow()
	if !ok {
		return false
	}
	defer c.d.borrowers.Done()
	at, _ := c.d.Progress.Position()
	mayBeRepaired := record.Finding != "" && c.versionOf(file) != c.checked
	return mayBeRepaired || record.RepeatDue(at.TXID, time.Now())
}

// checkedState is a position, and the schema cookie at exactly that position.
type checkedState struct {
	walstream.Position
	cookie uint32
}

// stateOf reads the state of a snapshot.
func stateOf(s *pull.Snapshot) (checkedState, error) {
	if s.PageCount == 0 {
		return checkedState{Position: s.Position}, nil
	}
	page1 := make([]byte, s.PageSize)
	if err := s.ReadPages(1, page1); err != nil {
		return checkedState{}, fmt.Errorf("read the schema cookie: %w", err)
	}
	return checkedState{s.Position, binary.BigEndian.Uint32(page1[schemaCookieOffset:])}, nil
}

// ObserveSchema notes the current schema cookie, so that a later pass also vouches for the states from now on; see
// [structure.Span]. It does nothing during a check, which notes the cookie itself.
func (c *StructureCheck) ObserveSchema(ctx context.Context) error {
	if !c.running.TryLock() {
		return nil
	}
	defer c.running.Unlock()
	s, err := c.d.Snapshot(ctx)
	if err != nil {
		return err
	}
	at, err := stateOf(s)
	if err := errors.Join(err, s.Close()); err != nil {
		return err
	}
	return c.Update(func(r structure.Record) structure.Record { return r.Observe(at.Position, at.cookie) })
}

// Run checks the database, and records the result. It returns an error and records nothing if the check cannot start, for
// example because the database is closed.
//
// Run polls interrupt, and gives way if that returns a reason. It also gives way to a repair, to closing the database, to an
// application's checkpoint and to a growing WAL.
func (c *StructureCheck) Run(ctx context.Context, interrupt func() string) error {
	c.running.Lock()
	defer c.running.Unlock()
	began := time.Now()
	// On a slow disk, most of the time goes to reading the file, which needs no transaction.
	err := c.phase(ctx, interrupt, func(w *checkWatch, at checkedState) error {
		err := w.during(ctx, func(ctx context.Context) error {
			diskpace.NewReader(w.file.Main()).Preload(ctx)
			return ctx.Err()
		})
		if err != nil {
			c.checked = c.versionOf(w.file)
			c.record(began, w.file, at, err)
		}
		return err
	})
	if errors.Is(err, structure.ErrInterrupted) {
		return nil
	} else if err != nil {
		return err
	}
	return c.phase(ctx, interrupt, func(w *checkWatch, at checkedState) error {
		reader := diskpace.NewReader(w.file.Main())
		c.checked = c.versionOf(w.file)
		w.beginTransaction()
		c.record(began, w.file, at, w.during(ctx, func(ctx context.Context) error {
			return w.file.CheckStructure(ctx, func(offset int64, length int) { reader.Before(ctx, offset, length) })
		}))
		return nil
	})
}

// phase keeps the database open while it runs one part of a check, unless there is already a reason to give way. Commits
// may follow the position that it passes.
func (c *StructureCheck) phase(ctx context.Context, interrupt func() string, run func(*checkWatch, checkedState) error) error {
	d := c.d
	s, err := d.Snapshot(ctx)
	if err != nil {
		return err
	}
	d.borrowers.Add(1) // the snapshot has kept the database open so far
	defer d.borrowers.Done()
	at, err := stateOf(s)
	if err := errors.Join(err, s.Close()); err != nil {
		return err
	}
	w := &checkWatch{d: d, file: d.File, interrupt: interrupt, repairs: d.Counts.Repairs.Value()}
	if reason := w.reason(); reason != "" {
		return fmt.Errorf("the check cannot start during %s", reason)
	}
	return run(w, at)
}

// record stores and logs the result of a check.
func (c *StructureCheck) record(began time.Time, file *sqlitedb.DB, at checkedState, result error) {
	// The check may have read a later state than at, so a pass says nothing about at if a repair came between.
	intact := result == nil && c.versionOf(file).cookie == at.cookie
	took := time.Since(began)
	c.rested = time.Now().Add(repeatRest * took)
	log := c.d.Logger.With("database", c.d.Name)
	var before, now structure.Record
	if err := c.Update(func(r structure.Record) structure.Record {
		before, now = r, r.Observe(at.Position, at.cookie).After(at.Position, result, time.Now())
		if intact {
			now = now.MarkIntact(at.Position)
		}
		now.DurationMS = took.Milliseconds()
		return now
	}); err != nil {
		log.Warn("cannot store the result of the structure check", "error", err)
	}
	switch {
	case now.NotChecked != "":
		log.Info("the structure was not checked", "reason", now.NotChecked)
	case now.Failing():
		log.Error("the database is malformed; run lsnode health --cluster for advice", "path", c.d.Path, "finding", now.Finding)
	case result == nil && before.Finding != "":
		log.Info("the database is no longer malformed")
	}
}

// CheckChanged checks a file with changes that lsnode has not read from the WAL; see [sqlitedb.DB.QuickCheck]. It
// ignores the damage of a stored finding if the log and the archive already have it. The caller keeps the database open.
func (c *StructureCheck) CheckChanged(ctx context.Context) error {
	err := c.d.File.QuickCheck(ctx)
	if known := c.Get(); errors.Is(err, sqlitedb.ErrMalformed) && known.Replicated && known.Explains(err) {
		return nil
	}
	return err
}
