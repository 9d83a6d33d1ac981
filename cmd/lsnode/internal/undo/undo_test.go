package undo

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
)

const shop = `
CREATE TABLE orders(id INTEGER PRIMARY KEY, code TEXT UNIQUE, price, note TEXT);
CREATE TABLE items(id INTEGER PRIMARY KEY, order_id REFERENCES orders ON DELETE CASCADE, name);
CREATE INDEX items_order ON items(order_id);
CREATE TABLE tickets(id INTEGER PRIMARY KEY, order_id REFERENCES orders(id) ON DELETE SET NULL, state);
CREATE TABLE sessions(token TEXT PRIMARY KEY, data);
CREATE TABLE log(line);
INSERT INTO orders VALUES(1, 'a', 10, 'first'), (2, 'b', 20, 'second'), (3, 'c', 30, 'third');
INSERT INTO items VALUES(1, 1, 'pen'), (2, 2, 'ink'), (3, 3, 'cap');
INSERT INTO tickets VALUES(1, 2, 'open');
INSERT INTO sessions VALUES('s', 1), ('t', 2);
INSERT INTO log VALUES('x'), ('y'), ('z');`

const (
	manualSearch = "CREATE VIRTUAL TABLE f USING fts4(note, content='orders');" + rebuild
	rebuild      = "INSERT INTO f(f) VALUES('rebuild')"

	search = `CREATE VIRTUAL TABLE search USING fts4(note); INSERT INTO search(rowid, note) SELECT id, note FROM orders;
		CREATE TRIGGER search_add AFTER INSERT ON orders BEGIN INSERT INTO search(rowid, note) VALUES(new.id, new.note); END;
		CREATE TRIGGER search_remove AFTER DELETE ON orders BEGIN DELETE FROM search WHERE rowid = old.id; END;`
	pairs   = "CREATE TABLE pairs(a, b, note, UNIQUE(a, b)); INSERT INTO pairs(a, b) VALUES(1, 1), (2, 2), (3, 3);"
	counted = `CREATE TABLE p(id INTEGER PRIMARY KEY AUTOINCREMENT, n); CREATE TABLE c(p REFERENCES p);
		INSERT INTO p VALUES(1, 1), (2, 1); INSERT INTO c VALUES(1);`
	audit   = "CREATE TRIGGER audit AFTER INSERT ON items BEGIN INSERT INTO log VALUES(new.name); END;"
	delete2 = "DELETE FROM orders WHERE id = 2"
	delete3 = "DELETE FROM orders WHERE id = 3"
	insert4 = "INSERT INTO orders VALUES(4, 'd', 40, 'fourth')"
)

var (
	orders  = Options{Tables: []string{"ORDERS"}}
	updates = Options{Updates: true}
	prices  = Options{Updates: true, Columns: []string{"PRICE"}}
	inserts = Options{Inserts: true}
)

