package mirror_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// markerTable is a table with one row. The test updates that row before each comparison, to detect when a
// consumer has caught up.
const markerTable = "a_marker"

var (
	// tableNames are the names that random tables can have.
	tableNames = []string{"orders", "sessions", "search_history", "customers", "Odd Name", "zones"}
	// someTables lists the tables that filtered consumers subscribe to.
	someTables = []string{markerTable, "orders", "sessions", "search_history"}
)

// These constants are primary key variants for generated tables, each written as the end of a CREATE TABLE
// statement. Every generated table has all the columns that they mention.
const (
	integerKey      = ", PRIMARY KEY(id))"
	otherIntegerKey = ", PRIMARY KEY(alt))"
	textKey         = ", PRIMARY KEY(code))"
	parenthesesKey  = ", PRIMARY KEY((code)))"
	withoutRowidKey = ", PRIMARY KEY(code)) WITHOUT ROWID"
	noKey           = ")"
)

var keys = []string{integerKey, otherIntegerKey, textKey, parenthesesKey, withoutRowidKey, noKey,
	", PRIMARY KEY(token))", ", PRIMARY KEY(code, id))", ", PRIMARY KEY(token DESC, code COLLATE NOCASE)) WITHOUT ROWID"}

// setDefaultAction is a column declaration that contains the word DEFAULT but declares no default value.
const setDefaultAction = "INTEGER REFERENCES " + markerTable + "(id) ON DELETE SET DEFAULT ON UPDATE CASCADE"

var (
	plainTypes   = []string{"", "TEXT", "INTEGER", "REAL", "BLOB", "NUMERIC"}
	defaultTypes = []string{"DEFAULT -0x10", "TEXT DEFAULT 1e3", "REAL DEFAULT 3", "DEFAULT x'00ff'", "DEFAULT TRUE",
		"TEXT DEFAULT 'it''s'", "DEFAULT (5)", "NUMERIC DEFAULT '007'", "TEXT DEFAULT -1.50", "INTEGER DEFAULT 2.0"}
)

type column struct{ name, declaration string }

// table is the definition of a random table.
type table struct {
	name    string
	key     string
	columns []column // columns other than id, alt, code and token
	serial  int      // highest row number passed to keyValues so far
}

// schema generates random SQL for one database and tracks the tables that result.
type schema struct {
	rng     *rand.Rand
	tables  []*table
	columns int // number of column names generated so far
}

func pick[T any](rng *rand.Rand, all []T) T { return all[rng.IntN(len(all))] }

func (s *schema) newColumn(declaration string) column {
	s.columns++
	return column{fmt.Sprint("c", s.columns), declaration}
}

// create returns a new table and the SQL statements that set it up, replacing any table of that name.
//
// The statements insert rows and then delete the oldest third. The resulting gap in the rowids lets the test
// cover a table rebuild or VACUUM that renumbers rows.
func (s *schema) create(name, key string, rows int) (*table, []string) {
	statements := s.drop(name)
	t := &table{name: name, key: key}
	for range 1 + s.rng.IntN(3) {
		t.columns = append(t.columns, s.newColumn(pick(s.rng, plainTypes)))
	}
	s.tables = append(s.tables, t)
	return t, append(statements, t.definition(name), s.insert(t, rows),
		fmt.Sprintf("DELETE FROM %q WHERE id <= %d", name, rows/3))
}

func (t *table) definition(name string) string {
	text := fmt.Sprintf("CREATE TABLE %q(id INTEGER, alt INTEGER, code TEXT, token BLOB", name)
	for _, c := range t.columns {
		text += ", " + c.name + " " + c.declaration
	}
	return text + t.key
}

// drop forgets the named table and returns the statement that drops it if it exists.
func (s *schema) drop(name string) []string {
	s.tables = slices.DeleteFunc(s.tables, func(t *table) bool { return t.name == name })
	return []string{fmt.Sprintf("DROP TABLE IF EXISTS %q", name)}
}

