package sqlitedb_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/quickcheck"
	"github.com/lsnode/lsnode/internal/sys/quickcheck/finding"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

const (
	fillTable = "insert into t select value, randomblob(100) from generate_series(1, 500)"
	// retireTable leaves about 150 unused pages.
	retireTable = "create table retired as select randomblob(600000); pragma writable_schema=on; " +
		"delete from sqlite_schema where name = 'retired'"
	// vectorIndex has the schema and the empty b-tree of a vector index in libSQL.
	vectorIndex = "create table docs(v); insert into docs values(1); create index i2 on docs(v) where 0; pragma writable_schema=on; " +
		"update sqlite_schema set sql = 'CREATE INDEX i2 ON docs(LIBSQL_VECTOR_IDX (v, ''metric=l2''))' where name = 'i2'"
)

// healthySchemas lists what a plain PRAGMA quick_check rejects or cannot check in a database with intact b-trees. Only the
// shell has the collation uint, the function sha3 and the module zipfile.
var healthySchemas = map[string]string{
	"plain":                        "select 1",
	"unused pages":                 retireTable,
	"unused root with auto_vacuum": "pragma auto_vacuum=full; vacuum; " + retireTable,
	"collated key": "create table c(k text primary key collate uint, v) without rowid; " +
		"insert into c select 'x' || value, 0 from generate_series(1, 500)",
	"descending collated key": "create table c(k text collate uint, primary key(k desc)) without rowid; " +
		"insert into c select 'x' || value from generate_series(1, 500)",
	"collated index":              "create table c(k text collate uint unique); insert into c values('x2'), ('x10')",
	"partial index":               "create table c(v); create index i on c(v) where v > 1; insert into c values(1), (2)",
	"indexed table without rowid": "create table c(k primary key, v unique) without rowid; insert into c values(1, 2), (3, null)",
	"libSQL's vector index":       vectorIndex,
	"CHECK function":              "create table c(v check(length(sha3(v)) > 0)); insert into c values(1)",
	"index on a function":         "create table c(v); create index i on c(sha3(v)); insert into c values(1)",
	"violated constraints": "create table c(v check(v > 0), w); pragma ignore_check_constraints=on; insert into c values(0, null); " +
		"pragma writable_schema=on; update sqlite_schema set sql = replace(sql, ', w', ', w not null')",
	"FTS4": "create virtual table f using fts4(v); insert into f values('some words')",
	"FTS4 with stale external content": "create table c(v); insert into c values('some words'); " +
		"create virtual table f using fts4(v, content=c)",
	"FTS4 with an unknown tokenizer": "create virtual table f using fts4(v, tokenize=porter); insert into f values('words'); " +
		"pragma writable_schema=on; update sqlite_schema set sql = replace(sql, 'porter', 'own')",
	"FTS5": "create virtual table f using fts5(v); insert into f values('some words')",
	"FTS5 of a later version": "create virtual table f using fts5(v); insert into f values('some words'); " +
		"update f_config set v = 99 where k = 'version'",
	"R*Tree":         "create virtual table r using rtree(id, x0, x1); insert into r select value, value, value + 1 from generate_series(1, 500)",
	"unknown module": "create virtual table z using zipfile('none.zip')",
}

// zeroLeaf overwrites one leaf page of table t.
func zeroLeaf(t *testing.T, path string) {
	t.Helper()
	no, err := strconv.ParseInt(shell(t, path, "select max(pageno) from dbstat where name = 't' and pagetype = 'leaf'"), 10, 64)
	testenv.Must(t, err)
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	testenv.Must(t, err)
	_, err = f.WriteAt(make([]byte, 4096), (no-1)*4096)
	testenv.Must(t, errors.Join(err, f.Close()))
}

func TestOnlyDamagedTreesAreMalformed(t *testing.T) {
	t.Parallel()
	for name, schema := range healthySchemas {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path := newDatabase(t, fillTable, schema)
			db := open(t, path)
			testenv.Must(t, db.CheckStructure(t.Context(), nil))
			testenv.Must(t, db.QuickCheck(t.Context()))
			testenv.Must(t, db.Close())

			zeroLeaf(t, path)
			db = open(t, path)
			for _, err := range []error{db.CheckStructure(t.Context(), nil), db.QuickCheck(t.Context())} {
				if !errors.Is(err, sqlitedb.ErrMalformed) || !strings.Contains(err.Error(), "btreeInitPage") {
					t.Errorf("the check of a damaged file returned %v, want the damaged page", err)
				}
			}
		})
	}
}