func TestUndo(t *testing.T) {
	const all = "the whole mistake"
	for name, c := range map[string]struct {
		setup, mistake, later string
		o                     Options
		remains               string // the part of the mistake that is not undone
		says                  string
		fails                 bool
	}{
		"cascade and nulled key": {mistake: delete2, later: insert4, says: "reversed tickets 1 updated columns: order_id 1"},
		"column added since":     {mistake: delete2, later: "ALTER TABLE orders ADD paid NOT NULL DEFAULT 7"},
		"column added in range":  {mistake: delete2 + " | ALTER TABLE orders ADD paid DEFAULT 7 | " + delete3, remains: "ALTER TABLE orders ADD paid DEFAULT 7"},
		"column renamed since":   {mistake: delete2, later: "ALTER TABLE orders RENAME note TO remark", says: "note renamed to remark"},
		"column dropped since":   {mistake: delete2, later: "ALTER TABLE orders DROP note", says: "column note dropped"},
		"table renamed since":    {mistake: delete2, later: "ALTER TABLE orders RENAME TO sales | VACUUM", o: orders},
		"table rebuilt since": {mistake: "DELETE FROM sessions WHERE data = 1", later: "CREATE TABLE s(data, token TEXT PRIMARY KEY) | " +
			"INSERT INTO s SELECT data, token FROM sessions | DROP TABLE sessions | ALTER TABLE s RENAME TO sessions"},
		"dropped table":                 {setup: audit, mistake: "DROP TABLE items", later: insert4, says: "items 3 deleted creates the dropped table"},
		"dropped parent":                {mistake: "DROP TABLE orders"},
		"dropped parent and child":      {mistake: "DROP TABLE items; DROP TABLE orders", o: orders},
		"dropped empty table":           {setup: "DELETE FROM log", mistake: "DROP TABLE log"},
		"dropped and created":           {mistake: "DROP TABLE log | CREATE TABLE log(line)"},
		"triggers do not run":           {setup: audit, mistake: delete2, says: "These triggers will not run: audit."},
		"keyless table":                 {mistake: "DELETE FROM log WHERE line = 'y'", later: "INSERT INTO log VALUES('y')"},
		"reference that dangled before": {setup: "PRAGMA foreign_keys=0; INSERT INTO items VALUES(9, 0, 'loose')", mistake: "DELETE FROM items"},
		"active trigger writes a table": {setup: search + `CREATE TRIGGER both AFTER INSERT ON orders BEGIN
			DELETE FROM search WHERE 0; UPDATE sessions SET data = data; END`, mistake: delete2,
			says: `"both" stays active and also writes an ordinary table, so it may apply a change twice. Afterwards, check "sessions"."data".`},
		"odd names and values": {setup: `CREATE TABLE "a ""#@%s;"("b# @" PRIMARY KEY, state, op DATETIME, rowid, g AS (state) STORED);
			INSERT INTO "a ""#@%s;" VALUES(x'', 'a''' || char(10, 0, 27), 'x', 0.1 + 0.2), ('', 1, 'y', 9e999)`,
			mistake: `DELETE FROM "a ""#@%s;" WHERE op = 'x'; UPDATE "a ""#@%s;" SET state = 1.0, rowid = 1.0/3`, o: updates},

		"reference to a unique column": {mistake: delete2, o: orders,
			setup: "CREATE TABLE labels(code REFERENCES orders(code) ON DELETE CASCADE); INSERT INTO labels VALUES('a'), ('b')"},
		"composite reference": {mistake: "DELETE FROM p WHERE b = 2; DELETE FROM c", o: Options{Tables: []string{"p"}},
			setup: `CREATE TABLE p(a, b, PRIMARY KEY(a, b)); CREATE TABLE c(x, y, FOREIGN KEY(x, y) REFERENCES p ON DELETE CASCADE);
				INSERT INTO p VALUES(1, 1), (1, 2); INSERT INTO c SELECT * FROM p`, remains: "DELETE FROM c WHERE y = 1"},
		"reference set to its default": {mistake: delete2,
			setup: "CREATE TABLE pins(o DEFAULT 1 REFERENCES orders ON DELETE SET DEFAULT); INSERT INTO pins VALUES(1), (2)"},
		"reference to a missing table": {setup: "CREATE TABLE loose(v REFERENCES nowhere)", mistake: delete2},
		"generated first column": {mistake: "DELETE FROM g",
			setup: "CREATE TABLE g(twice AS (2 * v) STORED, v); INSERT INTO g VALUES(1)"},
		"column named rowid": {setup: "CREATE TABLE r(rowid); INSERT INTO r VALUES(7), (7)", mistake: "DELETE FROM r WHERE oid = 1"},
		"no name for the rowid": {setup: "CREATE TABLE r(rowid, _rowid_, oid); INSERT INTO r VALUES(1, 1, 1)", mistake: "DELETE FROM r",
			remains: all, fails: true, says: "no key identifies"},

		"a row returns as it last was": {mistake: insert4 + " | UPDATE orders SET price = 1 | DELETE FROM orders",
			remains: insert4 + "; UPDATE orders SET price = 1"},
		"updates and inserts stay": {mistake: delete2 + "; UPDATE orders SET price = 0 WHERE id = 1;" + insert4,
			remains: "UPDATE orders SET price = 0 WHERE id = 1;" + insert4, says: "left orders 1 inserted --include inserts would delete 1"},
		"only the nulled key returns": {mistake: "UPDATE tickets SET state = 'closed', order_id = 3 | " + delete3,
			remains: "UPDATE tickets SET state = 'closed', order_id = 3", says: "left tickets 1 updated --include updates would overwrite 1 columns: state 1"},
		"unrelated tables": {mistake: delete2 + "; DELETE FROM sessions", remains: all, fails: true, says: "pass --table"},
		"unrelated rows":   {mistake: delete2 + "; DELETE FROM items", remains: all, fails: true, says: "pass --table"},
		"a table brings only its own children": {mistake: "DELETE FROM items; DELETE FROM sessions;" + delete2, o: orders,
			remains: "DELETE FROM items WHERE id <> 2; DELETE FROM sessions", says: "left sessions 2 deleted --table sessions would revive 2"},
		"child without its parent": {mistake: delete2, o: Options{Tables: []string{"items"}}, remains: all, fails: true, says: "deleted too"},
		"unknown table":            {mistake: delete2, o: Options{Tables: []string{"order"}}, remains: all, fails: true, says: "no table"},
		"only updates":             {mistake: "UPDATE orders SET price = 0", remains: all, fails: true, says: "--include updates"},
		"already back":             {mistake: "DELETE FROM tickets", later: "REPLACE INTO tickets VALUES(1, 2, 'open')", says: "already reversed"},

		"another column changed since": {mistake: "UPDATE orders SET price = 0 | UPDATE orders SET price = 1", later: "UPDATE orders SET note = 'new'", o: updates},
		"same column changed since": {mistake: "UPDATE orders SET price = 0", later: "UPDATE orders SET price = 5 WHERE id = 1", o: updates,
			fails: true, says: "VALUES (1, 'a', 10, 'first')\n--   now: (\"id\", \"code\", \"price\", \"note\") VALUES (1, 'a', 5, 'first')"},
		"same value set again since": {mistake: "UPDATE orders SET price = 0", later: "UPDATE orders SET price = 5 | UPDATE orders SET price = 0",
			o: updates, fails: true, says: "same column has changed"},
		"exchanged unique values": {mistake: "UPDATE orders SET code = NULL; UPDATE orders SET code = char(100 - id)", o: updates, remains: all,
			fails: true, says: "CONFLICT orders 2 updated"},
		"updated row replaced since": {mistake: "UPDATE orders SET price = 0", later: delete3 + " | INSERT INTO orders VALUES(3, 'n', 0, '')",
			o: updates, fails: true, says: "deleted since"},
		"insert":                  {mistake: insert4 + " | INSERT INTO items VALUES(4, 4, 'new'); UPDATE orders SET price = 1 WHERE id = 4", o: inserts},
		"insert with a new child": {mistake: insert4, later: "INSERT INTO items VALUES(4, 4, 'new')", o: inserts, remains: all, fails: true, says: `"items" refers to it`},
		"insert changed since":    {mistake: insert4, later: "UPDATE orders SET note = ''", o: inserts, remains: all, fails: true, says: "changed since"},
		"replaced rows":           {mistake: delete3 + " | INSERT INTO orders VALUES(3, 'c', 0, '')", o: inserts},
		"reused ID": {mistake: "DELETE FROM orders WHERE id > 1", later: "INSERT INTO orders VALUES(3, 'n', 0, '')", remains: delete3,
			fails: true, says: "CONFLICT items 1 deleted"},
		"ID reused in the restore point": {mistake: "DELETE FROM items; INSERT INTO items VALUES(1, 1, 'new')",
			remains: "UPDATE items SET name = 'new' WHERE id = 1", fails: true, says: `(1, 1, 'pen') now: ("id", "order_id", "name") VALUES (1, 1, 'new')`},
		"parent's ID reused in the restore point": {mistake: delete3 + "; INSERT INTO orders VALUES(3, 'n', 0, '')",
			remains: "UPDATE orders SET code = 'n', price = 0, note = '' WHERE id = 3", says: "reused immediately"},
		"key nulled and then its row deleted": {mistake: delete2 + " | UPDATE tickets SET state = 'closed' | DELETE FROM tickets",
			o: Options{Tables: []string{"orders", "tickets"}}, remains: "UPDATE tickets SET state = 'closed'"},
		"deleted again since": {mistake: "DELETE FROM sessions", later: "REPLACE INTO sessions VALUES('s', 5) | DELETE FROM sessions WHERE token = 's'",
			fails: true, says: "deleted it again"},
		"child deleted again since": {mistake: delete3, o: orders, fails: true, says: "deleted it again",
			later: "REPLACE INTO orders VALUES(3, 'c', 30, 'third'); INSERT INTO items VALUES(3, 3, 'cap') | DELETE FROM items WHERE id = 3"},
		"ID reused and free again": {mistake: delete3, later: "INSERT INTO orders(code) VALUES('n') | DELETE FROM orders WHERE code = 'n'"},
		"rename that looks like a drop": {setup: "DELETE FROM log", mistake: "ALTER TABLE log RENAME TO l; ALTER TABLE l ADD n",
			remains: all + "; CREATE TABLE log(line)", says: "may have been a rename"},
		"parent replaced since": {mistake: "DELETE FROM items", later: delete3 + " | INSERT INTO orders VALUES(3, 'n', 0, '')", fails: true, says: "deleted since"},
		"parent dropped since":  {mistake: "DELETE FROM items", later: "DROP TABLE orders", fails: true, says: "missing row"},
		"parent rejected by UNIQUE": {mistake: "DELETE FROM orders", later: "INSERT INTO orders VALUES(9, 'b', 0, '')", remains: delete2,
			fails: true, says: "VALUES (9, 'b', 0, '')"},
		"ON CONFLICT REPLACE": {setup: "CREATE TABLE u(id INTEGER PRIMARY KEY, v UNIQUE ON CONFLICT REPLACE); INSERT INTO u VALUES(1, 1)",
			mistake: "DELETE FROM u", later: "INSERT INTO u VALUES(2, 1)", fails: true, says: "UNIQUE"},
		"NULL in a key": {setup: "INSERT INTO sessions VALUES(NULL, 3)", mistake: "DELETE FROM sessions", remains: "DELETE FROM sessions WHERE data = 3",
			fails: true, says: "contains NULL"},

		"earlier child of another parent": {mistake: deleteItem2 + " | " + delete3, o: single, remains: deleteItem2},
		"earlier child moved away":        {mistake: "UPDATE items SET order_id = 1 | " + delete2, o: single, remains: "UPDATE items SET order_id = 1"},
		"earlier child inserted again":    {mistake: deleteItem2 + " | INSERT INTO items VALUES(2, 2, 'ink') | " + delete2, o: single},
		"earlier child is back":           {mistake: deleteItem2 + " | " + delete2, o: single, later: "PRAGMA foreign_keys=0; REPLACE INTO items VALUES(2, 2, 'ink')"},
		"earlier child is missing":        {mistake: deleteItem2 + " | " + delete2, o: single, remains: deleteItem2, fails: true, says: "app --txid 3-3"},

		"updated parent below a survivor": {mistake: delete2 + "; DELETE FROM items; UPDATE orders SET price = 0 WHERE id = 1",
			o: Options{Tables: []string{"orders", "items"}}, remains: "UPDATE orders SET price = 0 WHERE id = 1"},
		"updated parent with an intact counter": {setup: counted, mistake: "DELETE FROM c; DELETE FROM p WHERE id = 2; UPDATE p SET n = 0",
			o: Options{Tables: []string{"p", "c"}}, remains: "UPDATE p SET n = 0 WHERE id = 1"},
		"seeded parent with a reset counter": {setup: counted, mistake: "DELETE FROM c; DELETE FROM p; DELETE FROM sqlite_sequence; INSERT INTO p(n) VALUES(0)",
			o: Options{Tables: []string{"p", "c"}}, remains: "DELETE FROM c; UPDATE p SET n = 0 WHERE id = 1", fails: true, says: "emptied and seeded"},
		"seeded parent corrected since": {mistake: "DELETE FROM orders; INSERT INTO orders VALUES(1, 'seed', 10, 'first')",
			later: "UPDATE orders SET code = 'a' WHERE id = 1", o: Options{Tables: []string{"orders", "items"}}},
		"seeded parent deleted and corrected since": {mistake: "DELETE FROM orders; INSERT INTO orders(code) VALUES('seed')",
			later: "DELETE FROM orders WHERE code = 'seed' | INSERT OR IGNORE INTO orders VALUES(1, 'a', 10, 'first')",
			o:     Options{Tables: []string{"orders", "items"}}},
		"came back, and its table was replaced": {setup: counted + "DELETE FROM c", mistake: "DELETE FROM p WHERE id = 2", fails: true, says: whyKeyTaken,
			later: "REPLACE INTO p VALUES(2, 1) | DROP TABLE p | CREATE TABLE p(id INTEGER PRIMARY KEY AUTOINCREMENT, n); INSERT INTO p VALUES(2, 9)"},
		"came back, changed and deleted again": {setup: counted, mistake: "DELETE FROM p WHERE id = 2", fails: true, says: "deleted it again",
			later: "REPLACE INTO p VALUES(2, 1) | UPDATE p SET n = 5 | DELETE FROM p WHERE id = 2"},
		"nulled key of a replaced parent": {mistake: delete2 + " | INSERT INTO orders VALUES(2, 'n', 0, '')", o: inserts},

		"Litestream's counter": {setup: "CREATE TABLE _litestream_seq(id INTEGER PRIMARY KEY, seq); INSERT INTO _litestream_seq VALUES(1, 1)",
			mistake: "UPDATE orders SET price = 0; UPDATE _litestream_seq SET seq = 2", o: updates, remains: "UPDATE _litestream_seq SET seq = 2"},
		"one column": {mistake: "UPDATE orders SET price = 0, note = ''; UPDATE sessions SET data = 0", o: prices,
			remains: "UPDATE orders SET note = ''; UPDATE sessions SET data = 0", says: "left orders 3 updated --column note would overwrite 3 columns: note 3"},
		"one column and a nulled key": {mistake: "UPDATE orders SET price = 0, note = ''; UPDATE tickets SET order_id = 3 | " + delete3, o: prices,
			remains: "UPDATE orders SET note = ''; UPDATE tickets SET order_id = 3"},
		"unknown column":    {mistake: delete2, o: Options{Updates: true, Columns: []string{"prize"}}, remains: all, fails: true, says: `no column "prize"`},
		"column's old name": {mistake: "UPDATE orders SET price = 0", later: "ALTER TABLE orders RENAME price TO cost", o: prices},
		"column's new name": {mistake: "UPDATE orders SET price = 0", later: "ALTER TABLE orders RENAME price TO cost",
			o: Options{Updates: true, Columns: []string{"cost"}}, remains: all, fails: true, says: "pass --column price"},

		"pair's rowid taken":     {setup: pairs, mistake: "DELETE FROM pairs", later: "INSERT INTO pairs(a, b) VALUES(9, 9)"},
		"pair back elsewhere":    {setup: pairs, mistake: "DELETE FROM pairs", later: "REPLACE INTO pairs(a, b) VALUES(3, 3)", says: "already reversed pairs 1"},
		"pair deleted twice":     {setup: pairs, mistake: "DELETE FROM pairs | INSERT INTO pairs(a, b) VALUES(3, 3) | DELETE FROM pairs"},
		"equal pair is removed":  {setup: pairs, mistake: "DELETE FROM pairs | INSERT INTO pairs(a, b) VALUES(3, 3)", o: inserts},
		"pair with other values": {setup: pairs, mistake: "DELETE FROM pairs", later: "REPLACE INTO pairs VALUES(1, 1, 'new')", fails: true, says: "UNIQUE"},
		"pair deleted again": {setup: pairs, mistake: "DELETE FROM pairs", later: "REPLACE INTO pairs(a, b) VALUES(3, 3) | DELETE FROM pairs WHERE a = 3",
			fails: true, says: "deleted it again"},
		"pair with NULL": {setup: pairs + "UPDATE pairs SET b = NULL", mistake: "DELETE FROM pairs", later: "INSERT INTO pairs(a, b) VALUES(9, 9)",
			remains: "DELETE FROM pairs WHERE a = 1", fails: true, says: "has its key"},
		"rowid taken without a unique index": {setup: "CREATE UNIQUE INDEX few ON log(line) WHERE line = 'q'", mistake: "DELETE FROM log",
			later: "INSERT INTO log VALUES('n')", remains: "DELETE FROM log WHERE line = 'x'", fails: true, says: "has its key"},
		"rowid used twice in a dropped table": {mistake: "DELETE FROM sessions | INSERT INTO sessions VALUES('u', 3) | DROP TABLE sessions",
			remains: "INSERT INTO sessions VALUES('u', 3)"},

		"trigger that only deletes": {setup: search + "DROP TRIGGER search_add", mistake: delete2, o: orders, fails: true, says: `"search" are not undone`},
		"trigger that only inserts": {setup: search + "DROP TRIGGER search_remove", mistake: insert4, o: inserts, fails: true, says: `"search" are not undone`},
		"index without triggers": {setup: manualSearch,
			mistake: "DELETE FROM f WHERE docid = 2;" + delete2, o: orders, fails: true, says: `"f" are not undone`},
		"update of an indexed column": {setup: manualSearch, mistake: "UPDATE orders SET note = 'junk';" + rebuild,
			o: Options{Tables: orders.Tables, Updates: true}, fails: true, says: `"f" are not undone`},
		"update of an unindexed column": {setup: manualSearch, mistake: "UPDATE orders SET price = 0;" + insert4 + ";" + rebuild,
			o: Options{Tables: orders.Tables, Updates: true}, remains: insert4},
		"counter lowered before the delete": {mistake: "UPDATE orders SET price = 0 WHERE id = 2 | " + delete2,
			remains: "UPDATE orders SET price = 0 WHERE id = 2", says: "--include updates --column price"},
		"index of another table": {setup: search + "DROP TRIGGER search_add", mistake: delete2 + "; DELETE FROM log",
			o: Options{Tables: []string{"log"}}, remains: delete2},
		"trigger that amends other rows": {setup: search + "CREATE TRIGGER amend AFTER UPDATE ON log BEGIN UPDATE search SET note = new.line; END",
			mistake: "DELETE FROM log;" + insert4, remains: insert4},
		"index outlives its table": {setup: "CREATE VIRTUAL TABLE f USING fts4(line); INSERT INTO f SELECT * FROM log", mistake: "DROP TABLE log",
			later: "CREATE TABLE IF NOT EXISTS log(line); CREATE TRIGGER added AFTER INSERT ON log BEGIN INSERT INTO f VALUES(new.line); END",
			fails: true, says: `"f" are not undone`},
		"computed indexes": {setup: `CREATE INDEX a ON orders(round(price)); CREATE INDEX b ON orders(note) WHERE price > 1;
			ALTER TABLE orders ADD twice AS (2 * price); CREATE INDEX c ON orders(twice); CREATE INDEX unwritten ON log(lower(line))`,
			mistake: delete2, says: `malformed: REINDEX "a"; REINDEX "b"; REINDEX "c"; To omit`},
		"computed index of a dropped table": {setup: "CREATE INDEX a ON log(lower(line))", mistake: "DROP TABLE log", says: `REINDEX "a";`},

		"DROP COLUMN":  {mistake: "ALTER TABLE orders DROP note", remains: all, fails: true, says: `Column "note" of table "orders" was dropped, which is not undone`},
		"DROP INDEX":   {mistake: "DROP INDEX items_order", remains: all, fails: true, says: "CREATE INDEX items_order"},
		"RENAME TABLE": {mistake: "ALTER TABLE orders RENAME TO sales", remains: all, fails: true, says: "renamed from orders"},
		"column replaced since": {mistake: delete2, later: "ALTER TABLE orders DROP note; ALTER TABLE orders ADD other TEXT", remains: all,
			fails: true, says: "either a renamed column or a new one"},
		"column moved since": {mistake: delete2, later: "ALTER TABLE orders ADD cost; UPDATE orders SET cost = price; ALTER TABLE orders DROP price",
			remains: all, fails: true, says: "may have been renamed"},
		"NOT NULL column added since": {mistake: "DELETE FROM sessions", later: "DROP TABLE sessions; CREATE TABLE sessions(token TEXT PRIMARY KEY, data, n NOT NULL)",
			fails: true, says: "NOT NULL constraint failed"},
		"column's name reused since": {mistake: "DELETE FROM orders", later: "ALTER TABLE orders RENAME note TO legacy; ALTER TABLE orders ADD note TEXT",
			remains: all, fails: true, says: `"legacy" is either a renamed column`},
		"column names exchanged since": {mistake: delete2, remains: all, fails: true, says: "either a renamed column",
			later: "ALTER TABLE orders RENAME note TO x; ALTER TABLE orders RENAME price TO note; ALTER TABLE orders RENAME x TO price"},
		"table's name reused since": {mistake: "DELETE FROM sessions", later: "ALTER TABLE sessions RENAME TO retired | CREATE TABLE sessions(token)",
			fails: true, says: `The SQL changes only "retired"`},
		"table dropped since":        {mistake: "DELETE FROM sessions", later: "DROP TABLE sessions", fails: true, says: "dropped since"},
		"keyless table after VACUUM": {mistake: "DELETE FROM log WHERE line = 'x'", later: "VACUUM", remains: all, fails: true, says: "renumbered"},
		"keyless table with VACUUM":  {mistake: "DELETE FROM log WHERE line = 'x'; VACUUM", remains: all, fails: true, says: "renumbered"},
		"standalone virtual table": {setup: "CREATE VIRTUAL TABLE docs USING fts4(v); INSERT INTO docs VALUES('a')", mistake: "DELETE FROM docs",
			fails: true, says: `virtual table "docs" are not undone`},
		"dropped virtual table": {setup: "CREATE VIRTUAL TABLE docs USING fts4(v)", mistake: "DROP TABLE docs", remains: all, fails: true, says: "not undone"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, shop+c.setup)
			o := h.mistake(c.mistake, c.o)
			h.commit(cmp.Or(c.later, "SELECT 1"))
			script, err := h.undo(o)
			if (err != nil) != c.fails {
				t.Fatalf("error = %v, want failure %t:\n%s", err, c.fails, script)
			}
			if !says(fmt.Sprint(script, err), c.says) {
				t.Errorf("the output lacks %q: %v\n%s", c.says, err, script)
			}
			h.apply(script)
			want := dump(t, reference(t, shop+c.setup, strings.Replace(c.remains, all, c.mistake, 1), c.later))
			if got := dump(t, h.DB); !slices.Equal(got, want) {
				t.Errorf("the database lacks %q, and should not have %q:\n%s", without(want, got), without(got, want), script)
			}
		})
	}
}

