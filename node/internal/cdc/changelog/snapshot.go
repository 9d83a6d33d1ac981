package changelog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/internal/cdc/debezium"
	"github.com/lsnode/lsnode/walstream/rows"
)

const (
	// readRows and readBytes limit one snapshot chunk. The feed processes no transactions while a chunk is
	// read.
	readRows  = 1000
	readBytes = 1 << 20
	// maxWithoutRowidBytes limits the snapshot of a WITHOUT ROWID table, which must be read in a single chunk.
	maxWithoutRowidBytes = 256 << 20
)

// snapshotChunk holds consecutive snapshot events, all read at the same point in the change log.
type snapshotChunk struct {
	end    cursor  // the rows reflect every entry before this cursor
	scan   scanPos // snapshot progress after the chunk
	done   bool    // this is the last chunk
	events []snapshotEvent
}

// snapshotEvent is one event of a chunk, with the snapshot's progress after it.
type snapshotEvent struct {
	kind string
	data []byte
	scan scanPos
}

// sendChunk reads the next snapshot chunk, sends the changes that precede it, and then sends its rows. A
// change may arrive before the snapshot has reached its row. That is harmless if the consumer upserts,
// because the snapshot later sends the row's state at that time.
func (r *reader) sendChunk(ctx context.Context) error {
	next, err := r.feed.readChunk(*r.id.scan, r.wants)
	if errors.Is(err, errNoCopy) {
		select { // wait for the copy to be reopened or rebuilt; a rebuild restarts the snapshot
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
		return nil // drain restarted the snapshot, so the chunk is obsolete
	}
	for _, e := range next.events {
		r.id.scan = &e.scan
		if err := r.send(Event{ID: r.id.String(), Type: e.kind, Data: e.data}); err != nil {
			return err
		}
	}
	if r.id.scan = &next.scan; !next.done {
		return nil
	}
	r.id.scan = nil
	return r.send(Completed(r.id.String()))
}

// Completed returns the event that ends a snapshot, with the given ID.
func Completed(id string) Event { return Event{ID: id, Type: Complete, Data: []byte("{}")} }

// errNoCopy means that the private copy is temporarily unavailable.
var errNoCopy = errors.New("the private copy is being made")

// readChunk reads the snapshot chunk after from. It holds f.mu, so the rows are consistent with the end of
// the change log.
func (f *Feed) readChunk(from scanPos, wants func(string) bool) (*snapshotChunk, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.copy == nil {
		return nil, errNoCopy
	}
	out := &snapshotChunk{end: f.store.end(), scan: from}
	source := debezium.Source{Database: f.cfg.Name, TXID: uint64(f.at.TXID), Snapshot: true, Time: f.time}
	bytes := 0
	for _, t := range f.tracker.Tables() {
		name := rows.Fold(t.Name)
		if t.Internal || !wants(t.Name) || name < from.table || name == from.table && from.begun && t.WithoutRowid {
			continue
		}
		var after *int64
		if name == from.table && from.begun {
			after = &from.rowid
		} else if name != from.table {
			out.add(Schema, source.AppendSchema(nil, &rows.Event{Op: rows.TableCreated, Table: t}), scanPos{table: name})
		}
		err := f.tracker.Read(f.copy, t, after, func(rowid int64, row []rows.Value) (bool, error) {
			data := append(source.AppendRow(nil, &rows.Event{Op: debezium.Read, Table: t, Rowid: rowid, After: row}),
				debezium.End...)
			out.add(Change, data, scanPos{table: name, begun: !t.WithoutRowid, rowid: rowid})
			if bytes += len(data); t.WithoutRowid && bytes > maxWithoutRowidBytes {
				return false,
					fmt.Errorf("read table %q: it has no rowids, so that it is read at once, and is larger than %d MB: name the other tables with tables=",
						t.Name, maxWithoutRowidBytes>>20)
			}
			return t.WithoutRowid || len(out.events) < readRows && bytes < readBytes, nil
		})
		if err != nil {
			return nil, err
		}
		if t.WithoutRowid {
			out.scan = scanPos{table: name, begun: true}
		}
		if len(out.events) >= readRows || bytes >= readBytes {
			return out, nil
		}
	}
	out.done = true
	return out, nil
}

func (r *snapshotChunk) add(kind string, data []byte, after scanPos) {
	r.events, r.scan = append(r.events, snapshotEvent{kind, data, after}), after
}
