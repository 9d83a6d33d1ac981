package changelog

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/optional/cdc/cdctest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// series returns a WITH clause that defines the table c(i), which holds the integers from 1 to n.
func series(n int) string {
	return fmt.Sprintf("WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c WHERE i<%d) ", n)
}

// awaitLogged waits until the change log of f has every commit.
func (w *fixture) awaitLogged(f *Feed) {
	w.T.Helper()
	dbtest.Within(w.T, f.ready, "the change log")
	for grown := f.store.grown(); f.store.position() != w.At(); grown = f.store.grown() {
		dbtest.Within(w.T, grown, "the change log to grow")
	}
}

// read applies events from f to the consumer's database until the stop callback returns true.
func (c *consumer) read(f *Feed, filter Filter, stop func(Event) bool) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), dbtest.Soon)
	defer cancel()
	err := f.FollowFilter(ctx, c.last, filter, func(e Event) error {
		c.last = e.ID
		if c.Apply(e.ID, e.Type, e.Data); stop(e) {
			return errReached
		}
		return nil
	})
	if err != errReached {
		c.T.Fatalf("follow from %s: %v", c.last, err)
	}
}

// nth returns a stop condition for the nth event of a type.
func nth(n int, kind string) func(Event) bool {
	return func(e Event) bool {
		if e.Type == kind {
			n--
		}
		return n == 0
	}
}

// expect checks that the consumer has the same rows as the database and has received the given number of
// Begin events.
func (c *consumer) expect(w *fixture, begins int) {
	c.T.Helper()
	if got, want := cdctest.Dump(c.T, c.Conn), cdctest.Dump(c.T, w.Conn); got != want {
		c.T.Errorf("the consumer has %d lines, want %d:\n%.300s\nwant\n%.300s", strings.Count(got, "\n"),
			strings.Count(want, "\n"), got, want)
	}
	if len(c.Begins) != begins {
		c.T.Errorf("%d resets, want %d: %s", len(c.Begins), begins, c.Begins)
	}
}

// TestSnapshotWhileRowsMove checks that a client gets every existing row of a table, even if rowids change
// while the table is being sent. Rows are sent in rowid order, and a table rebuild can move an unsent row to a
// rowid that was already passed. No change event reports such a move.
func TestSnapshotWhileRowsMove(t *testing.T) {
	testenv.Extended(t, "is slow")
	rebuild := "BEGIN; CREATE TABLE n(k TEXT PRIMARY KEY, v%s); INSERT INTO n SELECT * FROM s; DROP TABLE s; ALTER TABLE n RENAME TO s; COMMIT"
	for name, script := range map[string]string{
		"rebuild":   fmt.Sprintf(rebuild, " NOT NULL"),
		"refill":    "BEGIN; CREATE TEMP TABLE n AS SELECT * FROM s; DELETE FROM s; INSERT INTO s SELECT * FROM n; COMMIT",
		"new rowid": "UPDATE s SET rowid=-9223372036854775808 WHERE v=1400",
	} {
		for _, reconnect := range []bool{true, false} {
			t.Run(fmt.Sprint(name, ", reconnect ", reconnect), func(t *testing.T) {
				w := newFixture(t)
				w.Commit("CREATE TABLE s(k TEXT PRIMARY KEY, v);"+series(1500)+"INSERT INTO s SELECT 'k'||i, i FROM c;"+
					"DELETE FROM s WHERE v<=300", false)
				f, _ := w.startFeed(t.TempDir())
				c, due := newConsumer(t), nth(50, Change)
				c.last = Start
				moved := false
				c.read(f, Filter{}, func(e Event) bool {
					if !moved && due(e) {
						w.Commit(script, false)
						w.awaitLogged(f)
						moved = true
					}
					return moved && reconnect || e.Type == Complete
				})
				if reconnect {
					c.read(f, Filter{}, nth(1, Complete))
				}
				c.expect(w, 1)
			})
		}
	}
}

// TestSnapshotAcrossOldEntries checks how a table scan handles transactions that may have given rows lower
// rowids. Older lsnode versions did not record such moves, so the scan must restart after their transactions. A
// recorded move must affect the scan only if it crosses the scan's position.
func TestSnapshotAcrossOldEntries(t *testing.T) {
	p := &scanPos{table: "s", begun: true, rowid: 50}
	if got := p.after(head{}); got.begun || got.table != "s" {
		t.Errorf("after an old entry: %+v", got)
	}
	for _, moves := range [][]move{nil, {{"other", 60, 1}}, {{"s", 50, 1}}, {{"s", 60, 51}}} {
		if got := p.after(head{TracksMoves: true, Moves: moves}); got != p {
			t.Errorf("after %v: %+v", moves, got)
		}
	}
}

