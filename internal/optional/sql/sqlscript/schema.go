package sqlscript

import (
	"strings"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// Object is a row of sqlite_schema.
type Object struct{ Kind, Name, Table, SQL string }

// Virtual reports whether o is a virtual table.
func (o Object) Virtual() bool {
	return o.Kind == "table" && strings.HasPrefix(sqltext.Fold(o.SQL), "create virtual")
}

// FiresOn reports whether a trigger's event is the given one. The keywords are reserved, so the first is the event.
func (o Object) FiresOn(verb string) bool {
	for t := range sqltext.Tokens(o.SQL) {
		if t.Is("INSERT") || t.Is("UPDATE") || t.Is("DELETE") {
			return t.Is(verb)
		}
	}
	return false
}

// write is one effect of a statement in a trigger.
type write struct {
	verb   string // INSERT, UPDATE or DELETE
	table  string
	column string // only for UPDATE
}

// writes returns the effects of a trigger's own statements.
//
// INTO, DELETE and SET are reserved words, and a trigger can neither qualify nor alias the table that it writes. So the
// table's name is always next to one of these words.
func (o Object) writes() (all []write) {
	var previous sqltext.Token
	var table string
	inInsert := false
	for t, rest := sqltext.Next(o.SQL); t.Text != ""; t, rest = sqltext.Next(rest) {
		next, _ := sqltext.Next(rest)
		switch {
		case t.Is(";"):
			inInsert = false
		case t.Is("INTO"):
			inInsert = true
			table = next.Value()
			all = append(all, write{verb: "INSERT", table: table})
		case previous.Is("DELETE") && t.Is("FROM"):
			all = append(all, write{verb: "DELETE", table: next.Value()})
		case t.Is("SET"):
			if !inInsert { // An upsert updates the table of its INSERT.
				table = previous.Value()
			}
			for _, column := range assignedColumns(rest) {
				all = append(all, write{verb: "UPDATE", table: table, column: column})
			}
		}
		previous = t
	}
	return all
}

// assignedColumns returns the columns of the assignments that follow SET, as in "a = f(1, 2), (b, c) = (3, 4)".
func assignedColumns(sql string) (columns []string) {
	var previous sqltext.Token
	depth := 0
	inValue := false
	for t := range sqltext.Tokens(sql) {
		startsFrom := t.Is("FROM") && !previous.Is("DISTINCT")
		switch {
		case t.Is("("):
			depth++
		case t.Is(")"):
			depth--
		case !inValue && t.IsName():
			columns = append(columns, t.Value())
		case depth > 0:
		case t.Is(";"), t.Is("WHERE"), t.Is("ON"), startsFrom:
			return columns
		default:
			inValue = !t.Is(",")
		}
		previous = t
	}
	return columns
}
