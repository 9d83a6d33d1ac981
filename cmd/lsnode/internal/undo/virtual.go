package undo

import (
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// virtualTable is a virtual table, usually a full-text index. The script writes it only through triggers.
type virtualTable struct {
	object
	changed  bool     // by the mistake
	triggers []object // the existing triggers that write it
}

// inspectVirtual excludes a virtual table's shadow tables, which only its module may write.
func (j *job) inspectVirtual(o object) {
	v := virtualTable{object: o}
	for _, t := range j.tables {
		if t.touched && rows.IsShadowTable(v.Name, v.SQL, t.def.Name) {
			v.changed = true
			t.touched = false
		}
	}
	for _, trigger := range j.schema {
		if j.triggers.Maintains(trigger, v.Name) {
			v.triggers = append(v.triggers, trigger)
		}
	}
	j.virtual = append(j.virtual, v)
}

// follows reports whether the schema shows that v's content depends on t.
func (j *job) follows(v virtualTable, t *table) bool {
	onTable := func(o object) bool { return t.named(o.Table) && j.triggers.Maintains(o, v.Name) }
	if slices.ContainsFunc(slices.Concat(v.triggers, t.recreate), onTable) {
		return true
	}
	tokens := slices.Collect(sqltext.Tokens(v.SQL))
	for i := 2; i < len(tokens); i++ {
		if tokens[i-2].Is("CONTENT") && tokens[i-1].Is("=") {
			return t.named(tokens[i].Value())
		}
	}
	return false
}

// hasTrigger reports whether an INSERT, UPDATE or DELETE on t fires one of v's triggers.
func (v virtualTable) hasTrigger(t *table, verb string) bool {
	return slices.ContainsFunc(v.triggers, func(o object) bool { return sameName(o.Table, t.def.Name) && o.FiresOn(verb) })
}

func (v virtualTable) filledByTrigger() bool {
	return slices.ContainsFunc(v.triggers, func(o object) bool { return o.FiresOn("INSERT") })
}

// reportVirtual reports a virtual table whose changes no trigger reverses.
func (j *job) reportVirtual(v virtualTable) {
	restoresRows := slices.ContainsFunc(j.selected(), func(t *table) bool { return j.reverses(t, deleted) })
	maintained := len(v.triggers) > 0
	if restoresRows {
		maintained = v.filledByTrigger()
	}
	leftToTriggers := maintained && !hasName(j.Tables, v.Name)
	staysChanged := v.changed && !leftToTriggers
	askedInVain := staysChanged && j.asked(v.Name)
	missesRows := slices.ContainsFunc(j.selected(), func(t *table) bool { return j.follows(v, t) && j.leavesOutdated(v, t) })

	message := fmt.Sprintf("Changes to virtual table %s are not undone. Rebuild it, or copy its rows from the result of\n  %s",
		sqltext.QuoteName(v.Name), j.restoreCommand(j.result.First-1))
	if askedInVain || missesRows {
		j.result.warn("%s", message)
	} else if staysChanged {
		j.result.note("%s", message)
	}
}

// leavesOutdated reports whether v will disagree with t, which it follows, after the script.
func (j *job) leavesOutdated(v virtualTable, t *table) bool {
	if !v.changed {
		// DROP TABLE fires no trigger. So v still has the rows, and the new table's trigger would add them again.
		return t.revived && v.hasTrigger(t, "INSERT") && j.has(t, all(was(deleted), is(picked)))
	}
	// A trigger may only copy changes, such as an author's new name, into the entries of another table's rows.
	onlyAmends := v.hasTrigger(t, "UPDATE") && !v.hasTrigger(t, "INSERT") && !v.hasTrigger(t, "DELETE")
	if onlyAmends && v.filledByTrigger() {
		return false
	}
	// A child's trigger can index the child together with its parent.
	triggerReverses := func(op operation) bool {
		return v.hasTrigger(t, op.reversal()) || slices.ContainsFunc(j.links, func(l link) bool {
			return l.parent == t && v.hasTrigger(l.child, op.reversal()) && j.reverses(l.child, op)
		})
	}
	lacksRestoredRows := j.reverses(t, deleted) && !triggerReverses(deleted)
	keepsRemovedRows := j.reverses(t, inserted) && !triggerReverses(inserted)
	indexed := slices.DeleteFunc(t.writable(), func(c *column) bool { return !mentions(v.SQL, c.name) })
	keepsMistakenValues := !triggerReverses(updated) && j.has(t, all(was(updated), reversed(), changed(indexed...)))
	return lacksRestoredRows || keepsRemovedRows || keepsMistakenValues
}
