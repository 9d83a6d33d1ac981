package changelog

import (
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/lsnode/lsnode/node/internal/cdc/debezium"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/rows"
)

// The kinds of events in the list, and as readers are told.
const (
	Change      = "change"      // of a row
	Schema      = "schema"      // a table was created, altered or dropped
	Renumbered  = "renumbered"  // the rows of a table without a key have other rowids
	Transaction = "transaction" // is whole
	Begin       = "begin"       // all rows follow: what was told before counts no more
	Complete    = "complete"    // these were all; from now on there are changes only
)

// writer writes the events of one transaction. In each table deletions come first, so that what is unique is
// free when it is taken again.
type writer struct {
	feed   *Feed
	head   head
	source debezium.Source
	begun  bool
	table  *rows.Table
	names  []byte // of table, as its rows' lines have them; nil: not made yet
	counts []debezium.Count
	total  int
	bytes  int64
	row    []byte
	*spare
}

// spare is the memory that one writer after the other uses.
type spare struct {
	later spool // events of the table that are no deletions, each with its length before it
	part  []byte
}

func newWriter(f *Feed, txn *walstream.Txn) *writer {
	if f.spare.later.dir, f.spare.part = f.cfg.Dir, f.spare.part[:0]; cap(f.spare.part) > 1<<20 {
		f.spare.part = nil
	}
	w := &writer{feed: f, spare: &f.spare,
		head: head{Pre: txn.Pre, Post: txn.Post, Time: txn.Time.UnixMilli()}}
	w.source = debezium.Source{Database: f.cfg.Name, TXID: uint64(txn.Post.TXID), Time: txn.Time}
	if !txn.Uncounted {
		w.source.Commits = uint64(txn.Post.TXID - txn.Pre.TXID)
	}
	return w
}

// emit takes an event as package rows has it.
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
		return w.line(Schema, was, w.source.AppendSchema(nil, &e))
	case rows.Renumbered:
		return w.line(Renumbered, "", w.source.AppendRenumbered(nil, e.Table))
	}
	w.row = w.source.AppendRow(w.row[:0], &e)
	if e.Op == rows.Delete {
		return w.change(w.row)
	}
	if len(w.row) > maxEntry {
		return fmt.Errorf("%w: a row of %d bytes", errLarge, len(w.row))
	}
	if _, err := w.later.Write(binary.BigEndian.AppendUint32(nil, uint32(len(w.row)))); err != nil {
		return err
	}
	_, err := w.later.Write(w.row)
	return err
}

// change writes the event of a row, with its place in the transaction.
func (w *writer) change(row []byte) error {
	if n := len(w.counts); n == 0 || w.counts[n-1].Table != w.table.Name {
		w.counts = append(w.counts, debezium.Count{Table: w.table.Name})
	}
	count := &w.counts[len(w.counts)-1]
	count.Events++
	w.total++
	return w.line(Change, "", debezium.AppendOrder(row, w.source.TXID, w.total, count.Events))
}

// endTable writes what had to wait for the deletions.
func (w *writer) endTable() error {
	for at := int64(0); at < w.later.size; {
		b, err := w.later.read(at, 4)
		if err != nil {
			return err
		}
		length := int(binary.BigEndian.Uint32(b))
		row, err := w.later.read(at+4, length)
		if err != nil {
			return err
		}
		if err := w.change(row); err != nil {
			return err
		}
		at += 4 + int64(length)
	}
	w.later.reset()
	return nil
}

// line writes an event: its kind, its table, the table's name before it if that was another one, and its data.
func (w *writer) line(kind, was string, data []byte) error {
	if !w.begun {
		w.begun = true
		if err := w.feed.list.addHead(entryHead, w.head); err != nil {
			return err
		}
	}
	names := w.names
	if names == nil || was != "" {
		names, _ = json.Marshal([2]string{w.table.Name, was}) // strings can't fail
	}
	if was == "" {
		w.names = names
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
	err := w.feed.list.add(entryPart, w.part)
	w.part = w.part[:0]
	return err
}

// end makes the transaction part of the list, if it has events.
func (w *writer) end() error {
	if err := w.endTable(); err != nil || !w.begun {
		return err
	}
	if len(w.part) > 0 {
		if err := w.flush(); err != nil {
			return err
		}
	}
	if err := w.feed.list.add(entryEnd, w.source.AppendEnd(nil, w.counts)); err != nil {
		return err
	}
	return w.feed.list.commit(w.head.Post)
}
