//go:build cgo

package sqltext

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/sqltext/internal/oracle"
)

// addRandom seeds a fuzz test with inputs that are the same in every run, so that a plain "go test" covers many
// cases.
func addRandom(f *testing.F, inputs, length int) {
	random := rand.NewChaCha8([32]byte{})
	for range inputs {
		input := make([]byte, length)
		_, _ = random.Read(input)
		f.Add(input)
	}
}

// fragments omits the text on which sqlite3_complete disagrees with SQLite's own tokenizer: byte order marks,
// vertical tabs, and parameters with a subscript.
var fragments = []string{";", ";", "; end", " ", "\n", "\t", "create ", "CREATE TRIGGER ", "temp ", "Temporary ", "trigger", "END", "explain ",
	"x", "1", "é", "$", "'", "';'", `"`, "`", "[", "]", "-", "--", "-- ;\n", "/", "*", "/*", "*/", "/* ; */"}

// A Splitter agrees with sqlite3_complete on every prefix of any sequence of fragments.
func FuzzSplitter(f *testing.F) {
	addRandom(f, 50, 1400)
	f.Fuzz(func(t *testing.T, choices []byte) {
		var text string
		for i, choice := range choices {
			if i%14 == 0 {
				text = ";" // sqlite3_complete requires at least one semicolon
			}
			text += fragments[int(choice)%len(fragments)]
			var (
				s    Splitter
				last Token
			)
			for rest := text + "\n"; rest != ""; rest = rest[len(last.Text):] {
				last = Scan(rest)
				s.Add(last)
			}
			if got, want := s.Between() && !last.Open, oracle.Complete(text+"\n"); got != want {
				t.Fatalf("%q: complete is %v, want %v", text, got, want)
			}
		}
	})
}

// grammar maps a placeholder to its alternatives. Names and values imitate keywords, comments and separators.
var grammar = map[string][]string{
	"<script>": {"<statement>", "; <statement> ;", "<statement> ; <statement>", "EXPLAIN <statement> ; <statement>"},
	"<statement>": {"<query>", "<change>", "<with> <query>", "<with> <change>", "ANALYZE", "ANALYZE t", "REINDEX t", "DROP TABLE t",
		"ALTER TABLE t ADD <name>", "CREATE TABLE <name> ( a )", "CREATE VIEW <name> AS <with> <query>", "VACUUM",
		"CREATE TEMP TRIGGER <name> AFTER DELETE ON t BEGIN SELECT CASE 1 WHEN 1 THEN <value> END ; DELETE FROM t ; END",
		"BEGIN <mode> <transaction>", "COMMIT <transaction>", "END <transaction>", "ROLLBACK <transaction>",
		"ROLLBACK <transaction> TO <name>", "SAVEPOINT <name>", "RELEASE <name>", "PRAGMA <pragma>", "PRAGMA main . <pragma>"},
	"<pragma>": {"user_version", "user_version = 1", "'application_id' ( 1 )", "table_info ( t )", "cache_size = - 5", "incremental_vacuum"},
	"<mode>":   {"", "DEFERRED", "immediate", "EXCLUSIVE"}, "<transaction>": {"", "TRANSACTION", "transaction <name>"},
	"<with>":  {"WITH <table>", "with RECURSIVE <table> , <table>"},
	"<table>": {"<name> AS ( <query> )", "<name> ( <name> ) AS NOT MATERIALIZED ( <query> )"},
	"<query>": {"SELECT <value>", "values ( <value> )", "SELECT <value> AS <name> FROM t"},
	"<change>": {"INSERT INTO t <query>", "replace INTO t VALUES ( <value> )", "UPDATE t SET a = <value>",
		"DELETE FROM t RETURNING <value>"},
	"<name>": {"b", "replace", "end", "immediate", `"delete"`, "[;)]", "`a``;`", "'into'", "éupdate", "x$delete"},
	"<value>": {"1", "1.e+5", "0xE", "';'", "''')'", "x'3b'", "?1", ":delete", "@update", "$a::b(';--)", "replace ( 1 , 2 , 3 )",
		"( <query> )", "1 - - 1", "2 / 1"},
}

var separators = []string{" ", " ", " ", "\n", " \v", "/**/", "/* ;') DELETE */", "-- ;'( UPDATE\n", " \ufeff"}

// expand derives SQL from the grammar, consuming one choice for each decision.
func expand(to *strings.Builder, text string, choices *[]byte) {
	choose := func(options []string) string {
		if len(*choices) == 0 {
			return options[0]
		}
		i := int((*choices)[0]) % len(options)
		*choices = (*choices)[1:]
		return options[i]
	}
	for word := range strings.FieldsSeq(text) {
		if options := grammar[word]; options != nil {
			expand(to, choose(options), choices)
		} else {
			to.WriteString(word + choose(separators))
		}
	}
}

// For every statement that SQLite compiles, Cut finds the same end, and the kind agrees with
// sqlite3_stmt_readonly.
func FuzzClassify(f *testing.F) {
	addRandom(f, 50, 2000)
	db, err := oracle.Open("CREATE TABLE t(a UNIQUE)")
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(db.Close)
	f.Fuzz(func(t *testing.T, choices []byte) {
		for len(choices) > 0 {
			var script strings.Builder
			expand(&script, "<script>", &choices)
			sql := script.String()
			want, ok := db.Prepare(sql)
			if !ok {
				continue
			}
			if _, rest := Cut(sql); rest != want.Rest {
				t.Errorf("%q is cut before %q, want %q", sql, rest, want.Rest)
			}
			kind := Classify(sql)
			if (kind == Explain) != want.Explain || !want.Explain && (kind.Writes() && want.ReadOnly ||
				kind != Other && !kind.Writes() && !want.ReadOnly || kind == Other && want.ReadOnly) {
				t.Errorf("%q has kind %d, but SQLite reports %+v", sql, kind, want)
			}
		}
	})
}
