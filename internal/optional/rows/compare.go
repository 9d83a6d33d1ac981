package rows

import (
	"fmt"
	"slices"
)

// item is one element of a b-tree level: either a subtree, or a single cell. Cells occur because the
// interior pages of a WITHOUT ROWID table hold rows too.
type item struct {
	page uint32
	cell int32 // cell index, or -1 for the whole subtree
}

// comparison holds the state for diffing the old and new versions of one table.
type comparison struct {
	*Tracker
	before, after      *dbState
	oldTable, newTable *Table
	// from holds, for each column of newTable, its index in oldTable, or -1 for a new column. It is nil if the
	// table is new or its definition is unchanged.
	from        []int
	sameRecords bool // True if equal record bytes decode to equal rows in the old and the new table.
	// canPrune is true if the comparison may skip unchanged subtrees that the old and the new b-tree share.
	// That is not always safe: after a schema change, for example, the same bytes can decode to different rows.
	canPrune bool
	pruned   bool // At least one subtree common to both trees was skipped.
}

// diffTrees compares the old and the new b-tree of a table, given their root pages, and emits the row changes.
// A root of 0 means that the tree does not exist.
//
// It descends both trees one level at a time. If one tree is taller, it first descends that tree alone until
// both are at the same height. At each level from there on, it discards the unchanged subtrees that the trees
// share, if c.canPrune allows it. At the leaves, it compares the rows that remain.
func (c *comparison) diffTrees(before, after uint32) error {
	var olds, news []item
	ho, hn := 0, 0
	var err error
	if before != 0 {
		olds = []item{{before, -1}}
		if ho, err = c.before.height(before); err != nil {
			return err
		}
	}
	if after != 0 {
		news = []item{{after, -1}}
		if hn, err = c.after.height(after); err != nil {
			return err
		}
	}
	// Limit the number of pages read from each tree, so that a cycle in a corrupt database cannot loop forever.
	left := [2]int64{int64(c.before.count), int64(c.after.count)}
	for h := max(ho, hn); ; h-- {
		level := c.canPrune && h <= min(ho, hn)
		// The slices "olds" and "news" hold the current level of the old and the new b-tree. inOld[i] is true
		// if olds[i] also occurs in the new tree. inNew[i] is true if news[i] also occurs in the old tree.
		var inOld, inNew []bool
		if level {
			olds, news, inOld, inNew = c.align(olds, news)
		}
		if h == 0 {
			for i, it := range olds {
				if it.cell < 0 && (inOld == nil || !inOld[i]) {
					c.ownerUpdates = append(c.ownerUpdates, ownership{it.page, 0})
				}
			}
			break
		}
		if h <= ho {
			if olds, err = c.expand(c.before, olds, inOld, false, &left[0]); err != nil {
				return err
			}
		}
		if h <= hn {
			if news, err = c.expand(c.after, news, inNew, true, &left[1]); err != nil {
				return err
			}
		}
	}
	return c.join(olds, news)
}

// The align method takes the items (subtrees and cells) at one level of a table's old and new b-trees. It
// returns both lists without the unchanged subtrees that occur in both trees.
//
// Other items can occur in both trees too, for example a subtree that contains a changed page. inOld and inNew
// mark those items in the returned lists.
//
// The two trees have their common items in the same order. The method therefore matches the common prefix and
// suffix directly, and needs a map only for the middle.
func (c *comparison) align(olds, news []item) (a, b []item, inOld, inNew []bool) {
	clean := func(i item) bool { return i.cell < 0 && !c.marks.has(i.page) }
	a, b = olds[:0], news[:0]
	keepBoth := func(i item) {
		if clean(i) {
			c.pruned = true
			return
		}
		a, b, inOld, inNew = append(a, i), append(b, i), append(inOld, true), append(inNew, true)
	}
	for len(olds) > 0 && len(news) > 0 && olds[0] == news[0] {
		keepBoth(olds[0])
		olds, news = olds[1:], news[1:]
	}
	end := 0
	for end < len(olds) && end < len(news) && olds[len(olds)-1-end] == news[len(news)-1-end] {
		end++
	}
	tail := slices.Clone(olds[len(olds)-end:])
	olds, news = olds[:len(olds)-end], news[:len(news)-end]
	if len(olds) > 0 && len(news) > 0 {
		have := make(map[item]bool, len(olds))
		for _, i := range olds {
			have[i] = false
		}
		for _, i := range news {
			_, both := have[i]
			if both {
				have[i] = true
			}
			if both && clean(i) {
				c.pruned = true
				continue
			}
			b, inNew = append(b, i), append(inNew, both)
		}
		for _, i := range olds {
			if both := have[i]; !both || !clean(i) {
				a, inOld = append(a, i), append(inOld, both)
			}
		}
	} else {
		for _, i := range olds {
			a, inOld = append(a, i), append(inOld, false)
		}
		for _, i := range news {
			b, inNew = append(b, i), append(inNew, false)
		}
	}
	for _, i := range tail {
		keepBoth(i)
	}
	return a, b, inOld, inNew
}

// The expand method takes the subtrees and cells at one level of a b-tree, and returns those at the level
// below. It also queues updates to c.owners, which maps each page to its parent. isNew is true for the new
// version of the tree.
//
// both[i] is true if all[i] occurs in the old and the new tree. Such a page may itself be unchanged. In that
// case, its children and cells are returned only if they lead to a changed page.
func (c *comparison) expand(s *dbState, all []item, both []bool, isNew bool, left *int64) ([]item, error) {
	var out []item
	for i, it := range all {
		if it.cell >= 0 {
			out = append(out, it)
			continue
		}
		if *left--; *left < 0 {
			return nil, fmt.Errorf("%w: a b-tree has more pages than the database", ErrCorrupt)
		}
		c.Stats.Pages++
		n, err := s.node(it.page)
		if err != nil {
			return nil, err
		}
		if n.leaf() {
			return nil, fmt.Errorf("%w: the leaves of a b-tree are not on one level", ErrCorrupt)
		}
		shared := both != nil && both[i]
		markedOnly := shared && !c.written.has(it.page)
		if !shared && !isNew {
			c.ownerUpdates = append(c.ownerUpdates, ownership{it.page, 0})
		}
		for k := 0; k <= n.cells; k++ {
			child, err := n.child(k)
			if err != nil {
				return nil, err
			}
			if !markedOnly || c.marks.has(child) {
				out = append(out, item{child, -1})
			} else {
				c.pruned = true
			}
			if isNew && !markedOnly {
				c.ownerUpdates = append(c.ownerUpdates, ownership{child, it.page})
			}
			if k < n.cells && n.kind == indexInterior {
				if markedOnly {
					cell, err := s.cell(&n, k)
					if err != nil {
						return nil, err
					}
					if cell.overflow == 0 || !c.marks.has(cell.overflow) {
						continue
					}
				}
				out = append(out, item{it.page, int32(k)})
			}
		}
		if len(out) > 4*int(s.count)+1<<20 {
			return nil, fmt.Errorf("%w: a b-tree has more pages than the database", ErrCorrupt)
		}
	}
	return out, nil
}
