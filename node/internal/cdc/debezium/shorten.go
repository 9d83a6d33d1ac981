package debezium

import (
	"cmp"
	"slices"
	"sort"
)

// minOmitted is the length in bytes that an encoded value must exceed to be worth omitting.
const minOmitted = 100

// Shorten replaces the longest values of a row event with [Unavailable] until the event fits in limit
// bytes, and names those columns in "source". It omits a value of the after image only if omitting the long
// values of the before image is not enough. The result may still exceed the limit.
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

// WithoutColumns removes the columns for which the drop callback returns true from a row event. It removes them
// from the old row, the new row, and the members of "source" that describe value encodings. It leaves "key" as
// it is. An event that is not a row event is returned unchanged.
func WithoutColumns(event []byte, drop func(column string) bool) []byte {
	e, ok := parseRow(event)
	if !ok {
		return event
	}
	dropped := func(c column) bool { return drop(c.name) }
	e.before, e.after = slices.DeleteFunc(e.before, dropped), slices.DeleteFunc(e.after, dropped)
	return e.encode()
}
