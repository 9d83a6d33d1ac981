package undo

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

const deleteItem2 = "DELETE FROM items WHERE id = 2"

var single = Options{LookBack: true}

func TestPrintedCommandCompletesTheUndo(t *testing.T) {
	const parts = "CREATE TABLE parts(item REFERENCES items, n); INSERT INTO parts VALUES(2, 1), (2, 2), (3, 1);"
	for name, c := range map[string]struct {
		setup, mistake, later, says string
		o                           Options
		succeeds                    bool // already before the advice is followed
	}{
		"children deleted first":  {mistake: deleteItem2 + " | " + delete2, o: single, says: "app --txid 2-3 --table orders If"},
		"children detached first": {mistake: "UPDATE tickets SET order_id = NULL | " + delete2, o: single, says: "earlier tickets 1 lost"},
		"grandchildren deleted first": {setup: parts, mistake: "DELETE FROM parts WHERE item = 2 | " + deleteItem2 + " | " + delete2,
			o: single, says: "earlier parts 2 lost"},
		"children renamed since": {mistake: deleteItem2 + " | " + delete2, o: single, says: "earlier lines 1 lost",
			later: "ALTER TABLE items RENAME TO lines | ALTER TABLE lines RENAME order_id TO sale"},
		"unrelated tables":  {mistake: delete2 + "; DELETE FROM sessions"},
		"other tables left": {mistake: delete2 + "; DELETE FROM sessions; DROP TABLE log", o: orders, succeeds: true},
		"seeded parent": {mistake: "DELETE FROM orders; INSERT INTO orders(code) VALUES('seed')", o: Options{Tables: []string{"orders", "items"}},
			says: "VALUES (1, 'a', 10, 'first')\n--   now: (\"id\", \"code\", \"price\", \"note\") VALUES (1, 'seed', NULL, NULL)"},
		"seeded parent and one column": {mistake: "DELETE FROM orders; INSERT INTO orders(code) VALUES('seed')",
			o: Options{Tables: []string{"orders", "items"}, Updates: true, Columns: []string{"price"}}, says: "would overwrite the newer"},
		"parent deleted too":            {mistake: "DELETE FROM orders", o: Options{Tables: []string{"items"}}, says: "If the parents in orders"},
		"unique value reloaded":         {mistake: delete2 + "; INSERT INTO orders VALUES(9, 'b', 0, '')", says: "would also delete 1 row"},
		"key reloaded":                  {mistake: "DELETE FROM sessions | INSERT INTO sessions VALUES('s', 9)"},
		"seeded table without children": {mistake: "DELETE FROM items; INSERT INTO items VALUES(1, 1, 'seed')", says: "also overwrite 1 row"},
		"seeded table without a key":    {mistake: "DELETE FROM log; INSERT INTO log VALUES('seed')"},
		"timestamp": {mistake: "UPDATE orders SET price = 0, note = 'monday'", later: "UPDATE orders SET note = 'tuesday'", o: updates,
			says: `has changed since: "note"`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, shop+c.setup)
			o := h.mistake(c.mistake, c.o)
			h.commit(cmp.Or(c.later, "SELECT 1"))
			script, err := h.undo(o)
			if (err == nil) != c.succeeds {
				t.Fatalf("error = %v, want success %t:\n%s", err, c.succeeds, script)
			}
			if !says(script, c.says) {
				t.Errorf("the output lacks %q:\n%s", c.says, script)
			}
			h.undoCompletely(h.advised(script, err))
			h.checkEquals(shop+c.setup, c.later)
		})
	}
}

func TestWiderRangeRecognizesARestoredParentThatHasChanged(t *testing.T) {
	const schema = `CREATE TABLE users(id INTEGER PRIMARY KEY AUTOINCREMENT, logins); INSERT INTO users VALUES(1, 0);
		CREATE TABLE posts(id INTEGER PRIMARY KEY, author REFERENCES users); INSERT INTO posts VALUES(1, 1)`
	const login = "UPDATE users SET logins = 1"
	h := newHistory(t, schema)
	script, err := h.undo(h.mistake("DELETE FROM posts | DELETE FROM users", single))
	wider := h.advised(script, err)
	h.apply(script)
	h.commit("SELECT 1 | " + login)
	h.undoCompletely(wider)
	h.checkEquals(schema, login)

	h.commit("DELETE FROM posts; DELETE FROM users | INSERT INTO users VALUES(1, 7)")
	if script, _ := h.undo(wider); !strings.Contains(script, whyKeyTaken) {
		t.Errorf("another row with the parent's ID is no conflict:\n%s", script)
	}
}

