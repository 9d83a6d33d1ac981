package undo

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// ownedTable is a table whose rows know their true parent. Besides the given columns, a row has a label that identifies
// it forever, its parent's label as owner, a value v that every update changes, and the group of its family.
type ownedTable struct {
	name, columns string
	unique        string // a column that gets the next number, as for an invoice, or ""
	parent        string
	from, to      string // the foreign key's columns
	constraint    string
	options       string
}

type ownedSchema struct {
	tables   []ownedTable
	triggers string
	// invariant selects rows only if a trigger ran too often or too rarely.
	invariant string
	// created returns a new row's creation time. If it is nil, rows have none.
	created func(a *author) string
}

const (
	reusedID  = "id INTEGER PRIMARY KEY"
	countedID = "id INTEGER PRIMARY KEY AUTOINCREMENT"
)

var customersAndOrders = []ownedTable{
	{name: "customers", columns: countedID + ", email UNIQUE", unique: "email"},
	{name: "orders", columns: countedID + ", customer", parent: "customers", from: "customer", to: "id"},
	{name: "items", columns: countedID + ", order_id", parent: "orders", from: "order_id", to: "id"},
}

var usersAndPosts = []ownedTable{
	{name: "users", columns: reusedID + ", email UNIQUE", unique: "email"},
	{name: "posts", columns: reusedID + ", user", parent: "users", from: "user", to: "id"},
	{name: "comments", columns: reusedID + ", post TEXT", parent: "posts", from: "post", to: "id"},
}

var ownedSchemas = map[string]ownedSchema{
	"reused IDs": {tables: usersAndPosts},
	"creation times": {
		tables:  usersAndPosts,
		created: func(a *author) string { return fmt.Sprintf("2026-01-30 14:02:11.%09d", a.IntN(1e9)) },
	},
	"constant creation time": {
		tables:  usersAndPosts,
		created: func(*author) string { return "2026-01-30 14:02:11.048213" },
	},
	"unique keys": {tables: []ownedTable{
		{name: "invoices", columns: countedID + ", number INTEGER UNIQUE", unique: "number"},
		{name: "lines", columns: countedID + ", serial TEXT UNIQUE, invoice", unique: "serial", parent: "invoices", from: "invoice", to: "number"},
		{name: "claims", columns: countedID + ", line", parent: "lines", from: "line", to: "serial"},
	}},
	"composite keys": {tables: []ownedTable{
		{name: "tenants", columns: countedID},
		{name: "projects", columns: "id, tenant, n", unique: "n", parent: "tenants", from: "tenant", to: "id",
			constraint: ", PRIMARY KEY(n, tenant)", options: "WITHOUT ROWID"},
		{name: "issues", columns: countedID + ", tenant, project", parent: "projects", from: "tenant, project", to: "tenant, n"},
	}},
	"cycles": {tables: []ownedTable{
		{name: "teams", columns: countedID + ", name UNIQUE, lead", unique: "name", parent: "members", from: "lead", to: "id"},
		{name: "members", columns: countedID + ", team", parent: "teams", from: "team", to: "id"},
		{name: "folders", columns: reusedID + ", name UNIQUE, folder", unique: "name", parent: "folders", from: "folder", to: "id"},
	}},
	"triggers": {
		tables: customersAndOrders,
		triggers: `CREATE VIRTUAL TABLE search USING fts4(label); CREATE TABLE charges(item TEXT PRIMARY KEY, search);
			CREATE TRIGGER charge AFTER INSERT ON items BEGIN -- saves a search
				INSERT INTO charges VALUES(new.v, 1) ON CONFLICT DO UPDATE SET search = search + 1; END;`,
		invariant: "SELECT * FROM charges WHERE search <> 1",
	},
	"search index": {
		tables: customersAndOrders,
		triggers: `CREATE VIRTUAL TABLE search USING fts4(label);
			CREATE TRIGGER added AFTER INSERT ON items BEGIN
				INSERT INTO search(docid, label) SELECT new.id, new.label FROM orders WHERE id = new.order_id; END;
			CREATE TRIGGER removed AFTER DELETE ON items BEGIN DELETE FROM search WHERE docid = old.id; END;`,
		invariant: "SELECT * FROM (SELECT id, label FROM items UNION ALL SELECT docid, label FROM search) GROUP BY 1, 2 HAVING count(*) <> 2",
	},
}

