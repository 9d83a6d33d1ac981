package sqldiff

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

var (
	// creationColumn matches the names under which frameworks store a row's creation time. Other times prove nothing,
	// because different rows often share a deadline or an appointment.
	creationColumn = lazyregexp.New(`(?i)^(created(_?at|_?on)?|inserted_?at|date_?(created|joined))$`)
	// preciseTime requires a fraction, because two primaries can each create a row within one second.
	preciseTime = lazyregexp.New(`^\d{4}-\d\d-\d\d[ T]\d\d:\d\d:\d\d\.\d*[1-9]`)
)

// creationTime is the column that has a row's creation time. That time survives edits, so it shows whether two versions
// with the same key are one row. A nil creationTime stands for a table without such a column.
type creationTime struct {
	position int // in tableDiff.columns
	// constants are the times that every new row may get, as from a default that was evaluated only once.
	constants []string
}

// readCreationTime returns nil if t has no such column.
func (t *tableDiff) readCreationTime(ctx context.Context, all []sideTable) (*creationTime, error) {
	c := &creationTime{position: slices.IndexFunc(t.columns, creationColumn.MatchString)}
	if c.position < 0 {
		return nil, nil
	}
	for _, of := range all {
		constants, err := of.constantTimes(ctx, t.columns[c.position])
		if err != nil {
			return nil, err
		}
		c.constants = append(c.constants, constants...)
	}
	return c, nil
}

// constantTimes returns the time in a column's default, and the time of the table's last two rows if they share it.
// Earlier rows often share a time for harmless reasons, such as an import.
func (of sideTable) constantTimes(ctx context.Context, column string) (times []string, err error) {
	order := quoted(of.primary)
	if of.rowid != "" {
		order = []string{of.rowid}
	}
	query := fmt.Sprintf(`SELECT trim(dflt_value, '''"') FROM pragma_table_info(?) WHERE name = ? COLLATE NOCASE
		UNION ALL
		SELECT time FROM (SELECT t.%s COLLATE BINARY AS time FROM %s AS t ORDER BY t.%s DESC LIMIT 2)
		GROUP BY time HAVING count(*) = 2`,
		sqltext.QuoteName(column), sqltext.QuoteName(of.name), strings.Join(order, " DESC, t."))
	var value any
	err = of.scan(ctx, "creation times", []any{&value}, func() {
		if time := asPreciseTime(value); time != "" {
			times = append(times, time)
		}
	}, query, of.name, column)
	return times, err
}

// asPreciseTime returns the time in a value, or "" if it has no precise one.
func asPreciseTime(value any) string {
	text, _ := value.(string)
	return preciseTime.FindString(text)
}

// of returns a row's creation time, or "" if it has no precise one.
func (c *creationTime) of(row []any) string {
	if c == nil || row == nil {
		return ""
	}
	return asPreciseTime(row[c.position])
}

// shareConstant reports whether two rows have the same constant as their creation time, which proves nothing.
func (c *creationTime) shareConstant(a, b []any) bool {
	return c != nil && slices.Contains(c.constants, c.of(a)) && c.of(a) == c.of(b)
}

// compare reports whether two rows were created at the same time, and whether their creation times can show that.
func (c *creationTime) compare(a, b []any) (equal, known bool) {
	ofA, ofB := c.of(a), c.of(b)
	known = ofA != "" && ofB != "" && !c.shareConstant(a, b)
	return known && ofA == ofB, known
}

// identifiedByCreationTime reports whether the creation time shows that the quarantined and the current row with one
// key are the same row. A copy of a row can keep that time, so it does not override evidence of two rows.
func (t *tableDiff) identifiedByCreationTime(kept, was, now []any) bool {
	if equal, _ := t.created.compare(kept, now); !equal {
		return false
	}
	if t.baseUnknown {
		differs := func(i int) bool { return !same(kept[i], now[i]) }
		return !slices.ContainsFunc(t.referencePositions(), differs)
	}
	bothAdded := was == nil
	return !bothAdded
}

// removedFrom returns a copy of a row without its creation time.
func (c *creationTime) removedFrom(row []any) []any {
	return slices.Concat(row[:c.position], row[c.position+1:])
}
