package rows

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// Keyed rewrites events so that rows are identified by their declared primary key, as consumers expect.
// This affects rowid tables whose primary key is not the rowid; events of other tables pass through
// unchanged. A REPLACE becomes an update, and a key change becomes a delete and a create. A table's deletes
// are emitted before its other row events. Rows with NULL in the key, which SQLite allows, are identified
// by rowid.
//
// Keyed buffers one table's events until the next table starts, in temporary files if they are large. Call
// Flush after the last event, or Close to abandon the events.
type Keyed struct {
	Emit func(Event) error
	// Most limits the number of events buffered for one table. Beyond it, Add returns an error that wraps
	// [ErrMany]. 0 means no limit.
	Most int
	// Moved is an optional callback for a row whose rowid changed while all its values stayed the same. Such a
	// row produces no event. The callback applies only to rowid tables with a separate primary key.
	Moved func(t *Table, from, to int64)
	// TempDir is the directory for temporary files. If it is empty, the system's temporary directory is used.
	TempDir string

	table   *Table   // table of the buffered events; nil if there are none
	count   int      // number of buffered events
	rows    spill    // Old and new rows of the buffered events.
	matcher *matcher // Pairs the buffered rows by primary key.
}

// Add accepts an event from [Tracker.Next]. If a rowid table has a primary key other than its rowid, Add
// buffers the table's row changes. A key can move to another rowid, so the old and the new row may arrive in
// separate events that must be paired.
//
// The buffer holds one table at a time. Any event other than a row change in that table flushes the buffer
// first.
func (k *Keyed) Add(e Event) error {
	if e.Table != k.table || e.Before == nil && e.After == nil {
		if err := k.Flush(); err != nil {
			return err
		}
	}
	if e.Before == nil && e.After == nil || e.Table.WithoutRowid || e.Table.Alias >= 0 || len(e.Table.Primary) == 0 {
		return k.Emit(e)
	}
	if k.Most > 0 && k.count == k.Most {
		return fmt.Errorf("%w: more than %d in table %q, whose key is not its rowid", ErrMany, k.Most, e.Table.Name)
	}
	if k.table == nil {
		k.table, k.rows.dir, k.matcher = e.Table, k.TempDir, newMatcher(k.TempDir)
	}
	k.count++
	if err := k.addRow(e.Rowid, e.Before, false); err != nil {
		return err
	}
	return k.addRow(e.Rowid, e.After, true)
}

// addRow buffers the old or new version of a row, unless it is nil.
func (k *Keyed) addRow(rowid int64, row []Value, isNew bool) error {
	if row == nil {
		return nil
	}
	ref, err := k.rows.addRow(rowid, row)
	if err != nil {
		return err
	}
	return k.matcher.add(k.table.Key(rowid, row), isNew, ref)
}

// ErrMany is wrapped by the error of [Keyed.Add] when a table has more than Keyed.Most events to buffer.
var ErrMany = errors.New("too many changed rows to buffer")

// Key returns a string that identifies a row within t. It normally encodes the primary key. For a rowid
// table, it encodes the rowid instead if the table has no primary key, if the primary key is the rowid, or
// if the row's key contains NULL.
func (t *Table) Key(rowid int64, row []Value) string {
	if t.WithoutRowid {
		return t.rowKey(row)
	}
	b := []byte{'k'}
	for _, c := range t.Primary {
		if row[c].Kind == Null {
			b = b[:1]
			break
		}
		b = row[c].appendKey(b)
	}
	if t.Alias >= 0 || len(b) == 1 {
		return string(binary.BigEndian.AppendUint64([]byte{'r'}, uint64(rowid)^1<<63))
	}
	return string(b)
}

// Flush emits the buffered events. It merges the old and new rows with the same primary key into updates,
// and drops the updates that change nothing.
func (k *Keyed) Flush() error {
	if k.table == nil {
		return nil
	}
	defer k.Close()
	olds, news := rowReader{spill: &k.rows}, rowReader{spill: &k.rows}
	return k.matcher.pairs(updatesFirst, func(oldRef, newRef uint64) error {
		from, before, err := olds.row(oldRef)
		if err != nil {
			return err
		}
		to, after, err := news.row(newRef)
		if err != nil {
			return err
		}
		e := Event{Op: Update, Table: k.table, Rowid: to, Before: before, After: after}
		switch {
		case after == nil:
			e.Op, e.Rowid = Delete, from
		case before == nil:
			e.Op = Create
		case equalRows(before, after):
			if from != to && k.Moved != nil {
				k.Moved(k.table, from, to)
			}
			return nil
		}
		return k.Emit(e)
	})
}

// Close discards the buffered events and releases their temporary files. The Keyed remains usable.
func (k *Keyed) Close() {
	if k.table != nil {
		k.rows.reset()
		k.matcher.close()
		k.table, k.count, k.matcher = nil, 0, nil
	}
}
