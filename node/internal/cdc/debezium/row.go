package debezium

import (
	"strconv"
	"time"

	"github.com/lsnode/lsnode/walstream/rows"
)

// Source is where rows come from: a transaction, or a database as it was after one.
type Source struct {
	Database string
	TXID     uint64 // of its last commit
	Commits  uint64 // that it has; 0: not known, or rows are read
	Time     time.Time
	Snapshot bool // rows are read, and have not changed
}

// Read is the operation of a row that is read.
const Read rows.Op = "r"

// AppendRow appends what has happened to a row. The result lacks its end: see [AppendOrder].
func (s *Source) AppendRow(b []byte, e *rows.Event) []byte {
	before, after := image{t: e.Table, row: e.Before}, image{t: e.Table, row: e.After}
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
		after.coded = before.coded
	}
	if len(after.coded) > 0 {
		b = appendNames(append(b, `,"base64":`...), after.coded)
	}
	if e.Before != nil && string(appendNames(nil, before.coded)) != string(appendNames(nil, after.coded)) {
		b = appendNames(append(b, `,"base64_before":`...), before.coded)
	}
	return append(b, '}')
}

// AppendOrder ends the event of a row: its number in its transaction, and among those of its table.
func AppendOrder(b []byte, txid uint64, total, inTable int) []byte {
	b = strconv.AppendUint(append(b, `,"transaction":{"id":"`...), txid, 10)
	b = strconv.AppendInt(append(b, `","total_order":`...), int64(total), 10)
	b = strconv.AppendInt(append(b, `,"data_collection_order":`...), int64(inTable), 10)
	return append(b, `}}`...)
}

// End ends the event of a row that belongs to no transaction.
const End = `}`

// append appends the block "source" without its end.
func (s *Source) append(b []byte, table string) []byte {
	b = appendText(append(b, `{"version":"1","connector":"lsnode","name":`...), s.Database)
	b = strconv.AppendInt(append(b, `,"ts_ms":`...), s.Time.UnixMilli(), 10)
	b = strconv.AppendBool(append(b, `,"snapshot":"`...), s.Snapshot)
	b = appendText(append(b, `","db":`...), s.Database)
	b = appendText(append(b, `,"table":`...), table)
	b = strconv.AppendUint(append(b, `,"txid":`...), s.TXID, 10)
	return strconv.AppendUint(append(b, `,"commits":`...), s.Commits, 10)
}

// image is a row before or after.
type image struct {
	t     *rows.Table
	row   []rows.Value
	coded []string // columns whose value is in base64
}

func (m *image) append(b []byte) []byte {
	if m.row == nil {
		return append(b, "null"...)
	}
	b = append(b, '{')
	for i, v := range m.row {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(appendText(b, m.t.Columns[i].Name), ':')
		coded := false
		if b, coded = appendValue(b, v); coded {
			m.coded = append(m.coded, m.t.Columns[i].Name)
		}
	}
	return append(b, '}')
}

// appendKey appends what tells the row apart: the declared primary key, else the rowid.
func appendKey(b []byte, t *rows.Table, rowid int64, row []rows.Value) []byte {
	whole := len(t.Primary) > 0
	for _, c := range t.Primary {
		whole = whole && row[c].Kind != rows.Null
	}
	if !whole {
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
