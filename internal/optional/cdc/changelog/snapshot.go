package changelog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/optional/cdc/debezium"
	"github.com/lsnode/lsnode/internal/optional/rows"
)

const (
	// The existing rows of a table are sent to a client in chunks. A chunk ends once it has readRows events or
	// readBytes bytes. The limits matter because no new changes can be recorded while a chunk is being read.
	readRows  = 1000
	readBytes = 1 << 20
)

// snapshotChunk is one batch of a snapshot. A snapshot sends the existing rows of tables to a client, as
// events. All rows in a batch are read from the same state of the database.
type snapshotChunk struct {
	end    cursor   // where the change log ended when this chunk was read
	scan   *scanPos // snapshot progress after the chunk
	data   []byte   // the data of all events
	done   bool     // this is the last chunk
	events []snapshotEvent
	// omitted is the size of the values that narrowed rows lack. They count toward readBytes, because they were read.
	omitted int
}

// snapshotEvent is one row or table definition in a snapshot, which sends a database's existing rows to a
// client. The scan field records the snapshot's progress after this event.
type snapshotEvent struct {
	kind     string
	end      int // the offset in [snapshotChunk.data] at which this event's data ends, and the next one's starts
	scan     *scanPos
	narrowed bool // see [Event.Narrowed]
}

// sendChunk sends the next batch of rows while a database's content is copied to a client. To keep events in
// order, it first sends the changes that were logged before the batch was read.
//
// A client can get a change event for a row that it has not received yet. That is harmless if the client
// upserts, because the row arrives later with the change applied.
func (r *reader) sendChunk(ctx context.Context) error {
	next := &r.chunk
	err := r.feed.readChunk(next, r.id.scan, r.filter)
	if errors.Is(err, errNoCopy) {
		// The file from which rows are read is being reopened or rebuilt. Wait a moment, and return nil so that
		// the caller retries.
		if err := r.idle(); err != nil {
			return err
		}
		select {
		case <-r.feed.store.grown():
			return nil
		case <-time.After(time.Second):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if err != nil {
		return err
	}
	scan := r.id.scan
	if err := r.drain(ctx, next.end); err != nil {
		return err
	}
	if r.id.scan != scan {
		// The drain call above changed the client's position in the snapshot, for example because a table was
		// altered. The batch was read from the old position, so discard it. The next call reads from the new
		// position.
		return nil
	}
	if err := r.sendRows(next); err != nil {
		return err
	}
	if r.id.scan = next.scan; !next.done {
		return nil
	}
	r.id.scan, r.chunk = nil, snapshotChunk{}
	return r.send(Completed(r.id.String()))
}

// sendRows sends the events of a chunk.
func (r *reader) sendRows(chunk *snapshotChunk) error {
	text := r.id.appendBeforeScan(nil) // the same for all events
	common, start := len(text), 0
	for _, e := range chunk.events {
		r.id.scan, text = e.scan, e.scan.append(text[:common])
		event := Event{ID: string(text), Type: e.kind, Data: chunk.data[start:e.end:e.end], Narrowed: e.narrowed}
		if err := r.send(event); err != nil {
			return err
		}
		start = e.end
	}
	return nil
}

// Completed returns the event that ends a snapshot, with the given ID.
func Completed(id string) Event { return Event{ID: id, Type: Complete, Data: []byte("{}")} }

// errNoCopy means that a [Feed] cannot read table rows at the moment. Its private copy of the database is
// closed, for example after an error or during a rebuild.
var errNoCopy = errors.New("the private copy is being created")

// readChunk reads the next batch of rows while a database's content is copied to a client. It holds f.mu, which
// keeps new transactions from being applied. The rows therefore reflect exactly the changes in the change log.
// It overwrites out, to reuse its memory.
func (f *Feed) readChunk(out *snapshotChunk, from *scanPos, filter Filter) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.copy == nil {
		return errNoCopy
	}
	*out = snapshotChunk{end: f.store.end(), scan: from, data: out.data[:0], events: out.events[:0]}
	source := &debezium.Source{Database: f.cfg.Name, TXID: uint64(f.at.TXID), Snapshot: true, Time: f.time}
	tables := slices.DeleteFunc(f.tracker.Tables(), func(t *rows.Table) bool { return t.Internal || !filter.Wants(t.Name) })
	// A scanPos compares folded names, whose order can differ from the tracker's if a name is not valid UTF-8.
	slices.SortStableFunc(tables, func(a, b *rows.Table) int { return strings.Compare(Fold(a.Name), Fold(b.Name)) })
	// The previous batch may have ended in the middle of a table. Finish that table before starting another,
	// because a scanPos can track only one partly read table.
	if i := slices.IndexFunc(tables, func(t *rows.Table) bool { return from.reading(t.Name) }); i >= 0 {
		if err := f.readTable(out, source, tables[i], filter); err != nil || out.full() {
			return err
		}
	}
	for _, t := range tables {
		if !from.pending(t.Name) {
			continue
		}
		out.add(snapshotEvent{kind: Schema, scan: out.scan.enter(Fold(t.Name))},
			source.AppendSchema(out.data, &rows.Event{Op: rows.TableCreated, Table: t}))
		if err := f.readTable(out, source, t, filter); err != nil || out.full() {
			return err
		}
	}
	out.done = true
	return nil
}

// readTable adds rows of t to the given chunk until the table ends or the chunk is full. It continues from the
// progress recorded in the chunk. The caller must hold f.mu.
func (f *Feed) readTable(out *snapshotChunk, source *debezium.Source, t *rows.Table, filter Filter) (err error) {
	if err := f.checkDistinct(t.Name); err != nil {
		return err
	}
	from, narrow := *out.scan, newNarrower(t, filter)
	add := func(rowid int64, key rows.Cursor, row []rows.Value) (bool, error) {
		at := from
		at.begun, at.rowid, at.key = true, rowid, key
		omit := narrow.next(row)
		data := source.AppendRowWithout(out.data, &rows.Event{Op: debezium.Read, Table: t, Rowid: rowid, After: row}, omit)
		out.add(snapshotEvent{kind: Change, scan: &at, narrowed: omit != nil}, append(data, debezium.End...))
		out.omitted += omittedBytes(row, omit)
		return !out.full(), nil
	}
	switch {
	case !t.WithoutRowid:
		var after *int64
		if from.begun && from.key == "" {
			after = &from.rowid
		}
		err = f.tracker.Read(f.copy, t, after, func(rowid int64, row []rows.Value) (bool, error) { return add(rowid, "", row) })
	case !from.begun || from.key != "":
		err = f.tracker.ReadByKey(f.copy, t, from.key, func(key rows.Cursor, row []rows.Value) (bool, error) { return add(0, key, row) })
	}
	if err != nil {
		return fmt.Errorf("read all rows of table %q: %w; select the other tables to continue without it", t.Name, err)
	}
	return nil
}

// add adds an event. The data is c.data with the event's data appended.
func (c *snapshotChunk) add(e snapshotEvent, data []byte) {
	e.end = len(data)
	c.events, c.scan, c.data = append(c.events, e), e.scan, data
}

func (c *snapshotChunk) full() bool {
	return len(c.events) >= readRows || len(c.data)+c.omitted >= readBytes
}