// dropRaw deletes the raw segments from the given transaction on, as retention does.
func (h *history) dropRaw(first walstream.TXID) {
	testenv.Must(h.t, h.Flush())
	for txid := first; txid <= h.TXID; txid++ {
		testenv.Must(h.t, h.store.Delete(h.t.Context(), h.Folder.Key(layout.Segment{Level: layout.LevelRaw, Min: txid, Max: txid})))
	}
}

// The test archive has one transaction per second.
func TestLookBackCoversAMinuteOrACompactedPoint(t *testing.T) {
	t.Parallel()
	h := newHistory(t, shop)
	h.commit("DELETE FROM items" + strings.Repeat(" | SELECT 1", 58))
	if _, err := h.undo(h.mistake(delete2, single)); err == nil {
		t.Error("a child that was deleted 59 s earlier is not reported")
	}
	o := h.mistake(delete3, single)
	if _, err := h.undo(o); err != nil {
		t.Errorf("a child that was deleted a minute earlier is reported: %v", err)
	}
	testenv.Must(t, h.Merge(3))
	h.dropRaw(3)
	if script, _ := h.undo(o); !strings.Contains(script, "--txid 2-62") {
		t.Errorf("the restore point before a compacted one is not reported:\n%s", script)
	}
}

func TestLookBackToleratesUnavailableHistory(t *testing.T) {
	h := newHistory(t, shop)
	h.commit(deleteItem2)
	testenv.Must(t, h.Snapshot())
	o := h.mistake(delete2, single)
	testenv.Must(t, h.Flush())
	earlier := h.Folder.Key(layout.Segment{Level: layout.LevelRaw, Min: 2, Max: 2})
	testenv.Must(t, h.store.Delete(t.Context(), earlier))
	testenv.Must(t, h.store.Put(t.Context(), earlier, store.Bytes([]byte("damaged")), nil))
	if script, err := h.undo(o); err != nil || !strings.Contains(script, "could not be checked") {
		t.Errorf("error = %v, want only a note about the damaged history:\n%s", err, script)
	}
	testenv.Must(t, h.store.Delete(t.Context(), h.Folder.Key(layout.Segment{Level: layout.LevelSnapshot, Min: 1, Max: 1})))
	h.undoCompletely(o)
}

func TestMovingTheNewerRowResolvesAReusedID(t *testing.T) {
	for _, key := range []string{"INTEGER PRIMARY KEY", "INTEGER PRIMARY KEY AUTOINCREMENT", "BIGINT PRIMARY KEY"} {
		t.Run(key, func(t *testing.T) {
			t.Parallel()
			const add = "INSERT INTO users VALUES(%d, '%s'); INSERT INTO members VALUES(%[1]d, 'staff');"
			schema := "CREATE TABLE users(id " + key + ", name);" +
				"CREATE TABLE members(who REFERENCES users ON DELETE CASCADE ON UPDATE CASCADE, team, PRIMARY KEY(who, team));" + fmt.Sprintf(add, 1, "old")
			h := newHistory(t, schema)
			o := h.mistake("DELETE FROM users", Options{})
			h.commit(fmt.Sprintf(add, 1, "new"))
			if script, err := h.undo(o); err == nil || !strings.Contains(script, "to an unused ID") {
				t.Fatalf("error = %v, want a conflict with advice:\n%s", err, script)
			}
			h.commit("UPDATE users SET id = 9")
			h.undoCompletely(o)
			h.checkEquals(schema, fmt.Sprintf(add, 9, "new"))
		})
	}
}

