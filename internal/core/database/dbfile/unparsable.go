package dbfile

// This file handles a schema that lsnode's SQLite cannot parse. If the application has committed it, its SQLite knows
// other syntax, and the database is replicated as usual. Otherwise the file is damaged.

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// refuseDamagedSchema returns a [sqlitedb.Refusal] if the schema is unparsable, unless the log shows that the file is
// intact. It reads such a file in full. The file need not be fenced.
func (in *inspector) refuseDamagedSchema(ctx context.Context) error {
	schemaErr := in.file.SchemaError()
	if schemaErr == nil {
		return nil
	}
	if intact, err := in.matchesLogAndWAL(ctx); intact || err != nil {
		return err
	}
	return &sqlitedb.Refusal{Path: in.path, Reason: sqlitedb.Malformed,
		Err: fmt.Errorf("%w; if the application's SQLite can read the file, use it to recreate that object without this syntax", schemaErr)}
}

// matchesLogAndWAL reports whether the file has the checksum of a logged commit, or differs from the last one only in
// pages that commits in its WAL have written, as after a crash of the primary.
func (in *inspector) matchesLogAndWAL(ctx context.Context) (_ bool, err error) {
	if !in.history.exists() {
		return false, nil
	}
	snapshot, err := in.file.Snapshot(ctx, false)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	sums := pagesum.New(in.file.PageSize())
	in.counts.Scans.Inc()
	found, err := capture.Scan(ctx, snapshot, sums)
	if err != nil {
		return false, fmt.Errorf("compare %s with the log: %w", in.path, err)
	}
	found.Update().Commit(walstream.Position{})
	if in.history.hasChecksum(sums.Checksum()) {
		return true, nil
	}
	return in.writtenByWAL(ctx, differingPages(in.table, sums))
}

// writtenByWAL reports whether the content of all given pages comes from commits in the WAL.
func (in *inspector) writtenByWAL(ctx context.Context, pages []uint32) (bool, error) {
	header, err := in.file.Header(ctx)
	if err != nil {
		return false, err
	}
	for _, no := range pages {
		if frame, err := in.file.Index().Lookup(no, header.MaxFrame); err != nil || frame == 0 {
			return false, err
		}
	}
	return in.checkpointIntact(ctx, 0)
}

// SchemaWatch notices when a database's schema becomes unparsable, or parsable again. It is safe for concurrent use.
type SchemaWatch struct {
	d    *Database
	last atomic.Pointer[schemaCheck] // nil until the open file has been checked
}

// schemaCheck is the result of parsing one version of a schema.
type schemaCheck struct {
	position walstream.Position
	cookie   uint32
	err      error
}

// Err returns SQLite's error if the last [SchemaWatch.Poll] found the schema unparsable.
func (w *SchemaWatch) Err() error {
	if last := w.last.Load(); last != nil {
		return last.err
	}
	return nil
}

// Poll parses the schema if its version has changed. It always parses one that was unparsable, because a correction
// through writable_schema keeps the version. If the file is busy or cannot be read, the previous result stays.
func (w *SchemaWatch) Poll(ctx context.Context) {
	position, _ := w.d.Progress.Position()
	last := w.last.Load()
	wasParsable := last != nil && last.err == nil
	if wasParsable && position == last.position {
		return
	}
	file, ok := w.tryBorrow()
	if !ok {
		return
	}
	defer w.d.borrowers.Done()
	header, err := sqlitefile.CurrentDBHeader(file.Files())
	if err != nil {
		return
	}
	if !wasParsable || header.SchemaCookie != last.cookie {
		conn, err := file.Conn(ctx)
		if err != nil {
			return
		}
		defer conn.Close() // nothing is written
	}
	w.last.Store(&schemaCheck{position: position, cookie: header.SchemaCookie, err: file.SchemaError()})
}

// tryBorrow is like [Database.borrow], but does not wait, so that a repair does not delay the checks of other databases.
func (w *SchemaWatch) tryBorrow() (*sqlitedb.DB, bool) {
	d := w.d
	if !d.content.TryLock() {
		return nil, false
	}
	defer d.content.Unlock()
	if !d.state.isOpen() {
		return nil, false
	}
	d.borrowers.Add(1)
	return d.File, true
}
