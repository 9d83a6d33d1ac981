package sqlparity

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"unicode/utf8"
)

// statement is SQL in which every question mark is a parameter.
type statement struct {
	sql  string
	args []any // nil, int64, float64, string or []byte
}

// inline returns the statement with literals in place of its parameters.
func (s statement) inline() string {
	var text strings.Builder
	for i, part := range strings.Split(s.sql, "?") {
		text.WriteString(part)
		if i < len(s.args) {
			text.WriteString(literal(s.args[i]))
		}
	}
	return text.String()
}

// changesRows reports whether the statement is an INSERT, UPDATE or DELETE. SQLite counts changed rows only for
// those.
func (s statement) changesRows() bool {
	verb, _, _ := strings.Cut(s.sql, " ")
	return verb == "INSERT" || verb == "UPDATE" || verb == "DELETE"
}

// literal returns an SQL expression whose value is exactly v in every SQLite version. Like a bound parameter,
// the expression has no type affinity.
func literal(v any) string {
	switch v := v.(type) {
	case int64:
		return fmt.Sprintf("(%d)", v)
	case float64:
		if math.IsInf(v, 0) {
			return fmt.Sprintf("(%.0f*9e999)", math.Copysign(1, v))
		}
		scale := int64(1)
		// Double the scale until v*scale is an integer. The test generates only floats that are an integer
		// divided by at most 2^61, so the scale cannot overflow.
		for v*float64(scale) != math.Trunc(v*float64(scale)) {
			scale *= 2
		}
		return fmt.Sprintf("(%d*1.0/%d)", int64(v*float64(scale)), scale)
	case string:
		// Use hex, because shells and terminals alter NUL, carriage returns and invalid UTF-8.
		if strings.ContainsAny(v, "\x00\r") || !utf8.ValidString(v) {
			return fmt.Sprintf("(CAST(X'%x' AS TEXT)||'')", v)
		}
		return "'" + strings.ReplaceAll(v, "'", "''") + "'"
	case []byte:
		return fmt.Sprintf("X'%x'", v)
	}
	return "NULL"
}

// unit is a list of statements that run on one connection. Execution stops at the first error, and any open
// transaction is then rolled back.
type unit []statement

// generator creates a random SQL script. The names of all its tables, indexes and triggers start with prefix,
// so that several scripts can share a database.
type generator struct {
	*rand.Rand
	prefix string
}

func pick[T any](g generator, options ...T) T { return options[g.IntN(len(options))] }

// stmt returns a statement in which each ~ is replaced by the generator's prefix for table, index and trigger
// names.
func (g generator) stmt(sql string, args ...any) statement {
	return statement{strings.ReplaceAll(sql, "~", g.prefix), args}
}

func (g generator) id() int64 { return 1 + g.Int64N(8) }

func (g generator) integer() int64 {
	return pick(g, 0, -1, math.MaxInt64, math.MinInt64, 1<<53+1, g.Int64(), g.Int64N(1000))
}

func (g generator) real() float64 {
	return pick(g, 0, 1, -0.5, 1e15, math.Inf(1), math.Inf(-1), 0.1, float64(g.Int64N(1<<53))/float64(int64(1)<<g.IntN(62)))
}