func TestParentAndChildCanMoveInOneTransaction(t *testing.T) {
	t.Parallel()
	const add = "INSERT INTO users VALUES(%d, '%s'); INSERT INTO posts VALUES(%[1]d, %[1]d, '%[2]s');"
	const edit = "UPDATE users SET name = 'edited' WHERE id = 9"
	schema := `CREATE TABLE users(id INTEGER PRIMARY KEY AUTOINCREMENT, name);
		CREATE TABLE posts(id INTEGER PRIMARY KEY AUTOINCREMENT, author REFERENCES users ON UPDATE CASCADE, title);` + fmt.Sprintf(add, 1, "old")
	h := newHistory(t, schema)
	o := h.mistake("DELETE FROM posts; DELETE FROM users", Options{})
	h.commit(fmt.Sprintf(add, 1, "new"))
	h.commit("UPDATE users SET id = 9; UPDATE posts SET id = 9 | " + edit)
	h.undoCompletely(o)
	h.checkEquals(schema, fmt.Sprintf(add, 9, "new"), edit)
}

func TestRepeatedUndoDoesNotReviveARowThatWasEditedAndDeleted(t *testing.T) {
	const autoincrement = "INTEGER PRIMARY KEY AUTOINCREMENT"
	const remove = "DELETE FROM users WHERE id = 1"
	for name, c := range map[string]struct{ key, beforeUndo, deletion string }{
		"autoincrement":               {key: autoincrement, deletion: remove},
		"ID from the application":     {key: "BIGINT PRIMARY KEY", deletion: remove},
		"another row inserted too":    {key: autoincrement, deletion: remove + "; INSERT INTO users VALUES(2, 'other')"},
		"an equal row inserted later": {key: autoincrement, deletion: remove + " | INSERT INTO users VALUES(2, 'edited')"},
		"a newer row moved first": {key: autoincrement, deletion: remove,
			beforeUndo: "INSERT INTO users VALUES(1, 'new') | UPDATE users SET id = 9"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, "CREATE TABLE users(id "+c.key+", name); INSERT INTO users VALUES(1, 'old')")
			o := h.mistake(remove, Options{})
			h.commit(cmp.Or(c.beforeUndo, "SELECT 1"))
			h.undoCompletely(o)
			h.commit("UPDATE users SET name = 'edited' WHERE id = 1") // in the same restore point as the undo
			h.commit(c.deletion)
			if script, err := h.undo(o); err == nil || !strings.Contains(script, whyDeletedAgain) {
				t.Fatalf("error = %v, want a conflict for the row that was deleted again:\n%s", err, script)
			}
			h.checkSecondUndo(o)
		})
	}
}

func TestRepeatedUndoDoesNotReviveTheChildrenOfAnEditedParent(t *testing.T) {
	const remove = "DELETE FROM children; DELETE FROM users"
	for name, columns := range map[string]string{
		"rowid":         "id INTEGER PRIMARY KEY, who REFERENCES users",
		"text key":      "id TEXT PRIMARY KEY, who REFERENCES users",
		"composite key": "team, who REFERENCES users, PRIMARY KEY(who, team)",
		"no key":        "team, who REFERENCES users, UNIQUE(who, team)",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, "CREATE TABLE users(id INTEGER PRIMARY KEY, name); INSERT INTO users VALUES(1, 'old');"+
				"CREATE TABLE children("+columns+"); INSERT INTO children VALUES(5, 1)")
			o := h.mistake(remove, Options{})
			h.undoCompletely(o)
			h.commit("SELECT 1 | UPDATE users SET name = 'edited' | " + remove + "; INSERT INTO users VALUES(2, 'other')")
			if script, err := h.undo(o); err == nil || !strings.Contains(script, whyDeletedAgain) {
				t.Errorf("error = %v, want a conflict for the child that was deleted again:\n%s", err, script)
			}
		})
	}
}

