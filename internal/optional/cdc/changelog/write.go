package changelog

import (
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/lsnode/lsnode/internal/optional/cdc/debezium"
	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/walstream"
)

// The event types, as found in Event.Type.
const (
	Change      = "change"      // a row was inserted, updated or deleted, or read by a snapshot
	Schema      = "schema"      // a table was created, altered or dropped
	Renumbered  = "renumbered"  // the rows of a table without a primary key got new rowids
	Transaction = "transaction" // end of a transaction
	Begin       = "begin"       // a snapshot of all rows follows; discard all earlier data
	Complete    = "complete"    // all existing rows that the reader requested or needed have been sent
	Warning     = "warning"     // a requested table does not exist; see Filter.WarnUnknown
)

// writer encodes the events of one transaction. Within each table it writes the deletes first, so that a
// consumer frees a unique value before another row reuses it.
type writer struct {
	feed   *Feed
	head   head
	source debezium.Source
	begun  bool
	table  *rows.Table
	// names caches the JSON array of table names that writeLine puts in each event of the current table. It is
	// nil until first use.
	names  []byte
	counts []debezium.Count
	total  int
	bytes  int64
	row    []byte
	moves  []move
	*writerBuffers

	schemaChanged bool
}

// writerBuffers is memory that successive writers reuse.
type writerBuffers struct {
	deferred spool // the current table's inserts and updates, each prefixed with its length
	part     []byte
}

func newWriter(f *Feed, txn *walstream.Txn) *writer {
	if f.buffers.deferred.dir, f.buffers.part = f.cfg.Dir, f.buffers.part[:0]; cap(f.buffers.part) > 1<<20 {
		f.buffers.part = nil
	}
	w := &writer{feed: f, writerBuffers: &f.buffers,
		head: head{Pre: txn.Pre, Post: txn.Post, Time: txn.Time.UnixMilli(), TracksMoves: true}}
	w.source = debezium.Source{Database: f.cfg.Name, TXID: uint64(txn.Post.TXID), Time: txn.Time}
	if !txn.Uncounted {
		w.source.Commits = uint64(txn.Post.TXID - txn.Pre.TXID)
	}
	return w
}

// emit encodes one row or schema change. It skips the shadow tables in which virtual tables store their
// content. It buffers inserts and updates until endTable, so that a table's deletes come first.
func (w *writer) emit(e rows.Event) error {
	if e.Table.Internal {
		return nil
	}
	if e.Table != w.table {
		if err := w.endTable(); err != nil {
			return err
		}
		w.table, w.names = e.Table, nil
	}
	switch e.Op {
	case rows.TableCreated, rows.TableDropped, rows.TableAltered:
		was := ""
		if e.Was != nil && e.Was.Name != e.Table.Name {
			was = e.Was.Name
		}
		w.schemaChanged = true
		return w.writeLine(Schema, w.source.AppendSchema(nil, &e), append([]string{was}, w.feed.sourcesOf(&e)...)...)
	case rows.Renumbered:
		return w.writeLine(Renumbered, w.source.AppendRenumbered(nil, e.Table))
	}
	w.row = w.source.AppendRow(w.row[:0], &e)
	if e.Op == rows.Delete {
		return w.writeChange(w.row)
	}
	if len(w.row) > maxEntry {
		return fmt.Errorf("%w: a row of %d bytes", errLarge, len(w.row))
	}
	if _, err := w.deferred.Write(binary.BigEndian.AppendUint32(nil, uint32(len(w.row)))); err != nil {
		return err
	}
	_, err := w.deferred.Write(w.row)
	return err
}

// The moved method records in w.moves that an otherwise unchanged row got a lower rowid. A client that is
// copying the table in rowid order may already be past the new rowid, and would miss the row.
//
// The method ignores the shadow tables of virtual tables.
func (w *writer) moved(t *rows.Table, from, to int64) {
	if t.Internal || to > from {
		return
	}
	if n := len(w.moves); n == 0 || w.moves[n-1].Table != t.Name {
		w.moves = append(w.moves, move{t.Name, from, to})
	}
	m := &w.moves[len(w.moves)-1]
	m.From, m.To = max(m.From, from), min(m.To, to)
}

// writeChange adds a row event to the change log. It gives the event two sequence numbers: one counts all row
// events of the transaction, and the other counts only those of the same table.
func (w *writer) writeChange(row []byte) error {
	if n := len(w.counts); n == 0 || w.counts[n-1].Table != w.table.Name {
		w.counts = append(w.counts, debezium.Count{Table: w.table.Name})
	}
	count := &w.counts[len(w.counts)-1]
	count.Events++
	w.total++
	return w.writeLine(Change, debezium.AppendOrder(row, w.source.TXID, w.total, count.Events))
}

// endTable emits the current table's buffered inserts and updates. They follow the table's deletes, so that a
// client frees a unique value before another row reuses it.
func (w *writer) endTable() error {
	for at := int64(0); at < w.deferred.size; {
		b, err := w.deferred.read(at, 4)
		if err != nil {
			return err
		}
		length := int(binary.BigEndian.Uint32(b))
		row, err := w.deferred.read(at+4, length)
		if err != nil {
			return err
		}
		if err := w.writeChange(row); err != nil {
			return err
		}
		at += 4 + int64(length)
	}
	w.deferred.reset()
	return nil
}

// writeLine writes one event as three tab-separated fields: its type, a JSON array of table names, and its data.
// The names are the table's current name, its previous name or "" if the event is not a rename, and the result of
// [Feed.sourcesOf]. The related argument holds all but the first. Older lsnode versions read and write only two names.
func (w *writer) writeLine(kind string, data []byte, related ...string) error {
	if !w.begun {
		w.begun = true
		if err := w.feed.store.addHead(entryHead, w.head); err != nil {
			return err
		}
	}
	if w.names == nil {
		w.names, _ = json.Marshal([2]string{w.table.Name, ""}) // marshaling strings cannot fail
	}
	names := w.names
	if len(related) > 0 {
		names, _ = json.Marshal(append([]string{w.table.Name}, related...))
	}
	from := len(w.part)
	w.part = append(append(append(append(append(append(w.part, kind...), '\t'), names...), '\t'), data...), '\n')
	if w.bytes += int64(len(w.part) - from); w.bytes > w.feed.cfg.KeepBytes {
		return fmt.Errorf("%w: more than %d bytes of events in one transaction", errLarge, w.feed.cfg.KeepBytes)
	}
	if len(w.part) > partBytes {
		return w.flush()
	}
	return nil
}

func (w *writer) flush() error {
	err := w.feed.store.add(entryPart, w.part)
	w.part = w.part[:0]
	return err
}

// The end method commits the transaction to the change log. A transaction without events is normally left out.
//
// It is still recorded if it moved rows to lower rowids, as VACUUM can. A client may be copying the table in
// rowid order, and the entry makes that copy go back for the moved rows.
func (w *writer) end() error {
	if err := w.endTable(); err != nil || !w.begun && w.moves == nil {
		return err
	}
	if len(w.part) > 0 {
		if err := w.flush(); err != nil {
			return err
		}
	}
	if w.head.Moves = w.moves; w.moves != nil {
		if err := w.feed.store.addHead(entryHead, w.head); err != nil {
			return err
		}
	}
	if err := w.feed.store.add(entryEnd, w.source.AppendEnd(nil, w.counts)); err != nil {
		return err
	}
	return w.feed.store.commit(w.head.Post)
}
