package sqldiff

import (
	"context"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// childCheck enforces, for one foreign key, that the script takes no key away from a parent while a later row refers to
// it. The next row with that key would inherit the child.
type childCheck struct {
	link
	reader
	plan     *plan
	childKey []string // nil if the child's references were not compared
	childRow versions // a child's reference and then its compared columns, by its key

	whyReferenced, whyReplaced, whyParentStays string
}

func (c *comparison) checkChildren(ctx context.Context, l link) {
	if l.parent == nil || !c.plan.changesExistingRows(l.parent) {
		return
	}
	k := &childCheck{link: l, reader: reader{ctx: ctx}, plan: c.plan,
		whyReferenced: "because a row of " + sqltext.QuoteName(l.Child) + " would lose its parent, or get another one" + l.child.limitHint(),
		whyReplaced: "because the lost commits may have deleted this row and reused its ID, and a row of " +
			sqltext.QuoteName(l.Child) + " refers to it" + l.child.limitHint(),
		whyParentStays: "because the change of its parent in " + sqltext.QuoteName(l.Parent) + " is skipped",
	}
	defer k.close()
	if k.findRemovals(); c.plan.hasRemovals() {
		k.scanChildren()
	}
	if k.err == nil {
		return
	}
	for s := range c.plan.changesOfExistingRows(l.parent) {
		if s.mayChange(l.To) {
			c.skip(s, "because "+l.whyUnchecked(k.err))
		}
	}
}

// findRemovals records the steps that take a key away.
func (k *childCheck) findRemovals() {
	k.plan.clearRemovals()
	t := k.parent
	row := k.prepareVersions(t, t.columns, t.keyColumns)
	currentKeys := k.prepare(t.now, k.Parent, slices.Concat(t.keyColumns, k.To), t.keyColumns)
	var keptHolder lookup
	if len(common(k.To, t.definition.declared)) == len(k.To) {
		keptHolder = k.prepare(t.kept, k.Parent, t.keyColumns, k.To)
	}
	for s := range k.plan.changesOfExistingRows(t) {
		switch {
		case s.phase == deletes, k.replacedInCopy(t, row, s.key):
			k.plan.addRemoval(s.key, s)
		case s.mayChange(k.To) && keptHolder != nil:
			// The key may still match, if it is generated or has a collation.
			n := len(t.keyColumns)
			if keys := currentKeys(s.key); keys != nil && !sameRow(keptHolder(keys[n:]), s.key) {
				k.plan.addRemoval(keys[:n], s)
			}
		}
	}
}

// scanChildren reads the child table once, because its references often have no index.
func (k *childCheck) scanChildren() {
	selected := qualified("+p", k.parent.keyColumns)
	if k.inCopy() && k.child.keyColumns != nil {
		k.childKey = k.child.keyColumns
		k.childRow = k.prepareVersions(k.child, slices.Concat(k.From, k.child.columns), k.childKey)
		selected += ", " + qualified("+c", k.childKey)
	}
	query := fmt.Sprintf("SELECT %s FROM %s AS c CROSS JOIN %s AS p ON (%s) = (%s)", selected,
		sqltext.QuoteName(k.Child), sqltext.QuoteName(k.Parent), qualified("p", k.To), qualified("+c", k.From))
	n := len(k.parent.keyColumns)
	k.each(k.parent.now, query, n+len(k.childKey), func(row []any) bool {
		if removal := k.plan.removalOf(row[:n]); removal != nil {
			k.checkChild(removal, row[n:])
		}
		return true
	})
}

// checkChild handles a row of the current database whose parent loses its key.
func (k *childCheck) checkChild(removal *step, key []any) {
	c := k.parent.comparison
	why := k.whyReferenced
	if !removal.mayChange(k.To) {
		why = k.whyReplaced
	}
	if k.childKey == nil {
		c.skip(removal, why)
		return
	}
	if s := k.child.stepOf(key); s != nil && s.changesExistingRow() {
		// A cascade is applied entirely or not at all, so a parent that stays keeps its children.
		c.require(removal, s, why)
		c.require(s, removal, k.whyParentStays)
		return
	}
	if !k.plan.isSkipped(removal) && !k.leftByLostCommits(key) {
		c.skip(removal, why)
	}
}

// leftByLostCommits reports whether a child had its reference at the branch point, and the lost commits left the child
// alone. The script then only repeats what the application did.
func (k *childCheck) leftByLostCommits(key []any) bool {
	kept, was, now := k.childRow.kept(key), k.childRow.was(key), k.childRow.now(key)
	if was == nil || now == nil {
		return false
	}
	return sameRow(kept, was) && sameRow(was[:len(k.From)], now[:len(k.From)])
}