func TestReviewerCanOmitRows(t *testing.T) {
	const insert = "INSERT INTO sessions VALUES('u', 3), ('v', 4)"
	for name, c := range map[string]struct {
		mistake, remains string
		remove           string // a regular expression
		check, edited    string
	}{
		"first row":   {insert, "INSERT INTO sessions VALUES('u', 3)", `\('u', 3\),\n`, "changed = 2", "changed = 1"},
		"last row":    {insert, "INSERT INTO sessions VALUES('v', 4)", `,\n\('v', 4\)`, "changed = 2", "changed = 1"},
		"updated row": {"UPDATE sessions SET data = 0", "UPDATE sessions SET data = 0 WHERE data = 1", `\('s', 0, 1\),\n`, "changed = 2", "changed = 1"},
		"deleted row": {"DELETE FROM sessions", "DELETE FROM sessions WHERE data = 1", `\('s', 1\),\n`, "", ""},
		"whole list": {insert + "; DELETE FROM sessions WHERE data = 1", "DELETE FROM sessions WHERE data = 1", `INSERT INTO "sessions"[^;]*;`,
			"changed > 0", "changed = 0"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, shop)
			script, err := h.undo(h.mistake(c.mistake, Options{Updates: true, Inserts: true}))
			testenv.Must(t, err)
			if !strings.Contains(script, "-- To omit a row") {
				t.Errorf("the output does not say how to omit a row:\n%s", script)
			}
			h.apply(strings.Replace(regexp.MustCompile(c.remove).ReplaceAllString(script, ""), c.check, c.edited, 1))
			h.checkEquals(shop, c.remains)
		})
	}
}

func TestSearchIndexAgreesWithRestoredRows(t *testing.T) {
	for name, c := range map[string]struct{ schema, mistake, probe string }{
		"rowids of a dropped table": {`CREATE TABLE notes(id TEXT PRIMARY KEY, body); INSERT INTO notes(rowid, id, body) VALUES(2, 'a', 'one'), (5, 'b', 'two');
			CREATE VIRTUAL TABLE search USING fts4(body, content=notes); INSERT INTO search(search) VALUES('rebuild')`,
			"DROP TABLE notes", "SELECT body FROM search WHERE search MATCH 'one'"},
		"nulled key follows its parent": {shop + `CREATE VIRTUAL TABLE search USING fts4(note); INSERT INTO search VALUES('second');
			CREATE TRIGGER added AFTER INSERT ON tickets BEGIN INSERT INTO search SELECT note FROM orders WHERE id = new.order_id; END;
			CREATE TRIGGER moved AFTER UPDATE ON tickets BEGIN UPDATE search SET note = (SELECT note FROM orders WHERE id = new.order_id); END`,
			delete2, "SELECT * FROM search"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHistory(t, c.schema)
			want := query(t, h.DB, c.probe)
			h.undoCompletely(h.mistake(c.mistake, Options{}))
			if got := query(t, h.DB, c.probe); !slices.Equal(got, want) {
				t.Errorf("the search finds %v, want %v", got, want)
			}
		})
	}
}

// Each row refers to the one that is two before it, so there are two chains. Only the odd one has a conflict.
func TestConflictsFollowChainsWithoutARehearsalPerRow(t *testing.T) {
	const schema = "CREATE TABLE states(id INTEGER PRIMARY KEY, previous REFERENCES states, v); CREATE INDEX by_previous ON states(previous);"
	const fill = "WITH c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT 1000) INSERT INTO states SELECT i, iif(i > 2, i - 2, NULL), 0 FROM c;"
	for name, c := range map[string]struct{ setup, mistake, later, remains string }{
		"deleted":  {fill, "DELETE FROM states", "INSERT INTO states VALUES(1, NULL, 'new')", "DELETE FROM states WHERE id % 2"},
		"inserted": {"", fill, "INSERT INTO states VALUES(2001, 999, 'new')", fill + "DELETE FROM states WHERE id % 2 = 0"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHistory(t, schema+c.setup)
			o := h.mistake(c.mistake, inserts)
			h.commit(c.later)
			statements := 0
			o.Checked = func(_, _ int64) { statements++ }
			script, _ := h.undo(o)
			if statements > 3 {
				t.Errorf("the rehearsals ran %d statements, want at most 3", statements)
			}
			h.apply(script)
			h.checkEquals(schema+c.setup, c.remains, c.later)
		})
	}
}
