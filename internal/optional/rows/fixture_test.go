package rows

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"testing"

	"github.com/mattn/go-sqlite3"
)

// image is a database in memory. Pages that did not change are shared between images.
type image [][]byte

func (m image) PageCount() uint32              { return uint32(len(m)) }
func (m image) Page(no uint32) ([]byte, error) { return m[no-1], nil }

// readImage reads a database file into memory. It also returns the numbers of the pages that differ from the
// previous image, which is passed as the last argument.
func readImage(t testing.TB, path string, size int, last image) (image, []uint32) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if len(b)%size != 0 {
		t.Fatalf("%d bytes in pages of %d", len(b), size)
	}
	now := make(image, len(b)/size)
	var changed []uint32
	for i := range now {
		page := b[i*size : (i+1)*size : (i+1)*size]
		if i < len(last) && bytes.Equal(last[i], page) {
			now[i] = last[i]
			continue
		}
		now[i] = page
		changed = append(changed, uint32(i+1))
	}
	return now, changed
}

// readWAL applies the WAL frames committed since the previous call to an in-memory copy of the database. It
// returns that copy and the numbers of the written pages. As on a real primary, these include pages that a
// transaction wrote and later freed.
func (w *fixture) readWAL() (image, []uint32) {
	w.t.Helper()
	shm, err := os.ReadFile(w.path + "-shm")
	if err != nil || len(shm) < 24 {
		return w.image, nil // nothing was committed yet
	}
	most := int64(binary.NativeEndian.Uint32(shm[16:]))
	count := binary.NativeEndian.Uint32(shm[20:])
	if most == w.frame {
		return w.image, nil
	}
	wal, err := os.Open(w.path + "-wal")
	if err != nil {
		w.t.Fatal(err)
	}
	defer wal.Close()
	now := slices.Clone(w.image)
	for len(now) < int(count) {
		now = append(now, make([]byte, w.size))
	}
	now = now[:count:count]
	var changed []uint32
	frames := make([]byte, (most-w.frame)*int64(24+w.size))
	if _, err := wal.ReadAt(frames, 32+w.frame*int64(24+w.size)); err != nil {
		w.t.Fatal(err)
	}
	for ; len(frames) > 0; frames = frames[24+w.size:] {
		no := binary.BigEndian.Uint32(frames)
		if no <= count {
			now[no-1] = bytes.Clone(frames[24 : 24+w.size])
		}
		changed = append(changed, no)
	}
	w.frame = most
	return now, changed
}

// mirror holds the tables that a consumer reconstructs from events.
type mirror struct {
	tables map[string]*mirrored
	keyed  bool // identify rows by declared primary key
}

type mirrored struct {
	table *Table
	rows  map[string][]Value
}

func rowidKey(id int64) string { return string(binary.BigEndian.AppendUint64(nil, uint64(id)^1<<63)) }

func (m *mirror) key(t *Table, rowid int64, row []Value) string {
	if m.keyed {
		return t.Key(rowid, row)
	}
	if t.WithoutRowid {
		return t.rowKey(row)
	}
	return rowidKey(rowid)
}

func clone(row []Value) []Value {
	row = slices.Clone(row)
	for i := range row {
		row[i].Bytes = bytes.Clone(row[i].Bytes)
	}
	return row
}

func (m *mirror) apply(e Event) error {
	name := Fold(e.Table.Name)
	t := m.tables[name]
	switch e.Op {
	case TableCreated:
		if t != nil {
			return fmt.Errorf("%s is created and there", name)
		}
		m.tables[name] = &mirrored{e.Table, map[string][]Value{}}
		return nil
	case TableDropped:
		if t == nil {
			return fmt.Errorf("%s is dropped and not there", name)
		}
		delete(m.tables, name)
		return nil
	case TableAltered:
		was := Fold(e.Was.Name)
		t = m.tables[was]
		if t == nil {
			return fmt.Errorf("%s is altered and not there", was)
		}
		delete(m.tables, was)
		if m.tables[name] != nil {
			return fmt.Errorf("%s is renamed to %s, which is there", was, name)
		}
		m.tables[name] = t
		t.table = e.Table
		for k, row := range t.rows {
			t.rows[k] = remapRow(row, e.Table, e.From)
		}
		return nil
	}
	if t == nil {
		return fmt.Errorf("%s of a row of %s, which is not there", e.Op, name)
	}
	if e.Op == Renumbered {
		if m.keyed && len(t.table.Primary) > 0 {
			return fmt.Errorf("%s has a key, and is renumbered", name)
		}
		keys := make([]string, 0, len(t.rows))
		for k := range t.rows {
			keys = append(keys, k)
		}
		sort.Strings(keys)
		rows := map[string][]Value{}
		for i, k := range keys {
			rows[m.key(t.table, int64(i+1), t.rows[k])] = t.rows[k]
		}
		t.rows = rows
		return nil
	}
	row := e.After
	if row == nil {
		row = e.Before
	}
	key := m.key(e.Table, e.Rowid, row)
	old, there := t.rows[key]
	if there != (e.Op != Create) {
		return fmt.Errorf("%s of row %x of %s, there: %v", e.Op, key, name, there)
	}
	if there && !equalRows(old, e.Before) {
		return fmt.Errorf("%s of row %x of %s: before is %v, it was %v", e.Op, key, name, e.Before, old)
	}
	if e.Op == Delete {
		delete(t.rows, key)
		return nil
	}
	if e.Op == Update && equalRows(e.Before, e.After) {
		return fmt.Errorf("update of row %x of %s changes nothing", key, name)
	}
	t.rows[key] = clone(e.After)
	return nil
}

