package sqldiff

import (
	"strings"
	"testing"
)

func TestEditedParentIsDistinguishedFromItsReplacement(t *testing.T) {
	const (
		schema = `CREATE TABLE users(name PRIMARY KEY); INSERT INTO users VALUES('ann'), ('bob');
			CREATE TABLE carts(id INTEGER PRIMARY KEY, user REFERENCES users, code UNIQUE, createdAt DATETIME,
				status DEFAULT 'open', total DEFAULT 0, version DEFAULT 1);
			CREATE TABLE items(cart REFERENCES carts);`
		early  = "'2026-01-30 14:02:11.048213'"
		late   = "'2026-01-30T14:02:19.5Z'"
		coarse = "'2026-01-30 14:02:11.000000'"
		add    = "INSERT INTO items VALUES(1);"
		pay    = "UPDATE carts SET status = 'paid', total = 9, version = 2;"
		remove = "DELETE FROM carts;"
		owners = "SELECT group_concat(user || ' ' || status) FROM items JOIN carts ON id = cart"
	)
	cart := func(user, code, created string) string {
		return "INSERT INTO carts(user, code, createdAt) VALUES('" + user + "', " + code + ", " + created + ");"
	}
	dated := cart("ann", "NULL", early)
	undated := cart("ann", "NULL", "NULL")
	bobs := cart("bob", "NULL", "NULL")
	for name, c := range map[string]struct {
		before, lost, later string
		unknown             bool
		want, says          string
	}{
		"later edit":       {before: dated, lost: add, later: pay, want: "ann paid"},
		"lost edit":        {before: dated, lost: pay, later: add, want: "ann paid"},
		"new unique value": {before: cart("ann", "7", early), lost: add, later: "UPDATE carts SET code = 8", want: "ann open"},
		"handed over":      {before: dated, lost: add, later: "UPDATE carts SET user = 'bob'", want: "bob open"},
		"recovered, edit":  {lost: dated + add, later: dated + pay, says: keyTaken},
		"recovered":        {lost: dated + add, later: dated, want: "ann open"},
		"two copies":       {lost: dated + add, later: cart("bob", "NULL", early), says: keyTaken},
		"reused number":    {before: cart("ann", "7", early), lost: add, later: remove + cart("bob", "7", late), says: "ID reused"},

		"undated, later replacement": {before: undated, lost: add, later: remove + bobs, says: "ID reused"},
		"undated, lost replacement":  {before: undated, lost: remove + bobs, later: add, want: "ann open", says: "reused its ID"},
		"undated, first owner":       {before: "INSERT INTO carts DEFAULT VALUES;", lost: add, later: "UPDATE carts SET user = 'ann'", want: "ann open"},

		"unknown state, edit":        {unknown: true, before: dated, lost: add, later: pay, want: "ann paid"},
		"unknown state, another row": {unknown: true, lost: cart("ann", "7", early) + add, later: cart("bob", "7", late)},
		"unknown state, two copies":  {unknown: true, lost: dated + add, later: cart("bob", "NULL", early), says: "may be another row"},
		"unknown state, same second": {unknown: true, lost: cart("ann", "7", coarse) + add, later: cart("bob", "7", coarse)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			now, script := recoveryScript(t, schema+c.before, c.lost, c.later, c.unknown)
			if got := sqlite(t, now, script+owners); got != c.want {
				t.Errorf("the item's cart is %q, want %q, after\n%s", got, c.want, script)
			}
			if !strings.Contains(script, c.says) {
				t.Errorf("the script does not say %q:\n%s", c.says, script)
			}
		})
	}
}

func TestConstantCreationTimeIdentifiesNoRow(t *testing.T) {
	const (
		fixed       = "'2026-01-30 14:02:11.048213'"
		plain       = "CREATE TABLE users(id INTEGER PRIMARY KEY, name, created_at DATETIME);"
		withDefault = "CREATE TABLE users(id INTEGER PRIMARY KEY, name, created_at DATETIME DEFAULT " + fixed + ");"
		noRowid     = "CREATE TABLE users(id PRIMARY KEY, name, created_at DATETIME) WITHOUT ROWID;"
		orders      = "CREATE TABLE orders(user REFERENCES users);"
		ann         = "INSERT INTO users VALUES(1, 'ann', " + fixed + ");"
		stranger    = "REPLACE INTO users VALUES(1, 'stranger', " + fixed + ");"
		second      = "INSERT INTO users VALUES(2, 'bob', " + fixed + ");"
		signup      = "INSERT INTO users VALUES(3, 'cy', '2026-02-01 09:00:00.5');"
		order       = "INSERT INTO orders VALUES(1);"
		buyers      = "SELECT group_concat(name) FROM orders JOIN users ON id = user"
	)
	for name, c := range map[string]struct{ before, lost, later, want string }{
		"default":          {before: withDefault, lost: ann + order, later: stranger},
		"two lost rows":    {before: plain, lost: ann + second + order, later: stranger},
		"two later rows":   {before: plain, lost: ann + order, later: stranger + second},
		"without rowid":    {before: noRowid, lost: ann + second + order, later: stranger},
		"later reuse":      {before: withDefault + ann, lost: order, later: stranger},
		"lost reuse":       {before: withDefault + ann, lost: stranger, later: order, want: "ann"},
		"imported, edited": {before: plain + ann + second + signup, lost: order, later: "UPDATE users SET name = upper(name)", want: "ANN"},
	} {
		for state, unknown := range map[string]bool{"known": false, "unknown": true} {
			t.Run(name+"/"+state, func(t *testing.T) {
				t.Parallel()
				now, script := recoveryScript(t, c.before+orders, c.lost, c.later, unknown)
				if got := sqlite(t, now, script+buyers); got != c.want {
					t.Errorf("the buyer is %q, want %q, after\n%s", got, c.want, script)
				}
			})
		}
	}
}