func TestRestoredRowsReachTheFullTextIndex(t *testing.T) {
	for _, module := range []string{"fts4", "fts5"} {
		t.Run(module, func(t *testing.T) {
			if _, err := reference(t).Exec("CREATE VIRTUAL TABLE f USING " + module + "(v)"); err != nil {
				t.Skip(err)
			}
			h := newHistory(t, shop+strings.Replace(search, "fts4", module, 1))
			script, err := h.undo(h.mistake("DELETE FROM orders", Options{}))
			if err != nil {
				t.Fatal(err)
			}
			h.apply(script)
			if got := query(t, h.DB, "SELECT rowid FROM search WHERE search MATCH 'second'"); !slices.Equal(got, []string{"(2)"}) {
				t.Errorf("the search finds %v, want row 2", got)
			}
		})
	}
}

// The index's trigger writes the table itself, which must not disturb the script's count of rows.
func TestActiveTriggerMayUpdateItsOwnTable(t *testing.T) {
	h := newHistory(t, shop+search+`CREATE TRIGGER search_change AFTER UPDATE OF note ON orders BEGIN
		UPDATE search SET note = new.note WHERE rowid = new.id; UPDATE orders SET code = code WHERE id = new.id; END`)
	script, err := h.undo(h.mistake("UPDATE orders SET note = ''", updates))
	if err != nil {
		t.Fatal(err)
	}
	h.apply(script)
}