// A client that is interrupted while copying a WITHOUT ROWID table must be able to resume without receiving any
// row twice.
func TestSnapshotWithoutRowid(t *testing.T) {
	testenv.Extended(t, "is slow")
	w := newFixture(t)
	w.Commit("CREATE TABLE tag(k TEXT PRIMARY KEY) WITHOUT ROWID;"+series(1200)+"INSERT INTO tag SELECT 'k'||i FROM c", false)
	f, _ := w.startFeed(t.TempDir())
	c := newConsumer(t)
	c.last = Start
	c.read(f, Filter{}, nth(7, Change))
	c.read(f, Filter{}, nth(1, Complete))
	c.expect(w, 1)
	ids := map[string]bool{}
	for _, line := range c.Stream {
		ids[strings.Fields(line)[0]] = true
	}
	if len(c.Stream) != 1203 || len(ids) != 1203 {
		t.Errorf("%d events with %d IDs, want 1203", len(c.Stream), len(ids))
	}
	// Event IDs from older lsnode versions must still work. The first ID marks the start of table "tag", so
	// resuming must send all 1200 rows. The second marks the table as already read, so resuming must send none.
	// Each count includes one Complete event.
	for suffix, want := range map[string]int{"-0-746167-": 1201, "-0-746167-8000000000000000": 1} {
		c.last, c.Stream = w.At().Bookmark()+suffix, nil
		if c.read(f, Filter{}, nth(1, Complete)); len(c.Stream) != want {
			t.Errorf("%d events after %s, want %d", len(c.Stream), suffix, want)
		}
	}
}

// TestRenameAcrossFilter checks renames into and out of a client's table filter. For example, the client
// subscribes to "a" but not "a_new", and "a_new" is renamed to "a". The client must then get the table's
// existing rows, even if it reconnects after every event.
func TestRenameAcrossFilter(t *testing.T) {
	for name, filter := range map[string]Filter{
		"tables":  {Tables: []string{"A", "b", "c"}},
		"exclude": {Exclude: []string{"a_new", "b_new", "a_old"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFixture(t)
			w.Commit("CREATE TABLE a(v); INSERT INTO a VALUES('old'); CREATE TABLE c(v); INSERT INTO c VALUES(0)", false)
			f, _ := w.startFeed(t.TempDir())
			c := newConsumer(t)
			c.last = Start
			c.read(f, filter, nth(1, Complete))
			for _, script := range []string{
				"CREATE TABLE a_new(v); INSERT INTO a_new VALUES(1),(2); CREATE TABLE b_new(k PRIMARY KEY) WITHOUT ROWID; INSERT INTO b_new VALUES(3),(4)",
				"ALTER TABLE a RENAME TO a_old",
				"ALTER TABLE a_new RENAME TO a; ALTER TABLE b_new RENAME TO b; INSERT INTO a VALUES(5); INSERT INTO c VALUES(6)",
				"DROP TABLE a_old",
			} {
				w.Commit(script, false)
			}
			w.awaitLogged(f)
			for done := false; !done; {
				c.read(f, filter, func(e Event) bool { done = e.Type == Complete; return e.Type != "" })
			}
			c.expect(w, 1)
			if all := strings.Join(c.Stream, "\n"); strings.Contains(all, "a_old") || strings.Count(all, `"after":{"v":0}`) != 1 {
				t.Errorf("the stream has an unwanted table, or repeats an unaffected one:\n%s", all)
			}
		})
	}
}

