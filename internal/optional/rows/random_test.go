package rows

import (
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

var (
	seeds = flag.Int("seeds", 8, "how many random worlds")
	first = flag.Uint64("seed", 1, "the first one's seed")
	steps = flag.Int("steps", 60, "steps in each; one has 1 to 5 transactions")
)

// sqlGenerator runs random SQL against a fixture.
type sqlGenerator struct {
	*rand.Rand
	w      *fixture
	tables []string
	kinds  map[string]int
	next   int
	size   int
}

func (r *sqlGenerator) pick(all ...string) string { return all[r.IntN(len(all))] }

func (r *sqlGenerator) value() string {
	switch r.IntN(16) {
	case 0:
		return "NULL"
	case 1, 2, 3:
		return fmt.Sprint(r.IntN(300) - 100)
	case 4:
		return fmt.Sprint(r.Int64() >> r.IntN(63))
	case 5:
		return fmt.Sprint(-r.Int64() >> r.IntN(63))
	case 6:
		return r.pick("9007199254740993", "-9223372036854775808", "9223372036854775807", "0", "1", "1e300", "-0.0", "0.1", "1e15", "12.0", "3.5e-9", "9e999")
	case 7:
		return fmt.Sprint(r.NormFloat64())
	case 8:
		return fmt.Sprintf("'text %d é 漢字 😀'", r.IntN(50))
	case 9:
		return r.pick("''", "x''", "'12'", "'1.5'", "'a'", "'A'", "'a '", "'it''s'", "char(0)||'z'", "' 7 '")
	case 10:
		return fmt.Sprintf("zeroblob(%d)", r.IntN(r.size))
	case 11:
		return fmt.Sprintf("randomblob(%d)", r.IntN(3*r.size))
	case 12:
		if r.IntN(6) == 0 {
			return fmt.Sprintf("randomblob(%d)", r.IntN(40*r.size))
		}
		return fmt.Sprintf("printf('%%.*c',%d,'x')", r.IntN(2*r.size))
	case 13:
		return fmt.Sprintf("printf('%%.*c',%d,'é')", r.IntN(r.size/4))
	}
	return fmt.Sprintf("'%c%d'", 'a'+r.IntN(26), r.IntN(1000))
}

// kinds lists the table shapes under test, each with its CREATE statement and a key column.
var kinds = []struct{ sql, key, free string }{
	{"CREATE TABLE %s(id INTEGER PRIMARY KEY, v, w)", "id", "v w"},
	{"CREATE TABLE %s(id INTEGER PRIMARY KEY AUTOINCREMENT, v TEXT, w REAL DEFAULT 1, n NUMERIC, u INT UNIQUE)", "id", "v w n"},
	{"CREATE TABLE %s(k TEXT PRIMARY KEY, v BLOB, w DOUBLE PRECISION)", "rowid", "v w"},
	{"CREATE TABLE %s(v, w VARCHAR(20) DEFAULT ('x') CHECK (length(w) >= 0 OR w IS NULL), /* a, b */ \"odd \"\" name, (\" INT)", "rowid", "v w"},
	{"CREATE TABLE %s(a INT, b TEXT, v, w, PRIMARY KEY(b, a)) WITHOUT ROWID", "a", "v w"},
	{"CREATE TABLE %s(v, a TEXT COLLATE NOCASE, w REAL, b, PRIMARY KEY(a DESC, b, a)) WITHOUT ROWID", "b", "v w"},
	{"CREATE TABLE %s(a PRIMARY KEY, v, w) WITHOUT ROWID, STRICT", "a", ""},
	{"CREATE TABLE %s(id INTEGER PRIMARY KEY, v ANY, w ANY, r REAL, i INT, t TEXT, b BLOB) STRICT", "id", "v w"},
	{"CREATE TABLE %s(id INTEGER PRIMARY KEY, v, g AS (length(v)) VIRTUAL, w, s GENERATED ALWAYS AS (coalesce(length(v),0)*2) STORED, z REAL AS (1) STORED)", "id", "v w"},
	{"CREATE TABLE %s(id INTEGER PRIMARY KEY DESC, v, w, UNIQUE(v, w) ON CONFLICT REPLACE)", "rowid", "v w"},
	{"CREATE TABLE %s([id] integer, v 'odd type', w NOT NULL DEFAULT -1.5, CONSTRAINT c PRIMARY KEY(id DESC))", "id", "v w"},
}

func (r *sqlGenerator) create() string {
	r.next++
	name := fmt.Sprintf("t%d", r.next)
	if r.IntN(8) == 0 {
		name = fmt.Sprintf("T \"%d", r.next)
	}
	kind := r.IntN(len(kinds))
	sql := fmt.Sprintf(kinds[kind].sql, quote(name))
	if strings.Contains(sql, "a PRIMARY KEY, v, w) WITHOUT ROWID, STRICT") {
		sql = fmt.Sprintf("CREATE TABLE %s(a TEXT PRIMARY KEY, v ANY, w ANY) WITHOUT ROWID, STRICT", quote(name))
	}
	if r.w.try(sql) == nil {
		r.tables = append(r.tables, name)
		r.kinds[name] = kind
	}
	return name
}

func (r *sqlGenerator) table() (name, key string, free []string) {
	if len(r.tables) == 0 {
		r.create()
	}
	if len(r.tables) == 0 {
		return "none", "a", []string{"v", "w"}
	}
	name = r.tables[r.IntN(len(r.tables))]
	return name, kinds[r.kinds[name]].key, []string{"v", "w"}
}

// insert inserts up to n random rows, with key values that suit the table's shape.
func (r *sqlGenerator) insert(name string, n int) {
	verb := r.pick("INSERT", "INSERT OR IGNORE", "INSERT OR REPLACE", "REPLACE")
	var sql string
	v := func() string { return r.value() }
	switch key := kinds[r.kinds[name]]; {
	case strings.Contains(key.sql, "a INT, b TEXT"):
		sql = fmt.Sprintf("%s INTO %s(a,b,v,w) SELECT abs(random())%%%d, char(97+abs(random())%%26), %s, %s FROM n WHERE i<%d", verb, quote(name), 1+r.IntN(2000), v(), v(), n)
	case strings.Contains(key.sql, "NOCASE"):
		sql = fmt.Sprintf("%s INTO %s(a,b,v,w) SELECT char(65+abs(random())%%58)||(abs(random())%%%d), abs(random())%%9, %s, %s FROM n WHERE i<%d", verb, quote(name), 1+r.IntN(400), v(), v(), n)
	case strings.Contains(key.sql, "a PRIMARY KEY"):
		sql = fmt.Sprintf("%s INTO %s(a,v,w) SELECT 'k'||(abs(random())%%%d)||%s, %s, %s FROM n WHERE i<%d", verb, quote(name), 1+r.IntN(2000), r.pick("''", "printf('%.*c',300,'k')"), v(), v(), n)
	case strings.Contains(key.sql, "k TEXT"):
		sql = fmt.Sprintf("%s INTO %s(k,v,w) SELECT 'k'||(abs(random())%%%d), %s, %s FROM n WHERE i<%d", verb, quote(name), 1+r.IntN(2000), v(), v(), n)
	case strings.Contains(key.sql, "u INT UNIQUE"):
		sql = fmt.Sprintf("%s INTO %s(v,w,n,u) SELECT %s, %s, %s, abs(random())%%%d FROM n WHERE i<%d", verb, quote(name), v(), v(), v(), 1+r.IntN(500), n)
	case key.key == "id" && r.IntN(2) == 0:
		sql = fmt.Sprintf("%s INTO %s(id,v,w) SELECT random()>>%d, %s, %s FROM n WHERE i<%d", verb, quote(name), r.IntN(60), v(), v(), n)
	default:
		sql = fmt.Sprintf("%s INTO %s(v,w) SELECT %s, %s FROM n WHERE i<%d", verb, quote(name), v(), v(), n)
	}
	_ = r.w.try(sql)
}

func (r *sqlGenerator) where(name, key string) string {
	switch r.IntN(6) {
	case 0:
		return fmt.Sprintf(" WHERE abs(random())%%%d=0", 1+r.IntN(20))
	case 1:
		return fmt.Sprintf(" WHERE %s > (SELECT %s FROM %s ORDER BY random() LIMIT 1)", key, key, quote(name))
	case 2:
		return ""
	}
	return fmt.Sprintf(" WHERE %s IN (SELECT %s FROM %s ORDER BY random() LIMIT %d)", key, key, quote(name), 1+r.IntN(5))
}

// statement runs one random operation.
func (r *sqlGenerator) statement(inTxn bool) {
	name, key, free := r.table()
	t := quote(name)
	if len(r.w.image)*r.w.size > 2<<20 && r.IntN(3) == 0 { // shrink the database to keep steps fast
		_ = r.w.try(fmt.Sprintf("DELETE FROM %s WHERE random()%%4", t))
		return
	}
	switch n := r.IntN(100); {
	case n < 30:
		r.insert(name, 1+r.IntN(3))
	case n < 36:
		size := r.size
		r.size = min(size, 700) // use small values in bulk inserts
		r.insert(name, 1+r.IntN(150))
		r.size = size
	case n < 52:
		_ = r.w.try(fmt.Sprintf("UPDATE %s %s SET %s=%s%s", r.pick("OR IGNORE", "OR REPLACE", ""), t, free[r.IntN(2)], r.value(), r.where(name, key)))
	// Update a value without changing its length, so that often only an overflow page is written.
	case n < 56:
		_ = r.w.try(fmt.Sprintf("UPDATE %s SET w=CASE typeof(w) WHEN 'blob' THEN CAST(substr(w,1,length(w)-1)||x'%02x' AS BLOB) WHEN 'integer' THEN w+1 ELSE w END%s", t, r.IntN(256), r.where(name, key)))
	case n < 60:
		if key != "rowid" || r.IntN(2) == 0 {
			_ = r.w.try(fmt.Sprintf("UPDATE OR REPLACE %s SET %s=%s+%d%s", t, key, key, r.IntN(40)-20, r.where(name, key)))
		}
	case n < 62:
		_ = r.w.try(fmt.Sprintf("UPDATE OR IGNORE %s SET a=upper(a)", t))
	case n < 74:
		_ = r.w.try("DELETE FROM " + t + r.where(name, key))
	case n < 75:
		_ = r.w.try("DELETE FROM " + t)
	case n < 78:
		if len(r.tables) < 8 {
			r.create()
		}
	case n < 80:
		_ = r.w.try(fmt.Sprintf("CREATE INDEX \"i%d\" ON %s(%s)", r.Int(), t, r.pick("v", "w", "v, w", "length(v)")))
	case n < 81:
		_ = r.w.try(fmt.Sprintf("ALTER TABLE %s ADD COLUMN c%d %s DEFAULT %s", t, r.IntN(1000), r.pick("", "TEXT", "INT", "REAL", "NUMERIC"), r.pick("NULL", "5", "-1.5", "'a'", "'12'", "x'00'", "1e3", "true", "'1e2'", "12345678901234567890")))
	case n < 82:
		_ = r.w.try(fmt.Sprintf("ALTER TABLE %s DROP COLUMN %s", t, r.pick("n", "z", "g", "r", "i", "\"odd \"\" name, (\"")))
	case n < 83:
		_ = r.w.try(fmt.Sprintf("ALTER TABLE %s RENAME COLUMN %s TO %s%d", t, r.pick("n", "z", "r", "i", "t"), r.pick("n", "Z"), r.IntN(9)))
	case n < 84:
		r.next++
		to := fmt.Sprintf("r%d", r.next)
		if r.w.try(fmt.Sprintf("ALTER TABLE %s RENAME TO %s", t, to)) == nil {
			r.rename(name, to)
		}
	case n < 85:
		if r.w.try("DROP TABLE "+t) == nil {
			r.drop(name)
			if r.IntN(2) == 0 && r.w.try(fmt.Sprintf("CREATE TABLE %s(id INTEGER PRIMARY KEY, v, w)", t)) == nil {
				r.tables, r.kinds[name] = append(r.tables, name), 0
			}
		}
	case n < 86: // rebuild the table as SQLite's ALTER TABLE documentation describes
		kind := kinds[r.kinds[name]]
		if kind.key == "id" && r.w.try("CREATE TABLE \"new\"(id INTEGER PRIMARY KEY, w, extra DEFAULT 3, v)") == nil {
			if r.w.try(fmt.Sprintf("INSERT INTO \"new\"(id,v,w) SELECT id,v,w FROM %s", t)) == nil && r.w.try("DROP TABLE "+t) == nil && r.w.try("ALTER TABLE \"new\" RENAME TO "+t) == nil {
				r.kinds[name] = 0
			} else {
				_ = r.w.try("DROP TABLE \"new\"")
			}
		}
	case n < 89:
		_ = r.w.try(fmt.Sprintf("INSERT INTO parent SELECT abs(random())%%40, %s FROM n WHERE i<%d ON CONFLICT DO UPDATE SET v=excluded.v", r.value(), 1+r.IntN(9)))
		_ = r.w.try(fmt.Sprintf("INSERT OR REPLACE INTO child SELECT abs(random())%%200, (SELECT id FROM parent ORDER BY random() LIMIT 1), %s FROM n WHERE i<%d", r.value(), r.IntN(30)))
	case n < 92:
		_ = r.w.try(r.pick("DELETE FROM parent WHERE id%3=1", "UPDATE parent SET id=id+50 WHERE id<5", "DELETE FROM parent", "REPLACE INTO parent VALUES(7,'again')"))
	case n < 94 && !inTxn:
		_ = r.w.try("VACUUM")
	case n < 96 && !inTxn:
		_ = r.w.try(r.pick("PRAGMA incremental_vacuum(3)", "PRAGMA incremental_vacuum", "REINDEX", "ANALYZE"))
	case n < 97:
		_ = r.w.try(fmt.Sprintf("CREATE TABLE IF NOT EXISTS \"as%d\" AS SELECT * FROM %s LIMIT 50", r.IntN(2), t))
		_ = r.w.try(fmt.Sprintf("DROP TABLE IF EXISTS \"as%d\"", r.IntN(2)))
	default:
		r.insert(name, 1)
	}
}

func (r *sqlGenerator) drop(name string) {
	for i, t := range r.tables {
		if t == name {
			r.tables = append(r.tables[:i:i], r.tables[i+1:]...)
			return
		}
	}
}

func (r *sqlGenerator) rename(name, to string) {
	r.drop(name)
	r.tables = append(r.tables, to)
	r.kinds[to] = r.kinds[name]
}

func (r *sqlGenerator) transaction() {
	if r.IntN(3) > 0 {
		r.statement(false)
		return
	}
	if r.w.try("BEGIN") != nil {
		return
	}
	for range 1 + r.IntN(6) {
		if r.IntN(8) == 0 && len(r.tables) > 0 {
			_ = r.w.try("SAVEPOINT s")
			r.insert(r.tables[r.IntN(len(r.tables))], 20)
			_ = r.w.try("ROLLBACK TO s; RELEASE s")
		}
		r.statement(true)
	}
	if r.IntN(8) == 0 {
		tables, kinds := r.tables, r.kinds
		_ = r.w.try("ROLLBACK")
		// The ROLLBACK above may have undone a CREATE or a rename, leaving stale table names in r.tables. That
		// is harmless: SQLite rejects statements that use them.
		r.tables, r.kinds = tables, kinds
		return
	}
	_ = r.w.try("COMMIT")
}

// TestRandom runs random transactions, and checks that tables rebuilt from the emitted events stay
// identical to the real tables.
func TestRandom(t *testing.T) {
	var txns, events, named, touched, scans atomic.Int64
	began := time.Now()
	next := make(chan uint64)
	var all sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		all.Go(func() {
			for seed := range next {
				w := runRandomHistory(t, seed)
				txns.Add(int64(w.stats.txns))
				events.Add(int64(w.stats.events))
				named.Add(int64(w.stats.named))
				touched.Add(int64(w.stats.touched))
				scans.Add(int64(w.stats.scans))
			}
		})
	}
	for i := range historyCount(*seeds) {
		if t.Failed() {
			break
		}
		next <- *first + i
	}
	close(next)
	all.Wait()
	t.Logf("%d steps compared, %d events, in %v", txns.Load(), events.Load(), time.Since(began))
	t.Logf("names: %d tables had changes, %d were named; all pages were read %d times", touched.Load(), named.Load(), scans.Load())
}

