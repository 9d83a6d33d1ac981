package debezium

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"github.com/lsnode/lsnode/internal/optional/rows"
)

// AppendSchema appends a Debezium schema change event for a table that was created, altered or dropped. For an
// altered table, the JSON includes a "from" object with the old table name and each column's old name. A newly
// added column has null as its old name, and existing rows have its default value.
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
	return append(s.appendTime(append(b, `}]`...)), '}')
}

// IsDrop reports whether a schema event drops its table. It searches the JSON text instead of decoding it.
// Table names and SQL text cannot cause a false match, because quotes inside JSON strings are escaped.
func IsDrop(event []byte) bool {
	return bytes.Contains(event, []byte(`"tableChanges":[{"type":"DROP"`))
}

// Columns returns the names of a table's columns after the schema event.
func Columns(event []byte) (names []string) {
	var e struct {
		TableChanges []struct {
			Table struct{ Columns []struct{ Name string } }
		}
	}
	_ = json.Unmarshal(event, &e) // Any other event has no columns.
	for _, change := range e.TableChanges {
		for _, column := range change.Table.Columns {
			names = append(names, column.Name)
		}
	}
	return names
}

// FormerColumns returns the names that an altered table's remaining columns had before the schema event.
func FormerColumns(event []byte) (names []string) {
	var e struct {
		TableChanges []struct{ From struct{ Columns []*string } }
	}
	_ = json.Unmarshal(event, &e) // Any other event has no former columns.
	for _, change := range e.TableChanges {
		for _, name := range change.From.Columns {
			if name != nil {
				names = append(names, *name)
			}
		}
	}
	return names
}

// DropInstead turns a schema event into a DROP TABLE event with the same database, transaction and time. It is
// used, for example, when a table is renamed to a name that a client does not subscribe to.
func DropInstead(event []byte, table string) ([]byte, error) {
	var e struct {
		Source struct {
			DB            string
			TXID, Commits uint64
			Time          int64 `json:"ts_ms"`
		}
	}
	if err := json.Unmarshal(event, &e); err != nil {
		return nil, fmt.Errorf("decode a schema event: %w", err)
	}
	s := Source{Database: e.Source.DB, TXID: e.Source.TXID, Commits: e.Source.Commits, Time: time.UnixMilli(e.Source.Time)}
	return s.AppendSchema(nil, &rows.Event{Op: rows.TableDropped, Table: &rows.Table{Name: table}}), nil
}

// appendTable appends a table's primary key and column definitions.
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
		var f form
		if b, f = appendValue(append(b, `,"defaultValue":`...), c.Default); f.base64 || f.kind != "" {
			b = appendText(append(b, `,"defaultValueType":`...), cmp.Or(f.kind, "blob"))
		}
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

// AppendRenumbered appends an event that reports new rowids for a table without a primary key. The rows keep
// their order, and now have the rowids 1, 2, 3 and so on.
func (s *Source) AppendRenumbered(b []byte, t *rows.Table) []byte {
	b = append(s.append(append(b, `{"source":`...), t.Name), '}')
	return append(s.appendTime(b), '}')
}

// Count is the number of row events for one table in a transaction.
type Count struct {
	Table  string
	Events int
}

// AppendEnd appends the event that ends a transaction.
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
