package sqldiff

import (
	"strings"
	"testing"
)

const (
	shop = `CREATE TABLE users(id INTEGER PRIMARY KEY, email TEXT COLLATE NOCASE UNIQUE, visits DEFAULT 0);
		CREATE TABLE orders(id INTEGER PRIMARY KEY, user REFERENCES users);
		CREATE TABLE items(name PRIMARY KEY, order_id REFERENCES orders, email REFERENCES users(email));
		INSERT INTO users(email) VALUES('ann'), ('bob');`
	cy        = "INSERT INTO users(email) VALUES('cy');"
	stranger  = "INSERT INTO users(email) VALUES('stranger');"
	deleteBob = "DELETE FROM users WHERE id = 2;"
	bobsOrder = "INSERT INTO orders VALUES(1, 2);"
	cysOrder  = "INSERT INTO orders VALUES(1, 3);"
	item      = "INSERT INTO items VALUES('pen', 1, NULL);"
	// buyers shows the buyer of each order, and then the number of items.
	buyers = `SELECT group_concat(ifnull(email, 'nobody')), (SELECT count(*) FROM items) FROM orders LEFT JOIN users ON users.rowid = user`
)

// recoveryScript returns the path of the current database, and the script for the lost commits.
func recoveryScript(t *testing.T, before, lost, later string, unknownState bool) (now, script string) {
	if unknownState {
		kept, now := pair(t, before, lost, later)
		return now, *compareFrom(t, "", kept, now, &Report{})
	}
	now, script, _ = threeWayDiff(t, before, lost, later)
	return now, script
}

func TestReferencesKeepTheirMeaning(t *testing.T) {
	for name, c := range map[string]struct {
		before, lost, later string
		unknown             bool
		want, says          string
	}{
		"rejected parent": {lost: cy + cysOrder + item, later: "INSERT INTO users VALUES(9, 'CY', 0)", want: "|0", says: `"orders" that is skipped`},
		"update to a rejected parent": {before: bobsOrder, lost: cy + "UPDATE orders SET user = 3",
			later: "INSERT INTO users VALUES(9, 'cy', 0)", want: "bob|0"},
		"deleted parent":                  {lost: bobsOrder, later: deleteBob, want: "|0", says: "the database lacks"},
		"replaced parent":                 {lost: bobsOrder, later: deleteBob + stranger, want: "|0", says: "ID reused"},
		"edited parent":                   {lost: bobsOrder, later: "UPDATE users SET visits = 1", want: "bob|0", says: "check that this parent"},
		"renamed parent":                  {before: cy, lost: bobsOrder, later: "UPDATE users SET email = 'rob' WHERE id = 2", want: "rob|0"},
		"conflict of parent":              {lost: bobsOrder + "UPDATE users SET visits = 2", later: "UPDATE users SET visits = 1", want: "bob|0"},
		"equal orders of different users": {lost: cy + cysOrder + item, later: stranger + cysOrder, want: "stranger|0", says: "whose own parent"},
		"parents already recovered":       {lost: cy + cysOrder + item, later: cy + cysOrder, want: "cy|1"},
		"affinity":                        {lost: cy + "INSERT INTO orders VALUES(1, '3')", later: stranger, want: "|0", says: keyTaken},
		"collation":                       {lost: cy + "INSERT INTO items VALUES('pen', NULL, 'CY')", later: stranger, want: "|0"},
		"generated reference": {before: "ALTER TABLE items ADD g AS (length(name)) REFERENCES users",
			lost: cy + "INSERT INTO items(name) VALUES('pen'), ('ab')", later: stranger, want: "|1"},
		"created table": {lost: cy + "CREATE TABLE admins(user REFERENCES users); INSERT INTO admins VALUES(3)", later: stranger,
			want: "|0", says: keyTaken + `: INSERT INTO "admins"`},
		"renamed key":                {lost: cy + cysOrder, later: stranger + "ALTER TABLE users RENAME id TO n", want: "|0", says: "cannot be followed"},
		"dangling reference":         {lost: cysOrder, want: "nobody|0"},
		"dangling, and key is taken": {lost: cysOrder, later: stranger, want: "|0"},

		"delete of a later row's parent":      {lost: deleteBob, later: bobsOrder, want: "bob|0", says: "would lose its parent"},
		"replacement of a later row's parent": {lost: deleteBob + stranger, later: bobsOrder, want: "bob|0"},
		"delete without a cascade":            {before: bobsOrder, lost: deleteBob, want: "nobody|0"},
		"cascade of a parent that stays": {before: bobsOrder + item, lost: deleteBob + "DELETE FROM orders; DELETE FROM items",
			later: "CREATE TABLE cards(user REFERENCES users); INSERT INTO cards VALUES(2)", want: "bob|1"},

		"unknown state, identical parent": {unknown: true, lost: bobsOrder + item, later: stranger, want: "bob|1"},
		"unknown state, inserted parent":  {unknown: true, lost: cy + cysOrder + item, want: "cy|1"},
		"unknown state, different parent": {unknown: true, lost: cy + cysOrder + item, later: stranger, want: "|0", says: "may be another row"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			now, script := recoveryScript(t, shop+c.before, c.lost, c.later, c.unknown)
			if got := sqlite(t, now, script+buyers); got != c.want {
				t.Errorf("buyers and items = %s, want %s, after\n%s", got, c.want, script)
			}
			if !strings.Contains(script, c.says) {
				t.Errorf("the script does not say %q:\n%s", c.says, script)
			}
		})
	}
}

func TestChildOfAParentBeyondTheLimitIsSkipped(t *testing.T) {
	t.Parallel()
	kept, now := pair(t, shop, stranger+cy+"INSERT INTO orders VALUES(1, 4)", "")
	_, script := compare(t, kept, now, 1)
	if got := sqlite(t, now, script+buyers); got != "|0" || !strings.Contains(script, "higher --limit") {
		t.Errorf("buyers and items = %s, want none and advice:\n%s", got, script)
	}
}

func TestRowWithoutAUniqueKeyIsUnrelatedIfMostValuesDiffer(t *testing.T) {
	for name, c := range map[string]struct {
		a, b []any
		want bool
	}{
		"only text":    {[]any{1, "ann", nil}, []any{1, "bob", nil}, true},
		"only number":  {[]any{1, 100}, []any{1, 70}, false},
		"half":         {[]any{1, "ann", "new"}, []any{1, "ann", "paid"}, false},
		"two of three": {[]any{1, 5, 30, "new"}, []any{1, 6, 40, "new"}, true},
	} {
		if got := new(idReuse).unrelated(c.a, c.b); got != c.want {
			t.Errorf("%s: unrelated = %t, want %t", name, got, c.want)
		}
	}
}
