package sqlscript

import (
	"strings"
	"testing"
)

func TestTriggerStaysActiveOnlyIfItWritesAVirtualTable(t *testing.T) {
	trigger := func(name, event, table, body string) Object {
		return Object{"trigger", name, table, "CREATE TRIGGER " + name + " " + event + " ON " + table + " BEGIN " + body + "; END"}
	}
	const index = "INSERT INTO search VALUES(1);"
	for body, c := range map[string]struct {
		active bool
		check  string
	}{
		"UPDATE t SET a = 1 /* INSERT INTO search */":       {},
		"UPDATE t SET search = 'search'":                    {},
		"INSERT INTO t SELECT count(*) FROM search":         {},
		"DELETE FROM entries":                               {},
		"REPLACE INTO [Search] VALUES(1)":                   {active: true},
		"UPDATE OR IGNORE 'search' SET a = 1":               {active: true},
		"DELETE FROM search WHERE a IN (SELECT a FROM t)":   {active: true},
		"INSERT INTO entries VALUES(1)":                     {active: true},
		"UPDATE t SET a = '\x1b'":                           {true, `"t"."a"`},
		index + "UPDATE t SET a = f(x, y), (b, c) = (x, y)": {true, `"t"."a", "t"."b", "t"."c"`},
		index + "UPDATE items SET a = 1":                    {true, `"items"."a"`},
		index + "DELETE FROM log":                           {true, `the rows that it deletes from "log", "totals"."n"`},

		index + "UPDATE t SET a = x IS DISTINCT FROM y, b = 1 FROM u, v":    {true, `"t"."a", "t"."b"`},
		index + "INSERT INTO log VALUES(1) ON CONFLICT DO UPDATE SET n = 2": {true, `the rows that it inserts into "log", "log"."n"`},
	} {
		plan := NewTriggers([]Object{
			{"table", "search", "search", "CREATE VIRTUAL TABLE search USING fts4(a)"},
			{"view", "entries", "entries", "CREATE VIEW entries AS SELECT 1"},
			trigger("forward", "INSTEAD OF INSERT", "entries", "INSERT INTO search VALUES(1)"),
			trigger("recursive", "AFTER DELETE", "log", "UPDATE totals SET n = n - 1; DELETE FROM log"),
			trigger("suspended", "AFTER UPDATE", "items", "UPDATE totals SET edits = edits + 1"),
			trigger("tested", "AFTER DELETE", "items", body),
		}).Plan(func(table string) bool { return table == "items" })
		if active := len(plan.Active) == 1; active != c.active {
			t.Errorf("%q: active = %t, want %t", body, active, c.active)
		}
		_, check, _ := strings.Cut(strings.Join(plan.Warnings, ""), "check ")
		if check = strings.TrimSuffix(check, "."); check != c.check {
			t.Errorf("%q: the values to check are %s, want %s", body, check, c.check)
		}
	}
}
