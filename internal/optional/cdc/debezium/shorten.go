package debezium

import (
	"cmp"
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
	e, ok := parseRow(event)
	if !ok {
		return event
	}
	before, after := longestFirst(e.before), longestFirst(e.after)
	without := func(ofBefore, ofAfter int) []byte {
		short := e
		short.before, short.after = omit(e.before, before[:ofBefore]), omit(e.after, after[:ofAfter])
		return short.encode()
	}
	ofAfter := sort.Search(len(after), func(n int) bool { return len(without(len(before), n)) <= limit })
	ofBefore := sort.Search(len(before), func(n int) bool { return len(without(n, ofAfter)) <= limit })
	return without(ofBefore, ofAfter)
}

// longestFirst returns the indexes of the values that are worth omitting, in order of decreasing length.
func longestFirst(columns []column) (indexes []int) {
	for i, c := range columns {
		if len(c.value) > minOmitted {
			indexes = append(indexes, i)
		}
	}
	slices.SortStableFunc(indexes, func(a, b int) int { return cmp.Compare(len(columns[b].value), len(columns[a].value)) })
	return indexes
}

// omit returns a copy of columns in which the values at the given indexes are replaced with the [Unavailable]
// placeholder.
func omit(columns []column, indexes []int) []column {
	columns = slices.Clone(columns)
	for _, i := range indexes {
		columns[i].value, columns[i].form = []byte(`"`+Unavailable+`"`), form{unavailable: true}
	}
	return columns
}

// WithoutColumns removes from a row event the columns for which the callback returns true. They disappear from
// the old row, the new row, and metadata such as the list of base64-encoded columns. The event's "key" object
// is not changed. Other kinds of event are returned as they are.
func WithoutColumns(event []byte, drop func(column string) bool) []byte {
	e, ok := parseRow(event)
	if !ok {
		return event
	}
	dropped := func(c column) bool { return drop(c.name) }
	e.before, e.after = slices.DeleteFunc(e.before, dropped), slices.DeleteFunc(e.after, dropped)
	return e.encode()
}
