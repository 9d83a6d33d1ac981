package debezium

import (
	"slices"
	"strconv"
	"time"

	"github.com/lsnode/lsnode/internal/optional/rows"
)

// Source describes the origin of events: a transaction, or a snapshot taken after one.
type Source struct {
	Database string
	TXID     uint64 // ID of the last commit that the transaction or snapshot includes
	Commits  uint64 // number of commits in the transaction; 0 if unknown or for a snapshot
	Time     time.Time
	Snapshot bool // the rows come from a snapshot, not from changes
}

// Read is the "op" value of an event for a row that a snapshot read.
const Read rows.Op = "r"

// AppendRow appends a row event to b. The caller must close the JSON object with [AppendOrder] or [End].
func (s *Source) AppendRow(b []byte, e *rows.Event) []byte { return s.AppendRowWithout(b, e, nil) }

// AppendRowWithout is like [Source.AppendRow], but leaves out the columns whose element of omit is true, as
// [Event.AppendWithout] does. If omit is nil, it leaves out none.
func (s *Source) AppendRowWithout(b []byte, e *rows.Event, omit []bool) []byte {
	before, after := image{t: e.Table, row: e.Before, omit: omit}, image{t: e.Table, row: e.After, omit: omit}
	b = before.append(append(b, `{"before":`...))
	b = after.append(append(b, `,"after":`...))
	b = append(append(append(b, `,"op":"`...), string(e.Op)...), `","key":`...)
	known := e.After
	if known == nil {
		known = e.Before
	}
	b = appendKey(b, e.Table, e.Rowid, known)
	b = s.append(append(b, `,"source":`...), e.Table.Name)
	if e.After == nil {
		after.forms = before.forms
	} else if e.Before == nil {
		before.forms = after.forms
	}
	return s.appendTime(append(appendForms(b, before.forms, after.forms), '}'))
}

// appendTime appends the event's top-level "ts_ms". Debezium puts the time of processing there. This package
// repeats s.Time instead, so that every node produces the same bytes for the same change.
func (s *Source) appendTime(b []byte) []byte {
	return strconv.AppendInt(append(b, `,"ts_ms":`...), s.Time.UnixMilli(), 10)
}

// AppendOrder completes the JSON object that [Source.AppendRow] started. It adds the transaction ID, the
// event's sequence numbers within the transaction and within its table, and the closing brace.
func AppendOrder(b []byte, txid uint64, total, inTable int) []byte {
	b = strconv.AppendUint(append(b, `,"transaction":{"id":"`...), txid, 10)
	b = strconv.AppendInt(append(b, `","total_order":`...), int64(total), 10)
	b = strconv.AppendInt(append(b, `,"data_collection_order":`...), int64(inTable), 10)
	return append(b, `}}`...)
}

// End closes the JSON object that [Source.AppendRow] leaves open. Use it for events outside a transaction.
// Within a transaction, [AppendOrder] adds the transaction's fields and closes the object.
const End = `}`

// append appends the "source" object without its closing brace.
func (s *Source) append(b []byte, table string) []byte {
	b = appendText(append(b, `{"version":"1","connector":"lsnode","name":`...), s.Database)
	b = strconv.AppendInt(append(b, `,"ts_ms":`...), s.Time.UnixMilli(), 10)
	b = strconv.AppendBool(append(b, `,"snapshot":"`...), s.Snapshot)
	b = appendText(append(b, `","db":`...), s.Database)
	b = appendText(append(b, `,"table":`...), table)
	b = strconv.AppendUint(append(b, `,"txid":`...), s.TXID, 10)
	return strconv.AppendUint(append(b, `,"commits":`...), s.Commits, 10)
}

// image holds a row's values either before or after a change.
type image struct {
	t    *rows.Table
	row  []rows.Value
	omit []bool // by column, or nil
	// Decoding hints for the columns whose JSON value is ambiguous. For example, a base64-encoded blob looks
	// like text.
	forms []columnForm
}

func (m *image) append(b []byte) []byte {
	if m.row == nil {
		return append(b, "null"...)
	}
	b = append(b, '{')
	count := 0
	for i, v := range m.row {
		if m.omit != nil && m.omit[i] {
			continue
		}
		b = appendName(b, count, m.t.Columns[i].Name)
		count++
		var f form
		if b, f = appendValue(b, v); f != (form{}) {
			m.forms = append(m.forms, columnForm{m.t.Columns[i].Name, f})
		}
	}
	return append(b, '}')
}

// KeyedByRowid reports whether a row's event has the rowid as its key, because the table has no primary key or the key
// contains NULL.
func KeyedByRowid(t *rows.Table, row []rows.Value) bool {
	return len(t.Primary) == 0 || slices.ContainsFunc(t.Primary, func(c int) bool { return row[c].Kind == rows.Null })
}

// appendKey appends the row's primary key or its rowid.
func appendKey(b []byte, t *rows.Table, rowid int64, row []rows.Value) []byte {
	if KeyedByRowid(t, row) {
		return append(strconv.AppendInt(append(b, `{"rowid":`...), rowid, 10), '}')
	}
	for i, c := range t.Primary {
		b = append(b, "{,"[min(i, 1)])
		b, _ = appendValue(append(appendText(b, t.Columns[c].Name), ':'), row[c])
	}
	return append(b, '}')
}

func appendNames(b []byte, names []string) []byte {
	b = append(b, '[')
	for i, name := range names {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendText(b, name)
	}
	return append(b, ']')
}
