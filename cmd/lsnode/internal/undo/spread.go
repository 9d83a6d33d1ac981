package undo

import (
	"fmt"
	"strings"
)

// side is one end of a foreign key: a table's entries of some kind, and their columns of that key.
type side struct {
	table   *table
	columns []*column
	kind    condition // must not depend on a state that is spreading
}

func (l link) parents(kind ...condition) side  { return side{l.parent, l.to, all(kind...)} }
func (l link) children(kind ...condition) side { return side{l.child, l.from, all(kind...)} }

// matches holds if the columns of an entry's version have the values of an entry of the other side.
func matches(columns []*column, v version, other side) condition {
	if other.table.entries == "" {
		return never
	}
	return conditionf("(%s) IN (SELECT %s%s)", list(columns, asText(v)), list(other.columns, asText(before)), other.table.where(other.kind))
}

// dependency passes the state of a source entry on to the target entries that have the same values.
type dependency struct {
	source, target side
	why            string // the reason, if the state is a conflict
}

// spread moves an entry from one state to another if it depends, directly or not, on an entry in that other state.
//
// A pass over the tables is cheap, and a few suffice for most schemas. But if each row refers to the previous one, a
// pass advances by only one row. So [job.followChains] does the rest.
func (j *job) spread(from, to state, dependencies []dependency) {
	const passes = 4
	var possible []dependency
	for _, d := range dependencies {
		if d.source.table.entries != "" && d.target.table.entries != "" {
			possible = append(possible, d)
		}
	}
	for range passes {
		var moved int64
		for _, d := range possible {
			reached := d.source
			reached.kind = all(is(to), reached.kind)
			if !j.has(reached.table, reached.kind) {
				continue
			}
			moved += j.move(d.target.table, from, to, d.why, all(d.target.kind, matches(d.target.columns, before, reached)))
		}
		if moved == 0 {
			return
		}
	}
	j.followChains(from, to, possible)
}

// followChains is [job.spread] as the search of a graph, which visits each value of each dependency once. A value leads
// to its target entries, and an entry leads to the values of which it is a source.
func (j *job) followChains(from, to state, dependencies []dependency) {
	j.db.exec(`CREATE TABLE entries.lsnode_sources(dependency, value, entries, id, state, PRIMARY KEY(entries, id, dependency)) WITHOUT ROWID;
		CREATE TABLE entries.lsnode_targets(dependency, value, entries, id, state, PRIMARY KEY(dependency, value, id)) WITHOUT ROWID`)
	for i, d := range dependencies {
		add := func(into string, s side, states condition) {
			j.db.exec(fmt.Sprintf("INSERT INTO %s SELECT ?, %s, ?, id, state%s", into, s.value(),
				s.table.where(all(states, s.kind, every(s.columns, notNull(before))))), i, s.table.entries)
		}
		add("entries.lsnode_sources", d.source, anyOf(is(from), is(to)))
		add("entries.lsnode_targets", d.target, is(from))
	}
	j.db.exec(`CREATE TABLE entries.lsnode_reached AS WITH RECURSIVE reached(dependency, value) AS (
			SELECT dependency, value FROM entries.lsnode_sources WHERE state = ?
			UNION
			SELECT s.dependency, s.value FROM reached
				CROSS JOIN entries.lsnode_targets USING (dependency, value) CROSS JOIN entries.lsnode_sources AS s USING (entries, id))
		SELECT dependency, id FROM reached CROSS JOIN entries.lsnode_targets USING (dependency, value)`, to)
	for i, d := range dependencies {
		j.move(d.target.table, from, to, d.why, conditionf("e.id IN (SELECT id FROM entries.lsnode_reached WHERE dependency = %d)", i))
	}
	j.db.exec("DROP TABLE entries.lsnode_sources; DROP TABLE entries.lsnode_targets; DROP TABLE entries.lsnode_reached")
}

// value returns an expression that combines the side's columns, and compares as in [matches].
func (s side) value() string {
	return strings.Join(perColumn(s.columns, func(c *column) string {
		return fmt.Sprintf("typeof(%[1]s) || hex(%[1]s)", asText(before)(c))
	}), " || ")
}

// spreadConflicts holds back the rows that depend on a row that is not reversed. They would refer to nothing, or to
// an unrelated row that has reused the key.
func (j *job) spreadConflicts() {
	var dependencies []dependency
	for _, l := range j.links {
		if !l.child.selected || l.parent.entries == "" {
			continue
		}
		parentLeft := l.needs(was(deleted), is(left))
		// If the parent returns, the row that was deleted later had only reused its key.
		parentReturns := l.refers(anyOf(was(deleted), l.parent.replacedRowIsBack()))
		parentDeletedSince := all(l.needs(was(deletedLater), is(left)), not(parentReturns))

		j.suspectParents(l)
		why := "it refers to a row of " + l.parent.quoted() + " that "
		j.conflict(l.child, l.whyParentLeft(), parentLeft)
		j.conflict(l.child, why+"has been deleted since", parentDeletedSince)

		parentIsGone := anyOf(was(deleted), l.parent.mayBeReplaced())
		dependencies = append(dependencies, dependency{l.parents(parentIsGone), l.children(l.restoresReference()), why + "has a conflict"})
		if j.Inserts && l.child.doubt == "" {
			stillRefers := l.child.rowIsAsRecorded(l.from)
			dependencies = append(dependencies,
				dependency{l.parents(was(inserted)), l.children(was(inserted)), why + "has a conflict"},
				dependency{l.children(was(inserted), stillRefers), l.parents(was(inserted)), l.whyReferenced()})
		}
	}
	j.spread(picked, conflicting, dependencies)
}
