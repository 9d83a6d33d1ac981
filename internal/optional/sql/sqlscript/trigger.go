package sqlscript

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// Triggers knows which tables the triggers of a schema write.
type Triggers struct {
	all []Object
	// The keys of these maps are folded names.
	on      map[string][]Object
	views   map[string]bool
	virtual map[string]bool
}

// NewTriggers returns the triggers of a schema. Their order should be that of creation, which determines the order in
// which they run.
func NewTriggers(schema []Object) *Triggers {
	t := &Triggers{on: map[string][]Object{}, views: map[string]bool{}, virtual: map[string]bool{}}
	for _, o := range schema {
		switch table := sqltext.Fold(o.Table); {
		case o.Kind == "trigger":
			t.all = append(t.all, o)
			t.on[table] = append(t.on[table], o)
		case o.Kind == "view":
			t.views[table] = true
		case o.Virtual():
			t.virtual[table] = true
		}
	}
	return t
}

// Maintains reports whether o is a trigger that writes a table, directly or through a view.
func (t *Triggers) Maintains(o Object, table string) bool {
	isTable := func(w write) bool { return sqltext.Fold(w.table) == sqltext.Fold(table) }
	return o.Kind == "trigger" && slices.ContainsFunc(t.effects(o, t.onView), isTable)
}

// MaintainsVirtual is like [Triggers.Maintains] for any virtual table.
func (t *Triggers) MaintainsVirtual(trigger Object) bool {
	return slices.ContainsFunc(t.effects(trigger, t.onView), func(w write) bool { return t.virtual[sqltext.Fold(w.table)] })
}

func (t *Triggers) onView(trigger Object) bool { return t.views[sqltext.Fold(trigger.Table)] }

// effects returns the writes of a trigger, and of the triggers that it fires in turn, as far as follow accepts them.
func (t *Triggers) effects(trigger Object, follow func(Object) bool) []write {
	all := trigger.writes()
	visited := map[string]bool{trigger.Name: true}
	for i := 0; i < len(all); i++ {
		for _, next := range t.on[sqltext.Fold(all[i].table)] {
			if !visited[next.Name] && next.FiresOn(all[i].verb) && follow(next) {
				visited[next.Name] = true
				all = append(all, next.writes()...)
			}
		}
	}
	return all
}

// TriggerPlan says how a script treats the triggers on the tables that it writes.
type TriggerPlan struct {
	Suspended []Object // The script drops these triggers, and creates them again at its end.
	Active    []Object
	Warnings  []string // one for each active trigger that also writes an ordinary table

	targets map[string]bool
}

// MayWrite reports whether an active trigger can change an ordinary table, directly or through other triggers.
func (p TriggerPlan) MayWrite(table string) bool { return p.targets[sqltext.Fold(table)] }

// Plan suspends the triggers on the written tables, because they already ran when the rows were first written. A
// trigger stays active if it maintains a virtual table, which a script does not write itself. So does a trigger that a
// script cannot create again, because it is not [SafeToPrint].
func (t *Triggers) Plan(written func(table string) bool) TriggerPlan {
	p := TriggerPlan{targets: map[string]bool{}}
	for _, o := range t.all {
		switch {
		case !written(o.Table):
		case t.MaintainsVirtual(o) || !SafeToPrint(o.SQL):
			p.Active = append(p.Active, o)
		default:
			p.Suspended = append(p.Suspended, o)
		}
	}
	runs := func(o Object) bool { return !slices.Contains(p.Suspended, o) }
	for _, o := range p.Active {
		var values []string
		for _, w := range t.effects(o, runs) {
			table := sqltext.Fold(w.table)
			ordinary := !t.virtual[table] && !t.views[table]
			if ordinary && !slices.Contains(values, w.values()) {
				p.targets[table] = true
				values = append(values, w.values())
			}
		}
		if len(values) > 0 {
			p.Warnings = append(p.Warnings, fmt.Sprintf("Trigger %s stays active and also writes an ordinary table, so it may apply a change twice.\n"+
				"  Afterwards, check %s.", sqltext.QuoteName(o.Name), strings.Join(values, ", ")))
		}
	}
	return p
}

// values names the values that w changes, for the operator.
func (w write) values() string {
	switch w.verb {
	case "INSERT":
		return "the rows that it inserts into " + sqltext.QuoteName(w.table)
	case "DELETE":
		return "the rows that it deletes from " + sqltext.QuoteName(w.table)
	}
	return sqltext.QuoteName(w.table) + "." + sqltext.QuoteName(w.column)
}