func (t ownedTable) definition() string {
	constraints := t.constraint
	if t.parent != "" {
		constraints += fmt.Sprintf(", FOREIGN KEY(%s) REFERENCES %s(%s) ON DELETE CASCADE ON UPDATE CASCADE", t.from, t.parent, t.to)
	}
	return fmt.Sprintf("CREATE TABLE %s(%s, label, ordinal, created_at, owner, v, grp%s) %s;", t.name, t.columns, constraints, t.options)
}

// author generates one side's writes. Rows refer only to rows of their own group.
type author struct {
	*rand.Rand
	ownedSchema
	name   string // distinguishes the labels and values of different authors
	number int    // the last unique value; authors collide if their numbers overlap
	ownIDs bool   // use that number as the ID, instead of letting SQLite choose
}

// groups is the number of independent families of rows.
const groups = 3

// setup returns the schema and its first rows.
func (a *author) setup() string {
	var script string
	for _, t := range a.tables {
		script += t.definition()
	}
	script += a.triggers
	for i := range 4 * groups {
		group := groups - 1 - i%groups // Group 0 gets the highest IDs, which SQLite may reuse.
		for position, t := range a.tables {
			if startsCycle := position == 0 || t.parent == t.name; startsCycle && i < 2*groups {
				t.parent = ""
			}
			script += a.insert(t, group) + ";"
		}
	}
	return script + a.writes(3, 0, "; ", a.move)
}

// writes returns n statements of the given kinds.
func (a *author) writes(n, group int, separator string, kinds ...func(t ownedTable, group int) string) string {
	statements := make([]string, n)
	for i := range statements {
		statements[i] = kinds[a.IntN(len(kinds))](a.tables[a.IntN(len(a.tables))], group)
	}
	return strings.Join(statements, separator)
}

// traffic returns n writes of all kinds.
func (a *author) traffic(n, group int, separator string) string {
	return a.writes(n, group, separator, a.insert, a.insert, a.insert, a.insert, a.insert, a.edit, a.move, a.renumber, a.delete)
}

func (a *author) nextValue() string {
	a.number++
	return fmt.Sprintf("'%s%d'", a.name, a.number)
}

// anyRow continues a SELECT of one row, which is often the newest.
func (a *author) anyRow(table string, group int) string {
	return fmt.Sprintf(" FROM %s WHERE grp = %d ORDER BY ordinal * %d %% 101, ordinal DESC LIMIT 1", table, group, a.IntN(2)*a.IntN(101))
}

func (a *author) whereAnyRow(t ownedTable, group int) string {
	return " WHERE label = (SELECT label" + a.anyRow(t.name, group) + ")"
}

func (a *author) insert(t ownedTable, group int) string {
	columns := "label, v, ordinal, grp"
	label := a.nextValue()
	values := fmt.Sprintf("%s, %[1]s, %d, %d", label, a.number, group)
	if a.created != nil {
		columns += ", created_at"
		values += ", '" + a.created(a) + "'"
	}
	if a.ownIDs {
		columns += ", id"
		values += fmt.Sprint(", ", a.number)
	}
	if t.unique != "" {
		columns += ", " + t.unique
		values += fmt.Sprint(", ", a.number)
	}
	if t.parent != "" {
		columns += ", owner, " + t.from
		values += ", 'of ' || label, " + t.to + a.anyRow(t.parent, group)
	}
	return fmt.Sprintf("INSERT OR IGNORE INTO %s(%s) SELECT %s", t.name, columns, values)
}

func (a *author) delete(t ownedTable, group int) string {
	return "DELETE FROM " + t.name + a.whereAnyRow(t, group)
}

func (a *author) edit(t ownedTable, group int) string {
	return "UPDATE " + t.name + " SET v = " + a.nextValue() + a.whereAnyRow(t, group)
}

// move gives a row another parent, unless that would change its primary key.
func (a *author) move(t ownedTable, group int) string {
	if t.parent == "" || t.constraint != "" {
		return a.edit(t, group)
	}
	return fmt.Sprintf("UPDATE %s SET v = %s, (owner, %s) = (SELECT 'of ' || label, %s%s)%s",
		t.name, a.nextValue(), t.from, t.to, a.anyRow(t.parent, group), a.whereAnyRow(t, group))
}

// renumber changes a row's unique value, unless that is part of its primary key.
func (a *author) renumber(t ownedTable, group int) string {
	if t.unique == "" || t.constraint != "" {
		return a.edit(t, group)
	}
	value := a.nextValue()
	return fmt.Sprintf("UPDATE OR IGNORE %s SET v = %s, %s = %d%s", t.name, value, t.unique, a.number, a.whereAnyRow(t, group))
}