// A consumer must end up with the correct rows if tables change while they are being sent again (a backfill).
// Here tables a and b are updated, dropped, renamed, altered or vacuumed during their backfill.
func TestBackfill(t *testing.T) {
	testenv.Extended(t, "is slow")
	for _, script := range []string{
		"DELETE FROM a WHERE v IN (2,9); UPDATE b SET v=0; INSERT INTO c VALUES(2)",
		"DROP TABLE a; DROP TABLE b",
		"ALTER TABLE a RENAME TO x; ALTER TABLE b RENAME TO y; ALTER TABLE c RENAME TO z",
		"ALTER TABLE a ADD COLUMN n DEFAULT 1; ALTER TABLE b ADD COLUMN n DEFAULT 2",
		"VACUUM",
	} {
		t.Run(script, func(t *testing.T) {
			w := newFixture(t)
			w.Commit("CREATE TABLE a(v); CREATE TABLE b(v); CREATE TABLE c(v);"+series(900)+"INSERT INTO a SELECT i FROM c;"+
				"DELETE FROM a WHERE v%100=1; INSERT INTO b VALUES(1); INSERT INTO c VALUES(1)", false)
			f, _ := w.startFeed(t.TempDir())
			c := newConsumer(t)
			c.last = Start
			c.read(f, Filter{}, nth(1, Complete))
			_, err := c.Conn.ExecContext(t.Context(), "DELETE FROM a WHERE v>5; INSERT INTO b VALUES('stale')")
			testenv.Must(t, err)
			c.last, err = WithBackfill(c.last, []string{"B", "a", "missing"}, nil)
			testenv.Must(t, err)
			c.read(f, Filter{}, nth(200, Change))
			w.Commit(script, false)
			w.awaitLogged(f)
			c.read(f, Filter{}, nth(1, Complete))
			c.expect(w, 1)
		})
	}
}

func TestWithBackfill(t *testing.T) {
	at := walstream.Position{Epoch: 1, TXID: 2, Checksum: walstream.ChecksumFlag}.Bookmark()
	for _, c := range []struct{ since, table, want string }{
		{Start, "a", Start},
		{at + "-3", "A", at + "-3---b_00_61"},
		// WithBackfill changes an event ID so that a table is resent. This ID shows a copy of all tables, in
		// name order, that has reached "b" (hex 62). Table "c" is still to come, so the ID must not change.
		{at + "-0-62-", "c", at + "-0-62-"},
		{at + "-0-62-", "a", ""},
		{at + "-0-62-8000000000000001-b_63", "b", at + "-0---b_63_00_62"},
		{at + "-0---b_61_00_62", "a", at + "-0---b_61_00_62"},
		{"", "a", ""},
		{"nonsense", "a", ""},
	} {
		if got, err := WithBackfill(c.since, []string{c.table}, nil); got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("WithBackfill(%q, %q) = %q, %v; want %q", c.since, c.table, got, err, c.want)
		}
	}
}

// If events expire before a slow client reads them, the client must not get an error. It must be told to start
// over, and receive the database's content again.
func TestSlowReaderIsReset(t *testing.T) {
	w := newFixture(t)
	w.Commit("CREATE TABLE t(v)", false)
	f, _ := w.startFeed(t.TempDir())
	c, slow := newConsumer(t), true
	c.last = Start
	c.read(f, Filter{}, nth(1, Complete))
	c.read(f, Filter{}, func(e Event) bool {
		if slow {
			slow = false
			w.Commit("INSERT INTO t VALUES(1)", false)
			w.awaitLogged(f)
			f.mu.Lock()
			defer f.mu.Unlock()
			testenv.Must(t, f.store.rotate(f.at, ""))
			testenv.Must(t, f.store.trim(0, 0))
		}
		return e.Type == Complete
	})
	c.expect(w, 2)
}

// Old events must be removed from disk even if nothing more is written. Their removal must not keep an
// up-to-date consumer from resuming.
func TestEventsExpireWhileIdle(t *testing.T) {
	testenv.Extended(t, "is slow")
	w, dir := newFixture(t), t.TempDir()
	w.Commit("CREATE TABLE t(v)", false)
	f, end := w.startFeed(dir)
	c := newConsumer(t)
	c.last = Start
	c.read(f, Filter{}, nth(1, Complete))
	w.Commit("INSERT INTO t VALUES('forget me')", false)
	w.Commit("DELETE FROM t", false)
	c.followUntil(f, w.At())
	end()
	retained := func() bool {
		names, _ := filepath.Glob(filepath.Join(dir, "*"+segmentSuffix))
		for _, name := range names {
			if b, _ := os.ReadFile(name); strings.Contains(string(b), "forget me") {
				return true
			}
		}
		return false
	}
	if !retained() {
		t.Fatal("the row is not in the change log")
	}
	f, _ = w.startFeedKeeping(dir, time.Millisecond)
	testenv.Eventually(t, "the deleted row leaves the change log", func() bool { return !retained() })
	c.followUntil(f, w.At())
	c.expect(w, 1)
}

