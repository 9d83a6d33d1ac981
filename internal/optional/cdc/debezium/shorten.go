package debezium

import (
	"cmp"
	"maps"
	"slices"
	"sort"
)

// minOmitted is the length in bytes that an encoded value must exceed to be worth omitting.
const minOmitted = 100

// Shorten tries to fit a row event into limit bytes by replacing its longest values with [Unavailable]. It
// prefers to give up values of the old row, and keeps as much of the new row as it can. The resulting event
// lists the affected columns. It may still exceed the limit.
func Shorten(event []byte, limit int) []byte {
	if len(event) <= limit {
		return event
	}
	var e Event
	if e.Decode(event) != nil || !e.hasRow() {
		return event
	}
	before, after := longestFirst(e.Before), longestFirst(e.After)
	forms := e.Source.decodedForms()
	without := func(ofBefore, ofAfter int) []byte {
		return e.appendEdited(nil, omit(e.Before, forms.before, before[:ofBefore]), omit(e.After, forms.after, after[:ofAfter]), nil)
	}
	ofAfter := sort.Search(len(after), func(n int) bool { return len(without(len(before), n)) <= limit })
	ofBefore := sort.Search(len(before), func(n int) bool { return len(without(n, ofAfter)) <= limit })
	return without(ofBefore, ofAfter)
}

// longestFirst returns the indexes of the values that are worth omitting, in order of decreasing length.
func longestFirst(columns []Column) (indexes []int) {
	for i, c := range columns {
		if len(c.Value) > minOmitted {
			indexes = append(indexes, i)
		}
	}
	slices.SortStableFunc(indexes, func(a, b int) int { return cmp.Compare(len(columns[b].Value), len(columns[a].Value)) })
	return indexes
}

// omit returns a copy of a row in which the values at the given indexes are replaced with the [Unavailable]
// placeholder.
func omit(columns []Column, forms map[string]form, indexes []int) editedRow {
	row := editedRow{slices.Clone(columns), map[string]form{}}
	maps.Copy(row.forms, forms)
	for _, i := range indexes {
		row.columns[i].Value, row.forms[columns[i].Name] = []byte(`"`+Unavailable+`"`), form{unavailable: true}
	}
	return row
}