func quote(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

func valueOf(v any) Value {
	switch v := v.(type) {
	case int64:
		return Value{Kind: Integer, Int: v}
	case float64:
		return Value{Kind: Real, Real: v}
	case string:
		return Value{Kind: Text, Bytes: []byte(v)}
	case []byte:
		return Value{Kind: Blob, Bytes: v}
	case nil:
		return Value{}
	}
	panic(fmt.Sprintf("%T", v))
}

// differs compares the tables rebuilt from events with the real tables, and returns the first difference as an
// error.
func (m *mirror) differs(conn *sql.Conn) error {
	ctx := context.Background()
	rows, err := conn.QueryContext(ctx, "SELECT name FROM sqlite_schema WHERE type='table' AND rootpage>0 AND name NOT LIKE 'sqlite\\_%' ESCAPE '\\'")
	if err != nil {
		return err
	}
	var names []string
	for rows.Next() {
		var name string
		if err := rows.Scan(&name); err != nil {
			return err
		}
		names = append(names, name)
	}
	if err := rows.Err(); err != nil {
		return err
	}
	if len(names) != len(m.tables) {
		return fmt.Errorf("the database has tables %q, the copy %d", names, len(m.tables))
	}
	for _, name := range names {
		if err := m.tableDiffers(conn, name); err != nil {
			return fmt.Errorf("table %s: %w", name, err)
		}
	}
	return nil
}

func (m *mirror) tableDiffers(conn *sql.Conn, name string) error {
	ctx := context.Background()
	t := m.tables[Fold(name)]
	if t == nil {
		return fmt.Errorf("the copy has none")
	}
	if t.table.Name != name {
		return fmt.Errorf("its name is %s", t.table.Name)
	}
	info, err := conn.QueryContext(ctx, "SELECT name FROM pragma_table_xinfo("+"'"+strings.ReplaceAll(name, "'", "''")+"'"+") WHERE hidden<>2")
	if err != nil {
		return err
	}
	var columns, list []string
	for info.Next() {
		var c string
		if err := info.Scan(&c); err != nil {
			return err
		}
		columns, list = append(columns, c), append(list, "+"+quote(c))
	}
	if err := info.Err(); err != nil {
		return err
	}
	if !slices.EqualFunc(columns, t.table.Columns, func(c string, d Column) bool { return c == d.Name }) {
		return fmt.Errorf("columns are %q, parsed %v", columns, t.table.Columns)
	}
	if !t.table.WithoutRowid {
		list = append([]string{"rowid"}, list...)
	}
	rows, err := conn.QueryContext(ctx, "SELECT "+strings.Join(list, ",")+" FROM "+quote(name)+" NOT INDEXED")
	if err != nil {
		return err
	}
	defer rows.Close()
	raw := make([]any, len(list))
	into := make([]any, len(list))
	for i := range raw {
		into[i] = &raw[i]
	}
	n := 0
	for ; rows.Next(); n++ {
		if err := rows.Scan(into...); err != nil {
			return err
		}
		row := make([]Value, 0, len(raw))
		for _, v := range raw {
			row = append(row, valueOf(v))
		}
		rowid := int64(0)
		if !t.table.WithoutRowid {
			rowid, row = row[0].Int, row[1:]
		}
		key := m.key(t.table, rowid, row)
		have, ok := t.rows[key]
		if !ok || !equalRows(have, row) {
			return fmt.Errorf("row %x is %v, in the copy %v (there: %v)", key, row, have, ok)
		}
	}
	if err := rows.Err(); err != nil {
		return err
	}
	if n != len(t.rows) {
		return fmt.Errorf("%d rows, the copy has %d", n, len(t.rows))
	}
	return nil
}

// fixture holds a real SQLite database, a Tracker that follows its row changes, and copies of the tables
// rebuilt from the Tracker's events.
type fixture struct {
	t       testing.TB
	path    string
	size    int
	conn    *sql.Conn
	image   image
	tracker *Tracker
	mirror  *mirror
	keyed   *mirror
	names   *Names
	wal     bool // read changes from the WAL instead of the database file
	frame   int64
	fresh   bool // also check that a newly created Tracker emits the same events as the long-lived one
	log     []string
	stats   struct{ txns, events, named, touched, scans int }
}

func newFixture(t testing.TB, size int, pragmas ...string) *fixture {
	t.Helper()
	dir := "/dev/shm"
	if _, err := os.Stat(dir); err != nil {
		dir = t.TempDir()
	}
	dir, err := os.MkdirTemp(dir, "rows")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	w := &fixture{t: t, path: filepath.Join(dir, "db"), size: size, mirror: &mirror{tables: map[string]*mirrored{}}, keyed: &mirror{tables: map[string]*mirrored{}, keyed: true}}
	db, err := sql.Open("sqlite3", w.path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	if w.conn, err = db.Conn(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.must(fmt.Sprintf("PRAGMA page_size=%d", size))
	w.must("PRAGMA synchronous=OFF")
	w.must("PRAGMA journal_mode=MEMORY")
	for _, p := range pragmas {
		w.must(p)
	}
	if w.tracker, err = New(image{}, size); err != nil {
		t.Fatal(err)
	}
	if w.names, err = NewNames(image{}, size); err != nil {
		t.Fatal(err)
	}
	return w
}

func (w *fixture) try(sql string) error {
	_, err := w.conn.ExecContext(context.Background(), sql)
	note := ""
	if err != nil {
		note = " -- " + err.Error()
	}
	if len(sql) > 600 {
		sql = sql[:600] + "…"
	}
	w.log = append(w.log, sql+";"+note)
	if len(w.log) > 400 {
		w.log = slices.Clone(w.log[200:])
	}
	return err
}

func (w *fixture) must(sql string) {
	w.t.Helper()
	if err := w.try(sql); err != nil {
		w.t.Fatalf("%s: %v", sql, err)
	}
}

func (w *fixture) reserve(bytes int) {
	w.t.Helper()
	err := w.conn.Raw(func(c any) error {
		return c.(*sqlite3.SQLiteConn).SetFileControlInt("main", 38, bytes)
	})
	if err != nil {
		w.t.Fatal(err)
	}
}

// step feeds all new commits to the Tracker. It checks that replaying the resulting events reproduces the
// database's tables. extra lists additional pages to report as written.
func (w *fixture) step(extra ...uint32) (events []Event, err error) {
	var now image
	var changed []uint32
	if w.wal {
		now, changed = w.readWAL()
	} else {
		now, changed = readImage(w.t, w.path, w.size, w.image)
	}
	if len(now) == 0 {
		return nil, nil
	}
	changed = append(changed, extra...)
	keyed := &Keyed{Emit: w.keyed.apply}
	touched := map[string]bool{}
	reported := fnv.New64()
	err = w.tracker.Next(w.image, now, changed, func(e Event) error {
		if len(events) < 20 {
			events = append(events, e)
		}
		touched[e.Table.Name] = true
		fmt.Fprint(reported, e.Op, e.Table.Name, e.Rowid, e.Before, e.After)
		return errors.Join(w.mirror.apply(e), keyed.Add(e))
	})
	if err == nil {
		err = errors.Join(keyed.Flush(), w.mirror.differs(w.conn), w.keyed.differs(w.conn))
	}
	if err == nil {
		err = w.checkNames(now, changed, touched)
	}
	if err == nil && w.fresh {
		other, err := New(w.image, w.size)
		if err != nil {
			return nil, err
		}
		says := fnv.New64()
		err = other.Next(w.image, now, changed, func(e Event) error {
			fmt.Fprint(says, e.Op, e.Table.Name, e.Rowid, e.Before, e.After)
			return nil
		})
		if err != nil || says.Sum64() != reported.Sum64() {
			return events, fmt.Errorf("a tracker that begins now says something else: %v", err)
		}
	}
	w.image = now
	if len(changed) > 0 {
		w.stats.txns++
	}
	w.stats.events += w.tracker.Stats.Events
	return events, err
}

// checkNames checks that [Names], which detects changed tables without decoding rows, misses no table. The map
// argument holds the names of the tables that really changed.
func (w *fixture) checkNames(now image, changed []uint32, touched map[string]bool) error {
	names := w.names
	if w.fresh {
		var err error
		if names, err = NewNames(w.image, w.size); err != nil {
			return err
		}
		w.names = names
	}
	reported, err := names.Next(now, changed)
	if errors.Is(err, ErrUnread) {
		w.stats.scans++
		if err := names.Read(now); err != nil {
			return err
		}
		reported, err = names.Next(now, changed)
	}
	if err != nil {
		return err
	}
	for name := range touched {
		if !slices.Contains(reported, name) {
			return fmt.Errorf("table %s has changed, only %q are said to be touched", name, reported)
		}
	}
	w.stats.named += len(reported)
	w.stats.touched += len(touched)
	return nil
}
