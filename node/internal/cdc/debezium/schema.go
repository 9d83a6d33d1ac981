package debezium

import (
	"strconv"

	"github.com/lsnode/lsnode/walstream/rows"
)

// AppendSchema appends what has happened to a table, in the form of Debezium's schema changes. For one that was altered
// "from" names the table and the column that each column was before; null: it is new, and rows have its default.
func (s *Source) AppendSchema(b []byte, e *rows.Event) []byte {
	t, change := e.Table, map[rows.Op]string{rows.TableCreated: "CREATE", rows.TableDropped: "DROP",
		rows.TableAltered: "ALTER"}[e.Op]
	b = append(s.append(append(b, `{"source":`...), t.Name), '}')
	if e.Op != rows.TableDropped {
		b = appendText(append(b, `,"ddl":`...), t.SQL)
	}
	b = append(append(append(b, `,"tableChanges":[{"type":"`...), change...), `","id":`...)
	b = appendText(b, t.Name)
	if e.Op == rows.TableAltered {
		b = appendFrom(b, e)
	}
	if e.Op != rows.TableDropped {
		b = appendTable(append(b, `,"table":`...), t)
	}
	return append(b, `}]}`...)
}

// appendTable appends a table's columns.
func appendTable(b []byte, t *rows.Table) []byte {
	var primary []string
	for _, c := range t.Primary {
		primary = append(primary, t.Columns[c].Name)
	}
	b = appendNames(append(b, `{"primaryKeyColumnNames":`...), primary)
	b = append(b, `,"columns":[`...)
	for i, c := range t.Columns {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendText(append(b, `{"name":`...), c.Name)
		b = appendText(append(b, `,"typeName":`...), c.Type)
		b = strconv.AppendInt(append(b, `,"position":`...), int64(i+1), 10)
		b, _ = appendValue(append(b, `,"defaultValue":`...), c.Default)
		b = append(b, '}')
	}
	return append(b, `]}`...)
}

func appendFrom(b []byte, e *rows.Event) []byte {
	b = appendText(append(b, `,"from":{"id":`...), e.Was.Name)
	b = append(b, `,"columns":[`...)
	for i, from := range e.From {
		if i > 0 {
			b = append(b, ',')
		}
		if from < 0 {
			b = append(b, "null"...)
		} else {
			b = appendText(b, e.Was.Columns[from].Name)
		}
	}
	return append(b, `]}`...)
}

// AppendRenumbered appends that the rowids of a table without a key are 1, 2, 3 … now, in the same order.
func (s *Source) AppendRenumbered(b []byte, t *rows.Table) []byte {
	return append(s.append(append(b, `{"source":`...), t.Name), `}}`...)
}

// Count is how many events of a table a transaction has.
type Count struct {
	Table  string
	Events int
}

// AppendEnd appends the end of a transaction.
func (s *Source) AppendEnd(b []byte, counts []Count) []byte {
	total := 0
	for _, c := range counts {
		total += c.Events
	}
	b = strconv.AppendUint(append(b, `{"status":"END","id":"`...), s.TXID, 10)
	b = strconv.AppendInt(append(b, `","ts_ms":`...), s.Time.UnixMilli(), 10)
	b = strconv.AppendInt(append(b, `,"event_count":`...), int64(total), 10)
	b = append(b, `,"data_collections":[`...)
	for i, c := range counts {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendText(append(b, `{"data_collection":`...), c.Table)
		b = append(strconv.AppendInt(append(b, `,"event_count":`...), int64(c.Events), 10), '}')
	}
	return append(b, `]}`...)
}
