package undo

import (
	"cmp"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/sqlarchive"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestManualShowsARealReport(t *testing.T) {
	t.Parallel()
	h := newHistory(t, `CREATE TABLE orders(id INTEGER PRIMARY KEY AUTOINCREMENT, status);
		CREATE TABLE items(id INTEGER PRIMARY KEY, order_id REFERENCES orders ON DELETE CASCADE);
		CREATE TABLE sessions(token TEXT PRIMARY KEY); INSERT INTO sessions VALUES('a'), ('b');
		WITH c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT 51) INSERT INTO orders SELECT i, 'open' FROM c;
		INSERT INTO items SELECT NULL, id FROM orders, sessions`)
	script, err := h.undo(h.mistake("DELETE FROM orders WHERE id <= 50; UPDATE orders SET status = 'paid'; UPDATE sessions SET token = upper(token)",
		Options{Tables: []string{"orders"}, LookBack: true}))
	testenv.Must(t, err)
	page, err := os.ReadFile("../../../../docs/undo.md")
	testenv.Must(t, err)
	report, _, _ := strings.Cut(script, "-- \n-- To omit")
	variable := regexp.MustCompile(`(?m)^-- |(transaction|txid) \d+|[\d-]{10} [\d:]{8}`)
	if !strings.Contains(variable.ReplaceAllString(string(page), ""), variable.ReplaceAllString(report, "")) {
		t.Errorf("docs/undo.md lacks this report:\n%s", report)
	}
}

func TestReportOffersOnlyChoicesThatApply(t *testing.T) {
	const (
		changeNewer = "Change that value in the newer row"
		deleteNewer = "If the mistake inserted"
		takeB       = "INSERT INTO orders VALUES(9, 'b', 0, '')"
		takeSecond  = "INSERT INTO orders VALUES(9, 'z', 1, 'SECOND')"
	)
	for name, c := range map[string]struct {
		setup, mistake, later, says, omits string
		o                                  Options
	}{
		"conflict in the mistaken column": {mistake: "UPDATE orders SET price = 0; UPDATE orders SET note = '' WHERE id = 3", o: updates,
			later: "UPDATE orders SET price = 5 WHERE id = 1", omits: "--column",
			says: "columns: price 2, note 1 CONFLICT orders 1 updated columns: price 1 (1 changed since)"},
		"conflict in a timestamp": {mistake: "UPDATE orders SET price = 0, note = ''", later: "UPDATE orders SET note = 'x' WHERE id < 3", o: updates,
			says: "keep their current note: This reverses the other columns, in 3 of 3 updated rows", omits: "--column note"},
		"unique value taken later": {mistake: delete2 + ";" + insert4, later: takeB, says: changeNewer, omits: deleteNewer},
		"inserted rival has changed": {mistake: delete2 + ";" + takeB, later: "UPDATE orders SET price = 1", o: inserts,
			says: changeNewer, omits: deleteNewer},
		"partial index with a collation": {setup: "CREATE UNIQUE INDEX u ON orders(note COLLATE NOCASE) WHERE price > 0",
			mistake: delete2 + ";" + takeSecond, says: deleteNewer},
		"index on an expression": {setup: "CREATE UNIQUE INDEX u ON orders(lower(note))", mistake: delete2, later: takeSecond,
			says: changeNewer, omits: deleteNewer},
		"exchanged unique values":     {mistake: "UPDATE orders SET code = NULL; UPDATE orders SET code = char(100 - id)", o: updates, omits: changeNewer},
		"unique value deleted twice":  {mistake: delete2 + " | " + takeB + " | DELETE FROM orders", says: "UNIQUE", omits: changeNewer},
		"update above a deleted ID":   {mistake: delete2 + "; UPDATE orders SET price = 0 WHERE id = 3", omits: "reused"},
		"updates around a deleted ID": {mistake: delete2 + "; UPDATE orders SET price = 0", omits: "reused"},
		"emptied table with more traffic": {says: "CONFLICT items 1 updated",
			mistake: "DELETE FROM items; INSERT INTO items(name) VALUES('a') | INSERT INTO items(name) VALUES('b'), ('c') | UPDATE items SET name = ''"},
		"update below a survivor":  {mistake: deleteItem2 + "; UPDATE orders SET price = 0 WHERE id = 2", omits: "reused"},
		"unselected table emptied": {mistake: delete2 + "; DELETE FROM log; INSERT INTO log VALUES('new')", o: orders, omits: "reused"},
		"short-lived rows of another table": {mistake: delete2 + "; INSERT INTO sessions VALUES('u', 3) | DELETE FROM sessions", o: orders,
			says: "sessions (lost 3, gained 1)"},
		"flags for updates also revive rows": {mistake: "DELETE FROM sessions; UPDATE orders SET price = 0;" + delete2 + ";" + insert4,
			o: Options{Tables: []string{"sessions"}}, says: "--table orders --include updates would overwrite 2 and revive 1 columns"},
		"flags for deletes also delete rows": {mistake: "DELETE FROM sessions;" + delete2 + ";" + insert4,
			o: Options{Tables: []string{"sessions"}, Inserts: true}, says: "--table orders would revive 1 and delete 1;"},
		"effects of a replacement":       {mistake: delete2, later: takeB, says: "stay deleted, and its parents may return as duplicates"},
		"newer row may be a replacement": {mistake: delete2, later: takeB, says: "If the newer row replaces the older one, apply this SQL"},
		"times of earlier rows": {mistake: deleteItem2 + " | SELECT 1 | DELETE FROM items | DELETE FROM orders", o: single,
			says: "earlier items 3 lost in 2 restore points, from " + local(sqlarchive.Time(2)) + " to " + local(sqlarchive.Time(4))},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, shop+c.setup)
			o := h.mistake(c.mistake, c.o)
			h.commit(cmp.Or(c.later, "SELECT 1"))
			script, err := h.undo(o)
			if script == "" || !says(script, c.says) || c.omits != "" && says(script, c.omits) {
				t.Errorf("want a report with %q and without %q, got error %v and:\n%s", c.says, c.omits, err, script)
			}
		})
	}
}

func TestSecondUndoReversesTheColumnThatHadConflicts(t *testing.T) {
	t.Parallel()
	const later = "UPDATE orders SET note = 'x' WHERE id = 1"
	h := newHistory(t, shop)
	o := h.mistake("UPDATE orders SET price = 0, note = ''", updates)
	h.commit(later)
	script, err := h.undo(o)
	if !says(script, "then undo that column alone") {
		t.Errorf("the report lacks the second step:\n%s", script)
	}
	o = h.advised(script, err)
	h.undoCompletely(o)
	o.Columns = []string{"note"}
	if script, err = h.undo(o); err == nil {
		t.Error("the later note is not a conflict")
	}
	h.commit(script)
	h.checkEquals(shop, later)
}

func TestChangingTheNewerRowResolvesAUniqueValue(t *testing.T) {
	t.Parallel()
	h := newHistory(t, shop)
	o := h.mistake(delete2, Options{})
	h.commit("INSERT INTO orders VALUES(9, 'b', 0, '')")
	again := h.advised(h.undo(o))
	h.commit("UPDATE orders SET code = 'z' WHERE id = 9")
	h.undoCompletely(again)
	h.checkEquals(shop, "INSERT INTO orders VALUES(9, 'z', 0, '')")
}