func TestRowsThatNeedTheApplicationsCollationAreListed(t *testing.T) {
	h := newHistory(t, shop)
	o := h.mistake(delete2, Options{})
	h.commit("PRAGMA writable_schema=ON; UPDATE sqlite_schema SET sql = replace(sql, 'UNIQUE', 'COLLATE custom UNIQUE')")
	if script, err := h.undo(o); err == nil || !strings.Contains(script, "VALUES (2, 'b', 20, 'second')") {
		t.Errorf("error = %v, want a conflict that lists the row:\n%s", err, script)
	}
}

func TestUndoCrossesAChangeOfPageSize(t *testing.T) {
	h := newHistory(t, shop)
	want := dump(t, h.DB)
	o := h.mistake(delete2, Options{})
	if err := h.Restart("PRAGMA page_size=1024; VACUUM"); err != nil {
		t.Fatal(err)
	}
	script, err := h.undo(o)
	if err != nil {
		t.Fatal(err)
	}
	h.apply(script)
	if got := dump(t, h.DB); !slices.Equal(got, want) {
		t.Errorf("the database lacks %q", without(want, got))
	}
}

func TestAdviceRecoversADroppedColumn(t *testing.T) {
	before := newHistory(t, shop)
	h := newHistory(t, shop)
	script, _ := h.undo(h.mistake("ALTER TABLE orders DROP note", Options{}))
	_, advice, _ := strings.Cut(script, "ATTACH 'before.db'")
	if out, err := h.shell("ALTER TABLE orders ADD note TEXT; ATTACH '" + before.path + "'" + advice); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if lost := without(dump(t, before.DB), dump(t, h.DB)); len(lost) > 0 {
		t.Errorf("the database lacks %q", lost)
	}
}