func (g generator) text() string {
	var text strings.Builder
	for range g.IntN(5) {
		text.WriteString(pick(g, "apple ", "pear ", "it's", `"`, `\`, "é", "😀", "\uFFFD", "\u2028", "<&>", "\t", "\n", ";\n", "\r\n",
			"-- ", "/*", "\n.quit\n", "END;", `\ud83d`, `"replication_index":"@"`, "007", strings.Repeat("long ", 1000)))
	}
	return text.String()
}

func (g generator) blob() []byte {
	b := make([]byte, g.IntN(6))
	for i := range b {
		b[i] = byte(g.UintN(256))
	}
	return b
}

func (g generator) value() any { return pick[any](g, nil, g.integer(), g.real(), g.text(), g.blob()) }

// schema returns the statements that create the script's tables, index and triggers.
func (g generator) schema() (all []statement) {
	for _, sql := range []string{
		`CREATE TABLE ~parent(id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT, v, n INTEGER CHECK(n >= 0))`,
		`CREATE TABLE ~child(parent REFERENCES ~parent ON DELETE CASCADE, v, raw TEXT)`,
		`CREATE TABLE "~odd; 'name"(k PRIMARY KEY, "the ""value" REAL, root AS (sqrt(abs("the ""value"))) STORED) WITHOUT ROWID`,
		`CREATE INDEX ~by_log ON ~parent(floor(ln(n + 1)))`,
		`CREATE VIRTUAL TABLE ~search USING fts5(name)`,
		"CREATE TRIGGER ~indexed AFTER INSERT ON ~parent BEGIN\n\tDELETE FROM ~search WHERE rowid = new.id;\n" +
			"\tINSERT INTO ~search(rowid, name) VALUES(new.id, new.name);\nEND",
		"CREATE TRIGGER ~guard BEFORE UPDATE ON ~parent WHEN new.n = 13 BEGIN\n\tSELECT RAISE(ROLLBACK, 'unlucky; number');\nEND",
		`CREATE TABLE ~tally(parent PRIMARY KEY, n)`,
		"CREATE TRIGGER ~counted AFTER INSERT ON ~child BEGIN\n\tUPDATE ~tally SET n = n + 1 WHERE parent = new.parent;\n" +
			"\tINSERT INTO ~tally SELECT new.parent, 1 WHERE changes() = 0;\nEND",
	} {
		all = append(all, g.stmt(sql))
	}
	return all
}

// statement returns a random query or write. Some violate constraints or are invalid.
func (g generator) statement() statement {
	conflict := pick(g, "", "", " OR REPLACE", " OR IGNORE", " OR ROLLBACK")
	switch g.IntN(20) {
	case 0, 1, 2, 3:
		return g.stmt("INSERT"+conflict+" INTO ~parent VALUES(?, ?, ?, ?)", pick[any](g, g.id(), nil), g.text(), g.value(), g.Int64N(20)-1)
	case 4, 5, 6:
		raw := pick(g, []byte("caf\xe9"), []byte("a\x00b"), g.blob())
		return g.stmt("INSERT INTO ~child VALUES(?, ?, CAST(? AS TEXT)) RETURNING v, hex(raw)", g.id(), g.value(), raw)
	case 7, 8:
		return g.stmt(`INSERT INTO "~odd; 'name" VALUES(?, ?) ON CONFLICT DO UPDATE SET "the ""value" = 2`, g.value(), g.real())
	case 9, 10:
		return g.stmt("UPDATE ~parent SET v = ?, n = ? WHERE id <= ?", g.value(), pick[int64](g, -1, 13, 5, 6, 7), g.id())
	case 11:
		return g.stmt("DELETE FROM ~parent WHERE id = ?", g.id())
	case 12:
		return g.stmt("SELECT v, id, name, typeof(v) FROM ~parent ORDER BY id")
	case 13:
		return g.stmt("SELECT c.v, p.name, hex(raw) FROM ~child c LEFT JOIN ~parent p ON p.id = parent ORDER BY c.rowid")
	case 14:
		return g.stmt(`SELECT root, k FROM "~odd; 'name" ORDER BY k`)
	case 15:
		return g.stmt("SELECT rowid FROM ~search WHERE ~search MATCH ? ORDER BY rowid", pick(g, "apple", "pear OR long"))
	case 16:
		return g.stmt("SELECT hex(?), length(?) /* ; */", "a\x00"+g.text(), g.blob())
	case 17:
		return g.stmt(pick(g, "SELECT * FROM ~missing", "SELECT abs(-9223372036854775807 - 1)", "SELECT FROM"))
	}
	return g.stmt("SELECT ?, ?, ?", g.value(), g.value(), g.value())
}

// The script method generates a test script, as a list of groups of SQL statements. The schema comes first,
// followed by the given number of random groups. If the argument named "single" is true, each group has only
// one statement.
func (g generator) script(units int, single bool) (all []unit) {
	for _, s := range g.schema() {
		all = append(all, unit{s})
	}
	for range units {
		u := unit{g.statement()}
		switch kind := g.IntN(6); {
		case single || kind < 2:
		case kind == 2:
			u = append(u, g.statement(), g.statement())
		case kind == 3:
			u = unit{g.stmt("BEGIN"), u[0], g.stmt("SAVEPOINT s"), g.statement(), g.stmt("ROLLBACK TO s"), g.stmt("COMMIT")}
		default:
			u = unit{g.stmt(pick(g, "BEGIN", "BEGIN IMMEDIATE")), u[0], g.statement(),
				g.stmt("SELECT count(*) FROM ~child"), g.stmt(pick(g, "COMMIT", "COMMIT", "ROLLBACK"))}
		}
		all = append(all, u)
	}
	return all
}

// contents returns queries that read the schema and the rows of the script's tables, and check the database's
// integrity.
func (g generator) contents() (all unit) {
	for _, sql := range []string{
		"SELECT type, name, sql FROM sqlite_schema WHERE name GLOB '~*' ORDER BY name",
		"SELECT * FROM sqlite_sequence WHERE name GLOB '~*'",
		"SELECT * FROM ~parent ORDER BY id",
		"SELECT rowid, parent, v, typeof(raw), hex(raw) FROM ~child ORDER BY rowid",
		`SELECT * FROM "~odd; 'name" ORDER BY k`,
		"SELECT * FROM ~tally ORDER BY parent",
		"SELECT rowid, name FROM ~search ORDER BY rowid",
		"SELECT rowid FROM ~search('apple OR pear OR long') ORDER BY rowid",
		"PRAGMA integrity_check",
	} {
		all = append(all, g.stmt(sql))
	}
	return all
}