// historyCount returns n, or at most 2 in the default tier unless a flag asks for a number of histories.
func historyCount(n int) uint64 {
	asked := false
	flag.Visit(func(f *flag.Flag) { asked = asked || f.Name == "seeds" || f.Name == "shadows" })
	if testenv.Quick() && !asked {
		n = min(n, 2)
	}
	return uint64(n)
}

func runRandomHistory(t *testing.T, seed uint64) *fixture {
	r := rand.New(rand.NewPCG(seed, 7))
	size := 512 << r.IntN(8)
	vacuum := r.IntN(3)
	encoding := []string{"UTF-8", "UTF-8", "UTF-16le", "UTF-16be"}[r.IntN(4)]
	w := newFixture(t, size, fmt.Sprintf("PRAGMA auto_vacuum=%d", vacuum), fmt.Sprintf("PRAGMA encoding='%s'", encoding), "PRAGMA foreign_keys=ON", "PRAGMA recursive_triggers=ON")
	what := fmt.Sprintf("seed %d: pages of %d, auto_vacuum %d, %s", seed, size, vacuum, encoding)
	if r.IntN(4) == 0 {
		w.reserve(1 + r.IntN(30))
		what += ", reserved bytes"
	}
	if w.wal = r.IntN(2) == 0; w.wal {
		w.must("PRAGMA journal_mode=WAL")
		w.must("PRAGMA wal_autocheckpoint=0")
		w.must("PRAGMA cache_size=8") // force cache spills in the middle of transactions
		what += ", WAL"
	}
	for _, sql := range []string{
		"CREATE TEMP TABLE n AS WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i+1 FROM n WHERE i<199) SELECT i FROM n",
		"CREATE TABLE parent(id INTEGER PRIMARY KEY, v)",
		"CREATE TABLE child(id INT PRIMARY KEY, p REFERENCES parent ON DELETE CASCADE ON UPDATE CASCADE, v)",
		"CREATE TABLE log(what, id)",
		"CREATE TRIGGER a AFTER DELETE ON child BEGIN INSERT INTO log VALUES('deleted', old.id); DELETE FROM log WHERE rowid < new_id(); END",
		"CREATE TRIGGER b AFTER INSERT ON parent BEGIN INSERT INTO log VALUES('made', new.id); UPDATE child SET v=new.v WHERE p=new.id; END",
		"CREATE INDEX ip ON child(p)",
	} {
		w.must(strings.Replace(sql, "new_id()", "(SELECT max(rowid)-20 FROM log)", 1))
	}
	if r.IntN(3) == 0 { // Sometimes add virtual tables. The tables that store their content are tracked like any other.
		w.must("CREATE VIRTUAL TABLE words USING fts4(title, body)")
		w.must("CREATE VIRTUAL TABLE boxes USING rtree(id, x0, x1)")
		w.must("CREATE TRIGGER c AFTER INSERT ON parent BEGIN INSERT INTO words VALUES('row '||new.id, new.v); INSERT OR REPLACE INTO boxes VALUES(new.id, 1, random()&255|1); DELETE FROM words WHERE docid%7=new.id%7 AND docid<20; END")
		what += ", virtual tables"
	}
	g := &sqlGenerator{Rand: r, w: w, kinds: map[string]int{}, size: min(size, 16384)}
	g.create()
	for step := range *steps {
		if w.wal && w.frame*int64(w.size) > 200<<20 {
			break
		}
		// Run one or more transactions before computing the row changes, because a primary may replicate
		// several commits as one transaction.
		for range []int{1, 1, 1, 1, 2, 5}[r.IntN(6)] {
			g.transaction()
		}
		var extra []uint32
		if n := len(w.image); n > 0 {
			for range r.IntN(4) {
				extra = append(extra, uint32(1+r.IntN(n)))
			}
		}
		w.fresh = step%4 == 3
		_, err := w.step(extra...)
		if err == nil && step%10 == 9 && w.try("VACUUM") == nil {
			all := make([]uint32, 0, len(w.image)) // report every page as written, as VACUUM does
			for no := range w.image {
				all = append(all, uint32(no+1))
			}
			var events []Event
			events, err = w.step(all...)
			if i := slices.IndexFunc(events, func(e Event) bool { return e.Op != Renumbered }); err == nil && i >= 0 {
				err = fmt.Errorf("VACUUM gives %v of %s", events[i].Op, events[i].Table.Name)
			}
		}
		if err != nil {
			t.Errorf("%s, step %d: %v\n%s", what, step, err, strings.Join(w.log[max(0, len(w.log)-14):], "\n"))
			return w
		}
		if err := w.checkOwners(); err != nil {
			t.Errorf("%s, step %d: %v\n%s", what, step, err, strings.Join(w.log[max(0, len(w.log)-14):], "\n"))
			return w
		}
	}
	return w
}