// rename returns the statements that rename t, replacing any other table of that name.
func (s *schema) rename(t *table, name string) []string {
	if name == t.name {
		return nil
	}
	statements := append(s.drop(name), fmt.Sprintf("ALTER TABLE %q RENAME TO %q", t.name, name))
	t.name = name
	return statements
}

// rebuild returns statements that replace table t with a copy that has the given primary key, as frameworks do
// for migrations. The caller may run the statements in one transaction or in several. If condition is not
// empty, only matching rows are copied.
func (s *schema) rebuild(t *table, key, condition string) []string {
	t.key = key
	names := "id, alt, code, token"
	for _, c := range t.columns {
		names += ", " + c.name
	}
	return []string{t.definition("rebuilt"),
		fmt.Sprintf("INSERT OR IGNORE INTO rebuilt(%s) SELECT %[1]s FROM %q WHERE %s ORDER BY %s", names, t.name,
			cmp.Or(condition, "true"), pick(s.rng, []string{"id", "id DESC", "code"})),
		fmt.Sprintf("DROP TABLE %q", t.name), fmt.Sprintf("ALTER TABLE rebuilt RENAME TO %q", t.name)}
}

func (s *schema) addColumn(t *table, declaration string) string {
	c := s.newColumn(declaration)
	t.columns = append(t.columns, c)
	return fmt.Sprintf("ALTER TABLE %q ADD COLUMN %s %s", t.name, c.name, c.declaration)
}

// transaction combines statements into one commit.
func transaction(statements ...string) []string {
	return []string{"BEGIN IMMEDIATE; " + strings.Join(statements, "; ") + "; COMMIT"}
}

// keyValues returns SQL values for row number n in the four columns that can form a primary key: id, alt, code
// and token. The id and alt columns sort in different orders. The code column is sometimes NULL, which SQLite
// allows in a rowid table's primary key.
func keyValues(n int) string {
	scattered := uint32(n) * 2654435761
	code := fmt.Sprintf("'%08x'", scattered)
	if n%41 == 0 {
		code = "NULL"
	}
	return fmt.Sprintf("%d, %d, %s, x'%08x'", n, n^5, code, ^scattered)
}

func (s *schema) value() string {
	if s.rng.IntN(100) == 0 {
		return "'" + strings.Repeat("overflow ", 500+s.rng.IntN(500)) + "'"
	}
	n := s.rng.IntN(1000)
	return pick(s.rng, []string{"NULL", "''", "9007199254740993", fmt.Sprint(n), fmt.Sprintf("-%d.25", n),
		fmt.Sprintf(`'é<"%d">'`, n), fmt.Sprintf("x'%04x'", n)})
}

func (s *schema) insert(t *table, rows int) string {
	var tuples []string
	for range rows {
		t.serial++
		tuples = append(tuples, s.tuple(t, t.serial))
	}
	return fmt.Sprintf("INSERT OR IGNORE INTO %q VALUES %s", t.name, strings.Join(tuples, ", "))
}

func (s *schema) tuple(t *table, n int) string {
	text := "(" + keyValues(n)
	for range t.columns {
		text += ", " + s.value()
	}
	return text + ")"
}

// write returns a statement that changes just a few rows of t. Changing many rows would resend them all to the
// consumers, and so hide any row that a consumer had missed.
func (s *schema) write(t *table) string {
	n := 1 + s.rng.IntN(t.serial)
	switch s.rng.IntN(5) {
	case 0:
		return s.insert(t, 1+s.rng.IntN(4))
	case 1:
		return fmt.Sprintf("DELETE FROM %q WHERE id IN (%d, %d)", t.name, n, n+1)
	case 2:
		t.serial++
		return fmt.Sprintf("UPDATE OR IGNORE %q SET (id, alt, code, token) = (%s) WHERE id = %d",
			t.name, keyValues(t.serial), n)
	case 3:
		if n%41 != 0 {
			return fmt.Sprintf("REPLACE INTO %q VALUES %s", t.name, s.tuple(t, n))
		}
	}
	return fmt.Sprintf("UPDATE %q SET %s = %s WHERE id BETWEEN %d AND %d",
		t.name, pick(s.rng, t.columns).name, s.value(), n, n+2)
}