// A segment keeps its creation time when the change log is reopened, whatever the file's modification time.
func TestSegmentAgeSurvivesRestart(t *testing.T) {
	l := &store{dir: t.TempDir()}
	testenv.Must(t, l.rotate(walstream.Position{}, ""))
	testenv.Must(t, l.close())
	testenv.Must(t, os.Chtimes(l.path(1), time.Time{}, time.Now().Add(time.Hour)))
	again, err := openStore(l.dir)
	testenv.Must(t, err)
	defer again.close()
	if got, want := again.segments[0].created, l.segments[0].created; got.UnixMilli() != want.UnixMilli() {
		t.Errorf("created at %v, want %v", got, want)
	}
}

func TestWarnUnknown(t *testing.T) {
	w := newFixture(t)
	w.Commit("CREATE TABLE orders(v)", false)
	f, _ := w.startFeed(t.TempDir())
	var warned []string
	c := newConsumer(t)
	c.last = Start
	c.read(f, Filter{Tables: []string{"ORDERS", "odrers"}, WarnUnknown: true}, func(e Event) bool {
		if e.Type == Warning {
			var data struct{ Table string }
			testenv.Must(t, json.Unmarshal(e.Data, &data))
			warned = append(warned, data.Table)
		}
		return e.Type == Complete
	})
	if fmt.Sprint(warned) != "[odrers]" {
		t.Errorf("warnings for %q", warned)
	}
}

// TestUniqueConstraint checks that a client can replay a transaction that swaps two values of a UNIQUE column.
// Replaying it one UPDATE at a time violates the constraint. docs/reference/changes.md offers two alternatives, and both
// must work: use INSERT OR REPLACE, or delete all changed rows and then insert them.
func TestUniqueConstraint(t *testing.T) {
	w := newFixture(t)
	w.Commit("CREATE TABLE u(id INTEGER PRIMARY KEY, mail TEXT UNIQUE); INSERT INTO u VALUES(1,'a'),(2,'b'),(3,'c')", false)
	f, _ := w.startFeed(t.TempDir())
	replacing, twoPass := newConsumer(t), newConsumer(t)
	for _, c := range []*consumer{replacing, twoPass} {
		c.last = Start
		c.read(f, Filter{}, nth(1, Complete))
	}
	w.Commit("UPDATE u SET mail='x' WHERE id=1; UPDATE u SET mail='a' WHERE id=2; UPDATE u SET mail='b' WHERE id=1", false)
	type change struct {
		After struct {
			ID   int
			Mail string
		}
	}
	var changes []change
	// This consumer applies each change with INSERT OR REPLACE, which must avoid the UNIQUE violation.
	replacing.read(f, Filter{}, func(e Event) bool {
		if e.Type == Change {
			changes = append(changes, change{})
			testenv.Must(t, json.Unmarshal(e.Data, &changes[len(changes)-1]))
		}
		return e.Type == Transaction
	})
	replacing.expect(w, 1)

	exec := func(query string, args ...any) error {
		_, err := twoPass.Conn.ExecContext(t.Context(), query, args...)
		return err
	}
	if exec("UPDATE u SET mail=? WHERE id=?", changes[0].After.Mail, changes[0].After.ID) == nil {
		t.Fatal("a plain update does not violate the constraint")
	}
	for _, c := range changes {
		testenv.Must(t, exec("DELETE FROM u WHERE id=?", c.After.ID))
	}
	for _, c := range changes {
		testenv.Must(t, exec("INSERT INTO u VALUES(?,?)", c.After.ID, c.After.Mail))
	}
	twoPass.expect(w, 1)
}

// No changes are recorded while a chunk is read, so values that the reader does not get must end a chunk too.
func TestOmittedValuesCountTowardAChunk(t *testing.T) {
	w := newFixture(t)
	w.Commit("CREATE TABLE s(photo);"+series(20)+fmt.Sprintf("INSERT INTO s SELECT zeroblob(%d) FROM c", readBytes/4), false)
	f, _ := w.startFeed(t.TempDir())
	w.awaitLogged(f)
	var chunk snapshotChunk
	filter := Filter{Tables: []string{"s"}, MayOmit: func(_, _ string) bool { return true }}
	testenv.Succeeds(t, "a chunk", func() error { return f.readChunk(&chunk, &scanPos{}, filter) })
	if rows := len(chunk.events) - 1; rows != 4 {
		t.Errorf("the chunk has %d rows, want 4", rows)
	}
}
