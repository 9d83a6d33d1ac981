package cdctest

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Copy is a test consumer that applies change events to its own database.
type Copy struct {
	T      *testing.T
	Conn   *sql.Conn
	Stream []string
	Begins []string // data of each begin event received
}

// NewCopy returns a Copy with an empty database.
func NewCopy(t *testing.T) *Copy {
	return &Copy{T: t, Conn: open(t, filepath.Join(t.TempDir(), "copy.db"))}
}

type eventData struct {
	Before, After map[string]any
	Op            string
	Key           map[string]any
	DDL           string
	Source        struct {
		Table  string
		Base64 []string
	}
	TableChanges []struct {
		Type, ID string
		From     struct {
			ID      string
			Columns []*string
		}
		Table struct{ Columns []struct{ Name string } }
	}
}

func (c *Copy) exec(q string, args ...any) {
	c.T.Helper()
	if _, err := c.Conn.ExecContext(context.Background(), q, args...); err != nil {
		c.T.Fatalf("apply %s %v: %v", q, args, err)
	}
}

// Apply applies one change event to the consumer's database.
func (c *Copy) Apply(id, kind string, data []byte) {
	c.T.Helper()
	if kind != "" {
		c.Stream = append(c.Stream, id+" "+kind+" "+string(data))
	}
	var d eventData
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	if err := decoder.Decode(&d); err != nil && kind != "" {
		c.T.Fatalf("%s %s: %v", kind, data, err)
	}
	switch kind {
	case "begin":
		c.Begins = append(c.Begins, string(data))
		rows, err := c.Conn.QueryContext(context.Background(),
			"SELECT name FROM sqlite_schema WHERE type='table' AND name NOT LIKE 'sqlite_%'")
		testenv.Must(c.T, err)
		var names []string
		for rows.Next() {
			var name string
			testenv.Must(c.T, rows.Scan(&name))
			names = append(names, name)
		}
		testenv.Must(c.T, rows.Err())
		for _, name := range names {
			c.exec("DROP TABLE " + sqltext.QuoteName(name))
		}
	case "schema":
		c.schema(d)
	case "renumbered":
		c.exec("CREATE TEMP TABLE kept AS SELECT * FROM " + sqltext.QuoteName(d.Source.Table) + " ORDER BY rowid")
		c.exec("DELETE FROM " + sqltext.QuoteName(d.Source.Table))
		c.exec("INSERT INTO " + sqltext.QuoteName(d.Source.Table) + " SELECT * FROM kept ORDER BY rowid")
		c.exec("DROP TABLE kept")
	case "change":
		c.change(d)
	}
}

func (c *Copy) schema(d eventData) {
	c.T.Helper()
	change := d.TableChanges[0]
	switch change.Type {
	case "DROP":
		c.exec("DROP TABLE " + sqltext.QuoteName(change.ID))
	case "CREATE":
		// While a change stream sends a database's existing rows, it may repeat a table's CREATE event. Drop
		// the table first, so that creating it again succeeds.
		c.exec("DROP TABLE IF EXISTS " + sqltext.QuoteName(change.ID))
		c.exec(d.DDL)
	case "ALTER":
		c.exec("ALTER TABLE " + sqltext.QuoteName(change.From.ID) + " RENAME TO was")
		c.exec(d.DDL)
		var to, from []string
		for i, was := range change.From.Columns {
			if was != nil {
				to, from = append(to, sqltext.QuoteName(change.Table.Columns[i].Name)), append(from, sqltext.QuoteName(*was))
			}
		}
		c.exec(fmt.Sprintf("INSERT INTO %s(rowid,%s) SELECT rowid,%s FROM was", sqltext.QuoteName(change.ID), strings.Join(to, ","),
			strings.Join(from, ",")))
		c.exec("DROP TABLE was")
	}
}

func (c *Copy) change(d eventData) {
	c.T.Helper()
	value := func(name string, v any) any {
		switch v := v.(type) {
		case json.Number:
			if n, err := v.Int64(); err == nil {
				return n
			}
			f, err := v.Float64()
			testenv.Must(c.T, err)
			return f
		case string:
			if slices.Contains(d.Source.Base64, name) {
				b, err := base64.StdEncoding.DecodeString(v)
				testenv.Must(c.T, err)
				return b
			}
		}
		return v
	}
	var where []string
	var args []any
	for name, v := range d.Key {
		where, args = append(where, sqltext.QuoteName(name)+" IS ?"), append(args, value(name, v))
	}
	c.exec("DELETE FROM "+sqltext.QuoteName(d.Source.Table)+" WHERE "+strings.Join(where, " AND "), args...)
	if d.After == nil {
		return
	}
	var names, marks []string
	args = nil
	if id, ok := d.Key["rowid"]; ok {
		names, marks, args = append(names, "rowid"), append(marks, "?"), append(args, value("", id))
	}
	for name, v := range d.After {
		names, marks, args = append(names, sqltext.QuoteName(name)), append(marks, "?"), append(args, value(name, v))
	}
	c.exec(fmt.Sprintf("INSERT OR REPLACE INTO %s(%s) VALUES(%s)", sqltext.QuoteName(d.Source.Table), strings.Join(names, ","),
		strings.Join(marks, ",")), args...)
}

// Dump returns the rows of all tables except SQLite's internal ones as sorted text, for comparison.
func Dump(t *testing.T, conn *sql.Conn) string {
	t.Helper()
	var b strings.Builder
	all := func(q string) (out []string) {
		rows, err := conn.QueryContext(context.Background(), q)
		testenv.Must(t, err)
		defer rows.Close()
		for rows.Next() {
			var s string
			testenv.Must(t, rows.Scan(&s))
			out = append(out, s)
		}
		testenv.Must(t, rows.Err())
		return out
	}
	for _, table := range all("SELECT name FROM sqlite_schema WHERE type='table' AND name NOT LIKE 'sqlite_%' ORDER BY name") {
		var columns []string
		for _, name := range all("SELECT name FROM pragma_table_info('" + table + "')") {
			columns = append(columns, "quote("+sqltext.QuoteName(name)+")")
		}
		lines := all("SELECT " + strings.Join(columns, "||','||") + " FROM " + sqltext.QuoteName(table) + " ORDER BY 1")
		fmt.Fprintf(&b, "%s\n%s\n", table, strings.Join(lines, "\n"))
	}
	return b.String()
}
