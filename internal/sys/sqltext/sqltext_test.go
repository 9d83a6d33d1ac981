package sqltext

import (
	"slices"
	"testing"
)

func TestTokens(t *testing.T) {
	var values []string
	var types []Type
	for token := range Tokens("\ufeffé$1 /* ' */ 'a''b' -- \"\n[a\"\"b] `a``b`x'0F' 1.5e-3-.5 0x1e+1 ?12 $a::b(';) 'open''") {
		values, types = append(values, token.Value()), append(types, token.Type)
	}
	wantValues := []string{"é$1", "a'b", `a""b`, "a`b", "0F", "1.5e-3", "-", ".5", "0x1e", "+", "1", "?12", "$a::b(';)", "'open''"}
	wantTypes := []Type{Word, String, QuotedName, QuotedName, Blob, Number, Symbol, Number, Number, Symbol, Number, Parameter, Parameter, String}
	if !slices.Equal(values, wantValues) || !slices.Equal(types, wantTypes) {
		t.Errorf("got  %q %v\nwant %q %v", values, types, wantValues, wantTypes)
	}
}

func TestClassify(t *testing.T) {
	for want, statements := range map[Kind][]string{
		Query:         {"select*from t", "VALUES(1)", `WITH "update"(x) AS (SELECT replace('into', :delete, [into])), replace AS (VALUES(1)) SELECT 1`},
		Change:        {"/* SELECT */ insert into t values(1)", "WITH c AS NOT MATERIALIZED (SELECT (1)) DELETE FROM t"},
		Schema:        {"ANALYZE", "reindex", "DROP TABLE t"},
		Explain:       {"EXPLAIN DELETE FROM t"},
		Pragma:        {"PRAGMA user_version; SELECT 1", "PRAGMA main.table_info('t')", "PRAGMA Busy_Timeout = 5"},
		Begin:         {"begin", "BEGIN DEFERRED TRANSACTION", "BEGIN TRANSACTION immediate"},
		BeginWrite:    {"; -- x\n BEGIN /* y */ IMMEDIATE TRANSACTION; SELECT 1"},
		BeginReadOnly: {"BEGIN READONLY", "BEGIN TRANSACTION READONLY"},
		Commit:        {"END TRANSACTION;", "COMMIT TRANSACTION name"},
		Rollback:      {"rollback -- all"},
		RollbackTo:    {"ROLLBACK TO s", "ROLLBACK TRANSACTION TO SAVEPOINT s"},
		Savepoint:     {"SAVEPOINT s"},
		Release:       {"RELEASE s"},
		Other: {"", "-- ROLLBACK", "COMMIT1", "COMMIT x", "'SELECT'", "ſelect 1", "VACUUM", "WITH a AS (; SELECT 1",
			"PRAGMA user_version = 3", `PRAGMA "optimize"`},
	} {
		for _, sql := range statements {
			if got := Classify(sql); got != want {
				t.Errorf("Classify(%q) = %d, want %d", sql, got, want)
			}
		}
	}
}

func TestFoldPreservesInvalidUTF8(t *testing.T) {
	if got := Fold("Z\xf6GÉ"); got != "z\xf6gÉ" {
		t.Errorf("got %q", got)
	}
}

func TestScanningDoesNotAllocate(t *testing.T) {
	const sql = "WITH a AS (SELECT 'it''s', 1.5, :x) INSERT INTO t SELECT * FROM a; SELECT 1"
	if n := testing.AllocsPerRun(10, func() { Classify(sql); Cut(sql) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

// Any text can be scanned, quoted and terminated.
func FuzzText(f *testing.F) {
	for _, text := range []string{"", "a'b\"c", "x'", "[", "/*/", "a -- b", "`a``", "$a(", "1e+", "\xef\xbb", "\x00"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		Classify(text)
		Cut(text)
		for _, quoted := range []string{QuoteName(text), QuoteString(text)} {
			if token := Scan(quoted + " x"); token.Text != quoted || token.Value() != text {
				t.Errorf("%s is scanned as %+v", quoted, token)
			}
		}
		var last Token
		for last = range Tokens(Terminate(text + " ")) {
		}
		if !last.Is(";") {
			t.Errorf("%q ends with %+v", Terminate(text+" "), last)
		}
	})
}

func BenchmarkClassify(b *testing.B) {
	for b.Loop() {
		Classify("INSERT INTO t(id, v) VALUES(?, ?)")
	}
}