// writes returns the SQL for the given number of transactions, each of which changes random tables. It
// returns nothing if there are no tables.
func (s *schema) writes(commits int) (statements []string) {
	for range min(commits, commits*len(s.tables)) {
		var some []string
		for range 1 + s.rng.IntN(3) {
			some = append(some, s.write(pick(s.rng, s.tables)))
		}
		statements = append(statements, transaction(some...)...)
	}
	return statements
}

// migration is a schema change that the test applies while change data capture clients are still downloading
// the table's existing rows.
type migration struct {
	name       string
	table, key string // the table's name and key before the migration; random if empty
	statements func(s *schema, t *table) []string
}

var migrations = []migration{
	{"rebuild with a text key", "", textKey, rebuildInOneCommit},
	{"rebuild with a key in parentheses", "", parenthesesKey, reorderColumns},
	{"rebuild without rowid", "", withoutRowidKey, rebuildInOneCommit},
	{"reorder columns", "", "", reorderColumns},
	{"rebuild in several commits", "", "", func(s *schema, t *table) []string { return s.rebuild(t, t.key, "") }},
	{"move the integer key", "", integerKey, func(s *schema, t *table) []string {
		return transaction(s.rebuild(t, otherIntegerKey, "id % 7 != 0")...)
	}},
	{"change the key", "", "", func(s *schema, t *table) []string {
		return transaction(s.rebuild(t, pick(s.rng, keys), "id % 7 != 0")...)
	}},
	{"rename into the filter", "customers", "", func(s *schema, t *table) []string { return s.rename(t, "orders") }},
	{"rename out of the filter", "sessions", "", func(s *schema, t *table) []string { return s.rename(t, "zones") }},
	{"swap names", "", "", func(s *schema, t *table) []string {
		other := pick(s.rng, s.tables)
		a, b := t.name, other.name
		return transaction(slices.Concat(s.rename(t, "swapped"), s.rename(other, a), s.rename(t, b))...)
	}},
	{"add a virtual table", "search_history", "", func(s *schema, t *table) []string {
		return []string{"CREATE VIRTUAL TABLE IF NOT EXISTS notes USING fts4(body)",
			"INSERT INTO notes VALUES('some words')", "DROP TABLE IF EXISTS search",
			"CREATE VIRTUAL TABLE search USING fts4aux(notes)", s.insert(t, 1)}
	}},
	{"add columns", "", "", func(s *schema, t *table) []string {
		return []string{s.addColumn(t, setDefaultAction), s.addColumn(t, pick(s.rng, defaultTypes)),
			s.addColumn(t, pick(s.rng, defaultTypes))}
	}},
	{"rename and drop columns", "", "", func(s *schema, t *table) []string {
		added := s.addColumn(t, pick(s.rng, defaultTypes))
		dropped, renamed := t.columns[0].name, t.columns[1].name
		t.columns = t.columns[1:]
		t.columns[0] = s.newColumn(t.columns[0].declaration)
		return []string{added, fmt.Sprintf("ALTER TABLE %q DROP COLUMN %s", t.name, dropped),
			fmt.Sprintf("ALTER TABLE %q RENAME COLUMN %s TO %s", t.name, renamed, t.columns[0].name)}
	}},
	{"drop and create", "", "", func(s *schema, t *table) []string {
		_, statements := s.create(t.name, pick(s.rng, keys), 30)
		return transaction(statements...)
	}},
	{"vacuum", "", noKey, func(*schema, *table) []string { return []string{"VACUUM"} }},
}

// rebuildInOneCommit returns one transaction that replaces t with a copy that has the same primary key.
// Rowids may change.
func rebuildInOneCommit(s *schema, t *table) []string { return transaction(s.rebuild(t, t.key, "")...) }

func reorderColumns(s *schema, t *table) []string {
	s.rng.Shuffle(len(t.columns), func(i, j int) { t.columns[i], t.columns[j] = t.columns[j], t.columns[i] })
	return rebuildInOneCommit(s, t)
}