// Only CheckStructure reports the size of an index, also beside a vector index. A damaged tree takes precedence in both checks.
func TestIndexOfWrongSize(t *testing.T) {
	t.Parallel()
	const shortIndex = "create table c(v); create index i on c(v) where v > 1; insert into c values(1), (2); " +
		"pragma writable_schema=on; update sqlite_schema set sql = 'create index i on c(v)' where name = 'i'"
	path := newDatabase(t, fillTable, retireTable, shortIndex, vectorIndex)
	db := open(t, path)
	err := db.CheckStructure(t.Context(), nil)
	if !errors.Is(err, sqlitedb.ErrMalformed) || !strings.HasSuffix(err.Error(), "wrong # of entries in index i") {
		t.Errorf("CheckStructure() = %v, want the index", err)
	}
	testenv.Must(t, db.QuickCheck(t.Context()))
	testenv.Must(t, db.Close())

	zeroLeaf(t, path)
	found, _ := errors.AsType[quickcheck.Findings](open(t, path).QuickCheck(t.Context()))
	if len(found) == 0 || slices.ContainsFunc(found, finding.IsIndexCount) {
		t.Errorf("with a damaged page, the findings are %q, want only that page", found)
	}
}

func TestFindingsSayWhetherTheyAreTruncated(t *testing.T) {
	t.Parallel()
	for rows, want := range map[int]bool{500: false, 11000: true} {
		// With these pages, each row has its own leaf.
		path := newDatabase(t, "pragma journal_mode=delete; pragma page_size=512; vacuum; pragma journal_mode=wal",
			fmt.Sprintf("insert into t select value, zeroblob(400) from generate_series(1, %d)", rows))
		content, err := os.ReadFile(path)
		testenv.Must(t, err)
		const tableLeaf = 13
		for offset := 512; offset < len(content); offset += 512 {
			if content[offset] == tableLeaf {
				content[offset] = 0
			}
		}
		testenv.Must(t, os.WriteFile(path, content, 0o600))
		found, _ := errors.AsType[quickcheck.Findings](open(t, path).CheckStructure(t.Context(), nil))
		if len(found) < 500 || found.Truncated() != want {
			t.Errorf("%d damaged pages yield %d findings, with Truncated() = %t", rows, len(found), found.Truncated())
		}
	}
}

func TestImpossibleCheckIsNeitherPassedNorMalformed(t *testing.T) {
	t.Parallel()
	for reason, schema := range map[string]string{
		"unknown function":     "create table c(v, hash text as (hex(sha3(v))))",
		"unknown table option": "create table c(v); pragma writable_schema=on; update sqlite_schema set sql = sql || ' future' where name = 'c'",
	} {
		err := open(t, newDatabase(t, schema)).CheckStructure(t.Context(), nil)
		if err == nil || errors.Is(err, sqlitedb.ErrMalformed) || !strings.Contains(err.Error(), reason) {
			t.Errorf("CheckStructure() = %v, want %q and no damage", err, reason)
		}
	}
}

// A failed read looks like damage to SQLite, which also follows a chain of overflow pages despite an interrupt.
func TestCanceledCheckStopsReadingAndFindsNoDamage(t *testing.T) {
	t.Parallel()
	db := open(t, newDatabase(t, "insert into t values(1, zeroblob(1000000))"))
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	reason, reads := errors.New("a switchover"), 0
	err := db.CheckStructure(ctx, func(int64, int) {
		if reads++; reads == 20 {
			cancel(reason)
		}
	})
	if !errors.Is(err, reason) || errors.Is(err, sqlitedb.ErrMalformed) || reads > 25 {
		t.Errorf("CheckStructure() = %v after %d reads, want %q after about 20", err, reads, reason)
	}
}
