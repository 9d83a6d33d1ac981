package sink

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/lsnode/lsnode/internal/optional/cdc/cdctest"
	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestColumnListRejectsAmbiguousOptions(t *testing.T) {
	for _, options := range []string{"column=a", "column=*.x", "column=a.*", "column=a.x&table=b", "column=a.x&exclude-column=a.y",
		"exclude-table-if-exists=b&column=a.x"} {
		if _, err := ParseReceiver("s=nats://h/s#" + options); err == nil {
			t.Errorf("%s is accepted", options)
		}
	}
}

// listMirror is a webhook that fails the test if it receives a column that is not in its list. It builds a copy of the
// tables from the events, in which each row's key is the column id.
type listMirror struct {
	t      *testing.T
	listed []string

	mu     sync.Mutex
	tables map[string]map[float64]map[string]any
	text   strings.Builder
}

// newListMirror returns the mirror and its sink specification.
func newListMirror(t *testing.T, listed ...string) (*listMirror, string) {
	m := &listMirror{t: t, listed: listed, tables: map[string]map[float64]map[string]any{}}
	server := httptest.NewServer(m)
	t.Cleanup(server.Close)
	return m, "shop=" + server.URL + "#secret=" + secret + "&from=start&column=" + strings.Join(listed, "&column=")
}

func (m *listMirror) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	text, _ := io.ReadAll(r.Body)
	var body webhookBody
	if json.Unmarshal(text, &body) != nil {
		return // the sender aborted the request
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.text.Write(text)
	for _, e := range body.Data.Events {
		m.apply(e)
	}
}

func (m *listMirror) apply(event message) {
	var e struct {
		Before, After, Key map[string]any
		Source             struct{ Table string }
		TableChanges       []struct {
			Type  string
			From  tableOrigin
			Table struct{ Columns []struct{ Name string } }
		}
	}
	_ = json.Unmarshal(event.Data, &e) // it was part of valid JSON
	table := e.Source.Table
	delete(e.Key, "rowid")
	for _, row := range []map[string]any{e.Before, e.After, e.Key} {
		for name := range row {
			if !slices.Contains(m.listed, table+"."+name) {
				m.t.Errorf("received %s.%s in %s", table, name, event.Data)
			}
		}
	}
	switch event.Event {
	case changelog.Begin:
		clear(m.tables)
	case changelog.Change:
		if id, ok := e.Before["id"].(float64); ok {
			delete(m.tables[table], id)
		}
		if id, ok := e.After["id"].(float64); ok {
			m.tables[table][id] = e.After
		}
	case changelog.Schema:
		change := e.TableChanges[0]
		old := m.tables[change.From.ID]
		delete(m.tables, change.From.ID)
		if m.tables[table] = map[float64]map[string]any{}; change.Type == "DROP" {
			delete(m.tables, table)
		}
		for id, row := range old {
			m.tables[table][id] = map[string]any{}
			for i, was := range change.From.Columns {
				if was != nil {
					m.tables[table][id][change.Table.Columns[i].Name] = row[*was]
				}
			}
		}
	}
}

func (m *listMirror) received(text string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return strings.Contains(m.text.String(), text)
}

// value returns a column of the row with id 1.
func (m *listMirror) value(table, column string) any {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.tables[table][1][column]
}

// migrator generates migrations. It tracks each table's columns besides id, and the value of each in the only row.
type migrator struct {
	*rand.Rand
	tables map[string]map[string]any
	values int
}

func pick(r *rand.Rand, from []string) string { return from[r.IntN(len(from))] }

func (g *migrator) next() string {
	unused := func(used func(string) bool, names ...string) string {
		if names = slices.DeleteFunc(names, used); len(names) == 0 {
			return ""
		}
		return pick(g.Rand, names)
	}
	table := pick(g.Rand, slices.Sorted(maps.Keys(g.tables)))
	row := g.tables[table]
	names := slices.Sorted(maps.Keys(row))
	column := pick(g.Rand, names)
	newTable := unused(func(n string) bool { return g.tables[n] != nil }, "users", "accounts", "new_users", "tokens")
	newColumn := unused(func(n string) bool { _, ok := row[n]; return ok }, "email", "name", "password", "hash", "ssn")
	switch op := g.IntN(8); {
	case op == 0 && newColumn != "":
		row[newColumn] = row[column]
		delete(row, column)
		return fmt.Sprintf("ALTER TABLE %s RENAME %s TO %s", table, column, newColumn)
	case op == 1 && newColumn != "":
		row[newColumn] = nil
		return fmt.Sprintf("ALTER TABLE %s ADD %s", table, newColumn)
	case op == 2 && len(row) > 1:
		delete(row, column)
		return fmt.Sprintf("ALTER TABLE %s DROP %s", table, column)
	case op == 3 && newTable != "":
		g.tables[newTable] = row
		delete(g.tables, table)
		return fmt.Sprintf("ALTER TABLE %s RENAME TO %s", table, newTable)
	case op <= 5 && newTable != "" && newColumn != "": // a copy or a rebuild, which renames a column
		copied := maps.Clone(row)
		copied[newColumn] = row[column]
		delete(copied, column)
		from := strings.Join(names, ",")
		script := fmt.Sprintf("CREATE TABLE %s(id INTEGER PRIMARY KEY, %s); INSERT INTO %[1]s SELECT id, %[3]s FROM %s",
			newTable, strings.Replace(from, column, newColumn, 1), from, table)
		if op < 5 {
			g.tables[newTable] = copied
			return script
		}
		g.tables[table] = copied
		return fmt.Sprintf("%s; DROP TABLE %s; ALTER TABLE %s RENAME TO %[2]s", script, table, newTable)
	case op == 6 && len(g.tables) > 1:
		delete(g.tables, table)
		return "DROP TABLE " + table
	}
	g.values++
	row[column] = fmt.Sprint("value-", g.values, "-end")
	return fmt.Sprintf("UPDATE %s SET %s = '%s'", table, column, row[column])
}

