package undo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/cmd/lsnode/internal/replay"
	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/walstream"
)

// Options says what to reverse. Deleted rows and dropped tables are always included.
type Options struct {
	First, Last      walstream.TXID // extended to whole restore points
	Tables           []string       // if empty, all affected tables must be related
	Updates, Inserts bool
	Columns          []string // if not empty, Updates applies only to these columns
	LookBack         bool     // the user named a single transaction, so check whether the deletion started earlier
	// Restore and Undo format those commands for this database with the given flags, for advice.
	Restore, Undo func(flags string) string
	Dir           string                 // directory for temporary files
	Progress      func(restore.Progress) // reports on the replay; may be nil
	Checked       func(done, all int64)  // reports on the rehearsal, in rows; may be nil
}

// job is one call to [Generate].
type job struct {
	Options
	path     string   // the replayed database
	db       *scratch // the entries; after the replay, also the newest state, as "main"
	tables   []*table
	links    []link
	schema   []object
	triggers *sqlscript.Triggers
	lost     []object // objects that the mistake dropped
	virtual  []virtualTable
	result   *Result

	litestream bool     // Litestream wrote the archive
	chosen     []string // Options.Tables, or else the tables whose changes follow no other table's
}

// Generate prepares the SQL that reverses a mistake. The caller must close the result. The error is an
// [*UnrelatedError] if the user has to choose among tables.
func Generate(ctx context.Context, timeline *replay.Timeline, o Options) (_ *Result, err error) {
	before, last, err := timeline.Around(o.First, o.Last)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(o.Dir, "lsnode-undo-")
	if err != nil {
		return nil, err
	}
	j := &job{Options: o, path: filepath.Join(dir, "newest.db"), result: &Result{First: before + 1, Last: last}}
	j.litestream = timeline.Litestream()
	defer func() {
		if err = errors.Join(err, os.RemoveAll(dir)); err != nil {
			j.result.Close()
		}
	}()
	if j.result.conflicts, err = replay.NewTempFile(o.Dir); err != nil {
		return nil, err
	}
	if j.result.script, err = replay.NewTempFile(o.Dir); err != nil {
		return nil, err
	}
	entries := filepath.Join(dir, "entries.db")
	if err := j.replay(ctx, timeline, entries); err != nil {
		return nil, err
	}
	j.db = openScratch(ctx, j.path, "_synchronous=0&_foreign_keys=0&_journal_mode=TRUNCATE&_cache_size=-32000")
	j.db.exec("ATTACH ? AS entries; PRAGMA entries.synchronous=OFF; PRAGMA entries.journal_mode=OFF", entries)
	j.inspect()
	j.selectEntries()
	j.merge()
	j.rehearse()
	j.account()
	j.advise()
	if !o.LookBack || j.db.err != nil {
		return j.result, j.db.close()
	}
	// The script is complete, so a failure from here on, such as a full disk, must not withhold it.
	j.db.fail(j.checkEarlierDeletions(timeline))
	if err := j.db.close(); err != nil {
		j.result.note("The transactions before %d could not be checked for related deletions: %v.", j.result.First, err)
	}
	return j.result, ctx.Err()
}

// replay leaves the newest state at j.path, and the entries in the given file.
func (j *job) replay(ctx context.Context, timeline *replay.Timeline, entries string) error {
	file, err := os.Create(j.path)
	if err != nil {
		return err
	}
	defer file.Close()
	// The entries and the script can each be as large as the database.
	player, err := timeline.Start(ctx, j.result.First-1, replay.Options{File: file, Copies: 2, Progress: j.Progress})
	if err != nil {
		return err
	}
	defer player.Close()
	j.db = openScratch(ctx, entries, "_synchronous=0")
	j.db.fail(j.record(player, timeline))
	return j.db.close()
}

// includes reports whether the user wants a kind of change reversed.
func (j *job) includes(op rows.Op) bool {
	return op == rows.Delete || op == rows.Update && j.Updates || op == rows.Create && j.Inserts
}

// reversesColumn reports whether the user wants the updates of a column reversed.
func (j *job) reversesColumn(c *column) bool {
	named := len(j.Columns) == 0 || hasName(j.Columns, c.original)
	return j.Updates && named
}

// chose reports whether the user's choice of tables includes t.
func (j *job) chose(t *table) bool { return len(j.Tables) == 0 || t.named(j.Tables...) }

// touched returns the ordinary tables that the mistake changed.
func (j *job) touched() []*table {
	return slices.DeleteFunc(slices.Clone(j.tables), func(t *table) bool { return !t.touched || t.entries == "" })
}

// selected returns the tables that have picked entries, or are to be created again.
func (j *job) selected() []*table {
	return slices.DeleteFunc(j.touched(), func(t *table) bool { return !t.selected })
}

// exists reports whether the schema has an object of o's name.
func (j *job) exists(o object) bool {
	return slices.ContainsFunc(j.schema, func(other object) bool { return sameName(other.Name, o.Name) })
}

func (j *job) restoreCommand(txid walstream.TXID) string {
	return j.Restore(fmt.Sprintf("--txid %d -o before.db", txid))
}