func TestOutdatedScriptChangesNothing(t *testing.T) {
	for name, change := range map[string]string{
		"key taken":            "INSERT INTO items VALUES(2, 1, 'new')",
		"unique value taken":   "INSERT INTO orders VALUES(9, 'b', 0, '')",
		"nulled key set":       "UPDATE tickets SET order_id = 1",
		"updated row deleted":  "DELETE FROM tickets",
		"inserted row changed": "UPDATE orders SET note = 'new' WHERE id = 4",
		"new child":            "INSERT INTO tickets VALUES(9, 4, 'new')",
		"parent deleted":       delete3,
		"column added":         "ALTER TABLE items ADD size",
		"trigger dropped":      "DROP TRIGGER audit",
		"trigger added":        "CREATE TRIGGER stop BEFORE INSERT ON orders BEGIN SELECT RAISE(ROLLBACK, 'no'); END",
		"table created":        "CREATE TABLE sessions(token, data)",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, shop+audit)
			script, err := h.undo(h.mistake(delete2+";"+insert4+"; DELETE FROM items; DROP TABLE sessions",
				Options{Inserts: true, Tables: []string{"orders", "items", "sessions"}}))
			if err != nil {
				t.Fatal(err)
			}
			h.commit(change)
			h.checkRefused(script)
		})
	}
}

// The script does not write the child's table, but has to check it.
func TestChildAddedDuringTheReviewKeepsItsParent(t *testing.T) {
	h := newHistory(t, shop)
	script, err := h.undo(h.mistake(insert4, inserts))
	if err != nil {
		t.Fatal(err)
	}
	h.commit("INSERT INTO items VALUES(4, 4, 'new')")
	h.checkRefused(script)
}

// A locked database fails one statement, and a full disk also ends the transaction. sqlite3 runs the rest anyway.
func TestScriptIsAtomicAfterErrors(t *testing.T) {
	h := newHistory(t, shop+audit)
	script, err := h.undo(h.mistake(delete2, Options{}))
	if err != nil {
		t.Fatal(err)
	}
	for _, statement := range []string{"DROP TRIGGER", `INSERT INTO "items"`, `INSERT INTO "orders"`, "CREATE TRIGGER"} {
		h.checkRefused(strings.Replace(script, statement, "ROLLBACK;\n"+statement, 1))
		h.checkRefused(strings.NewReplacer(statement, "FAIL "+statement, "BEGIN IMMEDIATE", "FAIL").Replace(script))
	}
}
