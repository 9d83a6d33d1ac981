package rows

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/mattn/go-sqlite3"
)

// readByKey reads up to limit rows of the fixture's only table. It returns each row's last column and
// cursor.
func (w *fixture) readByKey(after Cursor, limit int) (ids []int64, cursors []Cursor) {
	w.t.Helper()
	w.image, _ = readImage(w.t, w.path, w.size, w.image)
	tracker, err := New(w.image, w.size)
	if err == nil {
		err = tracker.ReadByKey(w.image, tracker.Tables()[0], after, func(at Cursor, row []Value) (bool, error) {
			ids, cursors = append(ids, row[len(row)-1].Int), append(cursors, at)
			return len(ids) < limit, nil
		})
	}
	if err != nil {
		w.t.Fatal(err)
	}
	return ids, cursors
}

// TestReadByKey reads a WITHOUT ROWID table in chunks while rows are inserted and deleted. No row may be
// missed.
//
// Repeated rows are allowed in one case. If a key is long or has a collation other than BINARY, the scan
// remembers only its hash. If a chunk's last row is then deleted, the scan cannot find its place and restarts
// from an earlier row.
func TestReadByKey(t *testing.T) {
	const mixed = "CASE i%5 WHEN 0 THEN i*7919%3001-1500 WHEN 1 THEN i*7919%3001-1500.5 WHEN 2 THEN char(i*7919%3001+65) " +
		"WHEN 3 THEN CAST(i*7919 AS BLOB) ELSE 9007199254740992+i END"
	for _, tt := range []struct {
		columns, key, encoding string
		// The "seeks" field is true if the scan can resume by seeking to the key at which its last chunk ended.
		// Such a scan must never repeat a row, even if the row with that key was deleted.
		seeks bool
	}{
		{"k, id, PRIMARY KEY(k)", mixed, "UTF-8", true},
		{"k, id, PRIMARY KEY(k DESC)", mixed, "UTF-16le", true},
		{"k, id, PRIMARY KEY(k, id DESC)", "i%7", "UTF-8", true},
		{"k COLLATE NOCASE PRIMARY KEY, id", "char(65+i%2*32+i%13)||i", "UTF-8", false},
		{"k COLLATE reverse PRIMARY KEY, id", mixed, "UTF-8", false},
		{"k PRIMARY KEY, id", "printf('%.*c%d', i%4*200, 'x', i*7919%3001)", "UTF-8", false},
	} {
		for _, deleteCursor := range []bool{false, true} {
			t.Run(fmt.Sprint(tt.columns, " ", deleteCursor), func(t *testing.T) {
				w := newFixture(t, 512, "PRAGMA encoding='"+tt.encoding+"'")
				err := w.conn.Raw(func(c any) error {
					return c.(*sqlite3.SQLiteConn).RegisterCollation("reverse", func(a, b string) int { return strings.Compare(b, a) })
				})
				if err != nil {
					t.Fatal(err)
				}
				w.must("CREATE TABLE t(" + tt.columns + ") WITHOUT ROWID")
				checkChunkedRead(w, tt.key, deleteCursor, tt.seeks || !deleteCursor)
			})
		}
	}
}

func checkChunkedRead(w *fixture, key string, deleteCursor, exact bool) {
	const rows = 1000
	insert := func(from, to int) {
		w.must(fmt.Sprintf("WITH RECURSIVE n(i) AS (SELECT %d UNION ALL SELECT i+1 FROM n WHERE i<%d) "+
			"INSERT OR IGNORE INTO t SELECT %s, i FROM n", from, to, key))
	}
	insert(1, rows)
	r := rand.New(rand.NewPCG(*first, 11))
	seen, owners, at, repeated := map[int64]bool{}, map[Cursor]int64{}, Cursor(""), 0
	for chunk := 0; ; chunk++ {
		limit := 60 + r.IntN(30)
		ids, cursors := w.readByKey(at, limit)
		for i, id := range ids {
			if seen[id] {
				repeated++
			}
			if other, ok := owners[cursors[i]]; ok && other != id || len(cursors[i]) > 101 {
				w.t.Fatalf("seed %d: rows %d and %d have the cursor %x", *first, id, other, cursors[i])
			}
			seen[id], owners[cursors[i]] = true, id
		}
		if chunk > 100 || exact && repeated > 0 || repeated > 2*rows {
			w.t.Fatalf("seed %d: %d rows repeated after %d chunks", *first, repeated, chunk)
		}
		if len(ids) < limit {
			break
		}
		if at = cursors[len(ids)-1]; deleteCursor {
			w.must(fmt.Sprint("DELETE FROM t WHERE id=", ids[len(ids)-1]))
		}
		if chunk < 10 {
			insert(rows+1+chunk*20, rows+20+chunk*20)
		}
		if chunk == 5 {
			w.must("VACUUM")
		}
	}
	all, _ := w.readByKey("", 2*rows)
	if i := slices.IndexFunc(all, func(id int64) bool { return id <= rows && !seen[id] }); i >= 0 || len(all) < rows*9/10 {
		w.t.Errorf("seed %d: %d rows, of which number %d is missing", *first, len(all), i)
	}
}

// TestReadByKeyRestarts checks that a read restarts from the first row if the cursor is malformed or the
// table's sort order has changed.
func TestReadByKeyRestarts(t *testing.T) {
	w := newFixture(t, 512)
	w.must("CREATE TABLE t(k PRIMARY KEY) WITHOUT ROWID; INSERT INTO t VALUES(1),(2),(3)")
	_, cursors := w.readByKey("", 2)
	at := cursors[1]
	for _, bad := range []Cursor{"x", at[:4], at[:5], at[:9], at + "x", at[:4] + "h", at[:4] + Cursor(strings.Repeat("h", 31))} {
		if ids, _ := w.readByKey(bad, 9); !slices.Equal(ids, []int64{1, 2, 3}) {
			t.Errorf("after %x: %v", bad, ids)
		}
	}
	w.must("DROP TABLE t; CREATE TABLE t(k PRIMARY KEY DESC) WITHOUT ROWID; INSERT INTO t VALUES(1),(2),(3)")
	if ids, _ := w.readByKey(at, 9); !slices.Equal(ids, []int64{3, 2, 1}) {
		t.Errorf("after the order changed: %v", ids)
	}
}
