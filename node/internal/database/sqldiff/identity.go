package sqldiff

import (
	"regexp"
	"slices"
)

var (
	// creationColumn matches the names under which frameworks store a row's creation time. Other times prove nothing,
	// because different rows often share a deadline or an appointment.
	creationColumn = regexp.MustCompile(`(?i)^(created(_?at|_?on)?|inserted_?at|date_?(created|joined))$`)
	// preciseTime requires a fraction, because two primaries can each create a row within one second.
	preciseTime = regexp.MustCompile(`^\d{4}-\d\d-\d\d[ T]\d\d:\d\d:\d\d\.\d*[1-9]`)
)

// creationTime is the position of the column that has a row's creation time, or -1. That time survives edits, so it
// shows whether two versions with the same key are one row.
type creationTime int

func findCreationTime(columns []string) creationTime {
	return creationTime(slices.IndexFunc(columns, creationColumn.MatchString))
}

// of returns a row's creation time, or "" if it has no precise one.
func (c creationTime) of(row []any) string {
	if c < 0 || row == nil {
		return ""
	}
	text, _ := row[c].(string)
	return preciseTime.FindString(text)
}

// compare reports whether two rows were created at the same time, and whether both have a precise creation time.
func (c creationTime) compare(a, b []any) (equal, known bool) {
	ofA, ofB := c.of(a), c.of(b)
	known = ofA != "" && ofB != ""
	return known && ofA == ofB, known
}
