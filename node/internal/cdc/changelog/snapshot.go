package changelog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/node/internal/cdc/debezium"
	"github.com/lsnode/lsnode/walstream/rows"
)

const (
	// readRows and readBytes limit one snapshot chunk. The feed processes no transactions while a chunk is
	// read.
	readRows  = 1000
	readBytes = 1 << 20
)

// snapshotChunk holds consecutive snapshot events, all read at the same point in the change log.
type snapshotChunk struct {
	end    cursor   // end of the change log at the time the rows were read
	scan   *scanPos // snapshot progress after the chunk
	bytes  int      // size of the events
	done   bool     // this is the last chunk
	events []snapshotEvent
}

// snapshotEvent is one event of a chunk, with the snapshot's progress after it.
type snapshotEvent struct {
	kind string
	data []byte
	scan *scanPos
}

// sendChunk reads the next snapshot chunk, sends the changes that precede it, and then sends its rows. A
// change may arrive before the snapshot has reached its row. That is harmless if the consumer upserts,
// because the snapshot later sends the row with that change applied.
func (r *reader) sendChunk(ctx context.Context) error {
	next, err := r.feed.readChunk(r.id.scan, r.filter)
	if errors.Is(err, errNoCopy) {
		select { // Wait for the private copy to be reopened or rebuilt. A rebuild restarts the snapshot.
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
		return nil // The changes just sent altered the snapshot's position, so this chunk is obsolete.
	}
	for _, e := range next.events {
		r.id.scan = e.scan
		if err := r.send(Event{ID: r.id.String(), Type: e.kind, Data: e.data}); err != nil {
			return err
		}
	}
	if r.id.scan = next.scan; !next.done {
		return nil
	}
	r.id.scan = nil
	return r.send(Completed(r.id.String()))
}

// Completed returns the event that ends a snapshot, with the given ID.
func Completed(id string) Event { return Event{ID: id, Type: Complete, Data: []byte("{}")} }

// errNoCopy means that the private copy is temporarily unavailable.
var errNoCopy = errors.New("the private copy is being created")

// readChunk reads the next chunk of a snapshot, starting at the given position. It holds f.mu, so the rows
// are consistent with the end of the change log.
func (f *Feed) readChunk(from *scanPos, filter Filter) (*snapshotChunk, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.copy == nil {
		return nil, errNoCopy
	}
	out := &snapshotChunk{end: f.store.end(), scan: from}
	source := &debezium.Source{Database: f.cfg.Name, TXID: uint64(f.at.TXID), Snapshot: true, Time: f.time}
	tables := slices.DeleteFunc(f.tracker.Tables(), func(t *rows.Table) bool { return t.Internal || !filter.Wants(t.Name) })
	// Finish the partly read table first. A backfill may have queued other tables whose names sort before it.
	if i := slices.IndexFunc(tables, func(t *rows.Table) bool { return from.reading(t.Name) }); i >= 0 {
		if err := f.readTable(out, source, tables[i]); err != nil || out.full() {
			return out, err
		}
	}
	for _, t := range tables {
		if !from.pending(t.Name) {
			continue
		}
		out.add(Schema, source.AppendSchema(nil, &rows.Event{Op: rows.TableCreated, Table: t}), out.scan.enter(rows.Fold(t.Name)))
		if err := f.readTable(out, source, t); err != nil || out.full() {
			return out, err
		}
	}
	out.done = true
	return out, nil
}

// readTable adds the rows of t that follow out.scan, until the chunk is full. The caller must hold f.mu.
func (f *Feed) readTable(out *snapshotChunk, source *debezium.Source, t *rows.Table) (err error) {
	from := *out.scan
	add := func(rowid int64, key rows.Cursor, row []rows.Value) (bool, error) {
		at := from
		at.begun, at.rowid, at.key = true, rowid, key
		data := source.AppendRow(nil, &rows.Event{Op: debezium.Read, Table: t, Rowid: rowid, After: row})
		out.add(Change, append(data, debezium.End...), &at)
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

func (c *snapshotChunk) add(kind string, data []byte, after *scanPos) {
	c.events, c.scan, c.bytes = append(c.events, snapshotEvent{kind, data, after}), after, c.bytes+len(data)
}

func (c *snapshotChunk) full() bool { return len(c.events) >= readRows || c.bytes >= readBytes }