// checkOwners checks w.tracker.owners, a cache that maps each table page to its parent page. It compares the
// cache with the parents found in two other ways: by descending the b-trees and by scanning all pages.
func (w *fixture) checkOwners() error {
	s, err := openState(w.image, w.size)
	if err != nil || s.count == 0 {
		return err
	}
	roots := []uint32{1}
	for root := range w.tracker.schema.roots {
		roots = append(roots, root)
	}
	want, err := walk(s, roots, true)
	if err != nil {
		return err
	}
	scanned, err := scan(s, false)
	if err != nil {
		return err
	}
	for no, owner := range want {
		if owner != 0 && w.tracker.owners[no] != owner {
			return fmt.Errorf("the owner of page %d is %d, the map has %d", no, owner, w.tracker.owners[no])
		}
		if owner != 0 && scanned[no] != owner {
			return fmt.Errorf("the owner of page %d is %d, a scan says %d", no, owner, scanned[no])
		}
		if owner != 0 && s.vacuum { // with auto-vacuum, also check against SQLite's pointer map
			at := uint32(2)
			for next := at; next <= uint32(no); next++ {
				if s.pointerMap(next) {
					at = next
				}
			}
			entry := w.image[at-1][5*(uint32(no)-at-1):]
			if reported := binary.BigEndian.Uint32(entry[1:]); reported != owner {
				return fmt.Errorf("the owner of page %d is %d, SQLite says %d", no, owner, reported)
			}
		}
	}
	return nil
}