// Whatever the migrations do, the sink never pauses, ends up with the listed columns' values, and gets no value that
// was never committed in a listed column.
func TestColumnListSurvivesGeneratedMigrations(t *testing.T) {
	listed := []string{"done.id", "done.v", "users.id", "users.email", "users.name", "accounts.id", "accounts.name"}
	for range testenv.ByTier(1, 1, 10) {
		first := testenv.Seed(t)
		for round := range uint64(testenv.ByTier(4, 40, 40)) {
			t.Run(fmt.Sprint(first, "/", round), func(t *testing.T) {
				t.Parallel()
				g := &migrator{Rand: rand.New(rand.NewPCG(first, round)),
					tables: map[string]map[string]any{"users": {"email": nil, "password": "value-0-end"}}}
				w := cdctest.New(t)
				w.Commit("CREATE TABLE users(id INTEGER PRIMARY KEY, email, password); INSERT INTO users VALUES(1, NULL, 'value-0-end');"+
					"CREATE TABLE done(id INTEGER PRIMARY KEY, v)", false)
				m := (&cluster{offsets: map[Pair]string{}}).newMember(t, w)
				mirror, receiver := newListMirror(t, listed...)
				s, _ := send(t, m, receiver)
				published := map[any]bool{}
				for step := range 25 {
					script := g.next()
					for g.IntN(2) == 0 {
						script += "; " + g.next()
					}
					t.Log(script)
					w.Commit(fmt.Sprintf("%s; REPLACE INTO done VALUES(1, %d)", script, step), false)
					want := map[string]any{"done.v": float64(step)}
					for _, name := range listed {
						if table, column, _ := strings.Cut(name, "."); column != "id" && table != "done" {
							want[name] = g.tables[table][column]
							published[want[name]] = true
						}
					}
					if step == 24 || g.IntN(3) == 0 {
						testenv.Eventually(t, "the listed values", func() bool {
							for name, value := range want {
								if table, column, _ := strings.Cut(name, "."); mirror.value(table, column) != value {
									return false
								}
							}
							return true
						}, func() any { return s.Status("app") })
					}
				}
				for n := range g.values + 1 {
					if value := fmt.Sprint("value-", n, "-end"); !published[value] && mirror.received(value) {
						t.Errorf("received %s", value)
					}
				}
			})
		}
	}
}

// A column that replaces a dropped one in the same position does not get that column's values as its old ones.
func TestColumnListHidesReplacedColumn(t *testing.T) {
	w, m, _, _ := newSetup(t, hiddenRows+"; ALTER TABLE orders ADD pin DEFAULT 'hidden'")
	mirror, receiver := newListMirror(t, "orders.id", "orders.remark", "loose.v")
	s, _ := send(t, m, receiver)
	testenv.Eventually(t, "all rows", func() bool { return mirror.received(`"complete"`) })
	if is := s.Status("app")[0]; !strings.Contains(is.Warning, "column=orders.remark matches no") || !mirror.received("public") {
		t.Errorf("%+v", is)
	}
	w.Commit("ALTER TABLE orders DROP pin; ALTER TABLE orders ADD remark; UPDATE orders SET remark = 'new'", false)
	testenv.Eventually(t, "the new column", func() bool { return mirror.value("orders", "remark") == "new" })
	if mirror.received("hidden") || mirror.received("note") {
		t.Errorf("received %s", mirror.text.String())
	}
}

func TestColumnListNeedsTheKey(t *testing.T) {
	for _, key := range []string{"token", "rowid"} {
		_, m, _, _ := newSetup(t, "CREATE TABLE t("+key+" PRIMARY KEY, v); INSERT INTO t VALUES('hidden', 1)")
		mirror, receiver := newListMirror(t, "t.v")
		s, _ := send(t, m, receiver)
		testenv.Eventually(t, "an error", func() bool { return strings.Contains(fmt.Sprint(s.Status("app")[0].Err), "add column=t."+key) })
		if mirror.received("hidden") {
			t.Error("the key was delivered")
		}
	}
}

func TestWiderColumnListBackfills(t *testing.T) {
	_, m, _, _ := newSetup(t, hiddenRows)
	mirror, receiver := newListMirror(t, "orders.id", "orders.status")
	_, end := send(t, m, strings.TrimSuffix(receiver, "&column=orders.status"))
	testenv.Eventually(t, "all rows", func() bool { return mirror.received(`"complete"`) })
	end()
	if mirror.value("orders", "status") != nil {
		t.Error("an unlisted column was delivered")
	}
	send(t, m, receiver)
	testenv.Eventually(t, "the added column", func() bool { return mirror.value("orders", "status") == "open" })
}

func TestSchemaWithoutItsKeyIsWithheld(t *testing.T) {
	renamed := changelog.Event{Type: changelog.Schema, Data: []byte(`{"source":{"table":"t"},"tableChanges":[{"type":"ALTER","id":"t",` +
		`"from":{"id":"t","columns":["id","v"]},"table":{"primaryKeyColumnNames":["key"],"columns":[{"name":"key"},{"name":"v"}]}}]}`)}
	for options, want := range map[string]string{
		"column=t.id&column=t.v": "add column=t.key", "exclude-column=*.key": "<nil>", "column=t.key": "<nil>",
	} {
		r, err := ParseReceiver("s=nats://h/s#" + options)
		if err == nil {
			columns := redactor{selection: r.selection}
			testenv.Must(t, columns.decode(renamed))
			_, err = columns.redact(renamed)
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", options, err, want)
		}
	}
}
