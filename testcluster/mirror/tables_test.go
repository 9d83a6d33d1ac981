package mirror_test

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// tables is the content of a database, by table name and row key. Events and SQL queries are both converted to
// this form, so that they can be compared.
type tables map[string]map[string]row

// row maps column names to values as [valueText] formats them.
type row map[string]string

// UnmarshalJSON decodes a row image or a key of a change event.
func (r *row) UnmarshalJSON(data []byte) error {
	var values map[string]any
	if err := decodeJSON(data, &values); err != nil || values == nil {
		return err
	}
	*r = row{}
	for name, v := range values {
		(*r)[name] = valueText(v)
	}
	return nil
}

// decodeJSON is like [json.Unmarshal], but decodes numbers as [json.Number], so that integers and reals stay
// distinguishable.
func decodeJSON(data []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	return d.Decode(v)
}

// valueText formats a value from an event or from the SQL driver.
func valueText(v any) string {
	switch v := v.(type) {
	case nil:
		return "NULL"
	case json.Number:
		if f, err := v.Float64(); err == nil && strings.ContainsAny(v.String(), ".e") {
			return valueText(f)
		}
	case float64:
		return fmt.Sprintf("real(%v)", v)
	case int64:
		if v > 1<<53 || v < -1<<53 {
			return valueText(strconv.FormatInt(v, 10))
		}
	case []byte:
		return valueText(base64.StdEncoding.EncodeToString(v))
	case string:
		return strconv.Quote(v)
	}
	return fmt.Sprint(v)
}

// String formats the row with its columns in name order. For a row that holds only key columns, the result
// serves as the map key in [tables].
func (r row) String() string { return fmt.Sprint(map[string]string(r)) }

// key formats the row's values in the given primary key columns as a map key. It returns fallback if there are
// no such columns or if one of the values is NULL.
func (r row) key(primary []string, fallback string) string {
	key := row{}
	for _, name := range primary {
		if key[name] = r[name]; r[name] == "NULL" {
			return fallback
		}
	}
	if len(key) == 0 {
		return fallback
	}
	return key.String()
}

func rowidKey(rowid any) string { return row{"rowid": valueText(rowid)}.String() }

// event holds the fields of a stream event that a consumer needs.
type event struct {
	Op                 string
	Key, Before, After row
	Source             struct{ Table string }
	TableChanges       []tableChange
}

type tableChange struct {
	Type, ID string
	From     struct {
		ID      string
		Columns []*string
	}
	Table struct {
		PrimaryKeyColumnNames []string
		Columns               []struct {
			Name         string
			DefaultValue any
		}
	}
}

// apply applies an event as docs/reference/changes.md describes.
func (t tables) apply(kind string, e event) error {
	switch name := e.Source.Table; kind {
	case "begin":
		clear(t)
	case "schema":
		for _, change := range e.TableChanges {
			t.alter(change)
		}
	case "renumbered":
		t.renumber(name)
	case "change":
		for column, value := range e.Key {
			if before, ok := e.Before[column]; ok && before != value {
				return fmt.Errorf("table %s: the event for %v has the before image of another row: %v", name, e.Key, e.Before)
			}
		}
		if t[name] == nil {
			t[name] = map[string]row{}
		}
		if t[name][e.Key.String()] = e.After; e.Op == "d" {
			delete(t[name], e.Key.String())
		}
	}
	return nil
}

func (t tables) alter(change tableChange) {
	if change.Type == "DROP" {
		delete(t, change.ID)
		return
	}
	rows := map[string]row{}
	if change.Type == "ALTER" {
		for key, old := range t[change.From.ID] {
			r := row{}
			for i, column := range change.Table.Columns {
				if r[column.Name] = valueText(column.DefaultValue); change.From.Columns[i] != nil {
					r[column.Name] = old[*change.From.Columns[i]]
				}
			}
			rows[r.key(change.Table.PrimaryKeyColumnNames, key)] = r
		}
		delete(t, change.From.ID)
	}
	t[change.ID] = rows
}

func (t tables) renumber(name string) {
	// Sort by rowid. The keys differ only in a positive decimal number, so a shorter key has a smaller rowid.
	keys := slices.Sorted(maps.Keys(t[name]))
	slices.SortStableFunc(keys, func(a, b string) int { return len(a) - len(b) })
	rows := map[string]row{}
	for i, key := range keys {
		rows[rowidKey(i+1)] = t[name][key]
	}
	t[name] = rows
}

// diff describes the first difference between t and the wanted tables, or returns "" if there is none. If
// filter is not nil, only the tables in filter are compared, and any other table in t is a difference.
func (t tables) diff(want tables, filter []string) string {
	passes := func(name string) bool { return filter == nil || slices.Contains(filter, name) }
	for name := range t {
		if want[name] == nil || !passes(name) {
			return fmt.Sprintf("table %s should not exist", name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if !passes(name) {
			continue
		}
		if t[name] == nil || len(t[name]) != len(want[name]) {
			return fmt.Sprintf("table %s has %d rows (exists: %t), want %d",
				name, len(t[name]), t[name] != nil, len(want[name]))
		}
		for key, r := range want[name] {
			if !maps.Equal(t[name][key], r) {
				return fmt.Sprintf("table %s, key %s:\n\thas  %.600v\n\twant %.600v", name, key, t[name][key], r)
			}
		}
	}
	return ""
}

// readTables reads all ordinary tables. It skips SQLite's internal tables, and those that pragma_table_list
// classifies as virtual or shadow tables.
func readTables(ctx context.Context, db *sql.DB) (tables, error) {
	list, err := query(ctx, db, `SELECT name, wr FROM pragma_table_list
		WHERE schema = 'main' AND type = 'table' AND name NOT LIKE 'sqlite_%'`)
	all := tables{}
	for i := 0; i < len(list) && err == nil; i++ {
		name := list[i][0].(string)
		all[name], err = readTable(ctx, db, name, list[i][1] != int64(0))
	}
	return all, err
}

func readTable(ctx context.Context, db *sql.DB, name string, withoutRowid bool) (map[string]row, error) {
	columns, err := query(ctx, db, "SELECT name, pk FROM pragma_table_info(?)", name)
	if err != nil {
		return nil, err
	}
	var primary []string
	selected := "rowid"
	if withoutRowid {
		selected = "0"
	}
	for _, c := range columns {
		selected += fmt.Sprintf(", %q", c[0])
		if c[1] != int64(0) {
			primary = append(primary, c[0].(string))
		}
	}
	records, err := query(ctx, db, fmt.Sprintf("SELECT %s FROM %s", selected, sqltext.QuoteName(name)))
	rows := map[string]row{}
	for _, values := range records {
		r := row{}
		for i, c := range columns {
			r[c[0].(string)] = valueText(values[i+1])
		}
		rows[r.key(primary, rowidKey(values[0]))] = r
	}
	return rows, err
}

func query(ctx context.Context, db *sql.DB, text string, args ...any) (all [][]any, err error) {
	rows, err := db.QueryContext(ctx, text, args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	names, err := rows.Columns()
	for err == nil && rows.Next() {
		values, pointers := make([]any, len(names)), make([]any, len(names))
		for i := range values {
			pointers[i] = &values[i]
		}
		err = rows.Scan(pointers...)
		all = append(all, values)
	}
	if err != nil {
		return nil, err
	}
	return all, rows.Err()
}
