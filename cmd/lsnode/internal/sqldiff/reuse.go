package sqldiff

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// idReuse describes a table whose key is a rowid without AUTOINCREMENT. If its newest rows are deleted, SQLite gives
// their IDs to the next rows. A comparison of states sees that as an update, so only the values can suggest otherwise.
type idReuse struct {
	created          *creationTime
	uniqueKeys       [][]int         // positions in tableDiff.columns
	references       []int           // positions of the columns that refer to a parent
	highestUnchanged map[*side]int64 // compared with the branch point; filled when needed
}

// readIDReuse returns nil if SQLite does not reuse t's IDs.
func (t *tableDiff) readIDReuse(ctx context.Context) (*idReuse, error) {
	o, _ := find(t.kept.schema, "table", t.stats.Name)
	isAutoincrement := func(token sqltext.Token) bool { return token.Is("AUTOINCREMENT") }
	if !t.definition.alias || slices.ContainsFunc(slices.Collect(sqltext.Tokens(o.SQL)), isAutoincrement) {
		return nil, nil
	}
	var keys [][]int
	var position int
	var column string
	const query = `SELECT c.seqno, coalesce(c.name, '') FROM pragma_index_list(?) AS i, pragma_index_info(i.name) AS c
		WHERE i."unique" AND NOT i.partial ORDER BY i.seq, c.seqno`
	err := t.kept.scan(ctx, "indexes", []any{&position, &column}, func() {
		if position == 0 {
			keys = append(keys, nil)
		}
		keys[len(keys)-1] = append(keys[len(keys)-1], t.position(column))
	}, query, t.stats.Name)
	id := t.position(t.definition.primary[0])
	useless := func(key []int) bool { return slices.Contains(key, -1) || slices.Contains(key, id) }
	return &idReuse{
		created:          t.created,
		uniqueKeys:       slices.DeleteFunc(keys, useless),
		references:       t.referencePositions(),
		highestUnchanged: map[*side]int64{},
	}, err
}

// referencePositions returns the indexes of the compared columns that belong to one of t's foreign keys.
func (t *tableDiff) referencePositions() (positions []int) {
	for _, k := range t.kept.foreignKeys {
		if k.Child != t.stats.Name {
			continue
		}
		for _, column := range k.From {
			if i := t.position(column); i >= 0 {
				positions = append(positions, i)
			}
		}
	}
	return positions
}

// position returns the index of a compared column, or -1.
func (t *tableDiff) position(column string) int {
	return slices.IndexFunc(t.columns, func(c string) bool { return sqltext.Fold(c) == sqltext.Fold(column) })
}

// replaced reports whether a row of one side is probably not the row that had its ID at the branch point.
func (r *reader) replaced(t *tableDiff, s *side, key, was, row []any) bool {
	return t.reuse != nil && was != nil && row != nil && t.reuse.unrelated(was, row) && r.mayReuseID(t, s, key)
}

// replacedInCopy is [reader.replaced] for a row of the quarantined copy that has not been read yet.
func (r *reader) replacedInCopy(t *tableDiff, row versions, key []any) bool {
	if s := t.stepOf(key); s != nil && s.phase == updates {
		return s.unrelated && r.mayReuseID(t, t.kept, key)
	}
	return t.reuse != nil && r.replaced(t, t.kept, key, row.was(key), row.kept(key))
}

// mayReuseID reports whether SQLite can have assigned an ID again on one side. A new row's ID is higher than all
// existing IDs, so any higher row that is unchanged rules that out.
func (r *reader) mayReuseID(t *tableDiff, s *side, key []any) bool {
	id, isInteger := key[0].(int64)
	if t.reuse == nil || !isInteger {
		return false
	}
	highest, known := t.reuse.highestUnchanged[s]
	if !known {
		highest = math.MinInt64
		row := r.prepare(s, t.stats.Name, t.columns, t.keyColumns)
		query := fmt.Sprintf("SELECT %s FROM %s AS t ORDER BY t.%s DESC",
			qualified("+t", slices.Concat(t.keyColumns, t.columns)), sqltext.QuoteName(t.stats.Name), t.key[0])
		r.each(t.baseline, query, 1+len(t.columns), func(was []any) bool {
			unchanged := sameRow(was[1:], row(was[:1]))
			if unchanged {
				highest, _ = was[0].(int64)
			}
			return !unchanged
		})
		t.reuse.highestUnchanged[s] = highest
	}
	return id > highest
}

// unrelated reports whether two rows with the same ID look like different rows. Their creation times decide that,
// or else their unique keys. Without either, the rows must have different parents, or differ in most of their values.
func (u *idReuse) unrelated(a, b []any) bool {
	if equal, known := u.created.compare(a, b); known {
		return !equal
	}
	hasKey := false
	for _, key := range u.uniqueKeys {
		if slices.ContainsFunc(key, func(i int) bool { return a[i] == nil || b[i] == nil }) {
			continue
		}
		if !slices.ContainsFunc(key, func(i int) bool { return !same(a[i], b[i]) }) {
			return false
		}
		hasKey = true
	}
	otherParent := func(i int) bool { return a[i] != nil && b[i] != nil && !same(a[i], b[i]) }
	if hasKey || slices.ContainsFunc(u.references, otherParent) {
		return true
	}
	if u.created.shareConstant(a, b) {
		a, b = u.created.removedFrom(a), u.created.removedFrom(b)
	}
	return mostValuesDiffer(a, b)
}

// mostValuesDiffer returns false if only one number differs, such as a balance.
func mostValuesDiffer(a, b []any) bool {
	equal := -1 // The ID does not count.
	different := 0
	textDiffers := false
	for i := range a {
		if !same(a[i], b[i]) {
			_, isText := a[i].(string)
			textDiffers = textDiffers || isText
			different++
		} else if a[i] != nil {
			equal++
		}
	}
	substantial := different > 1 || textDiffers
	return substantial && different > equal
}
