package sink

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
)

// selection specifies the tables and columns that a receiver gets. ASCII letters in the names are converted to
// lower case, because SQLite ignores their case.
type selection struct {
	tables   []string // empty means all tables
	excluded []string // excluded tables
	columns  []string // excluded columns, each as returned by columnKey
	// listed, if not empty, holds the only columns to send, each as returned by columnKey. The tables field then has
	// their tables, and there are no exclusions.
	listed []string

	// The required field lists the tables and columns to hide from the receiver whose names must match the
	// schema. A name without a match suggests a rename, which would defeat the filter, so delivery of row
	// changes pauses. [selection.String] omits this list.
	required []exclusion
	// accepted lists the tables that are delivered even if they resemble a table with an exclusion.
	// [selection.String] omits this list.
	accepted []string
}

const (
	// anyTable is the wildcard in an option such as exclude-column=*.password, which applies to every table.
	anyTable = "*"
	// maxSelectionLen limits the length in bytes of a receiver's encoded table and column options, which are
	// stored in the cluster state. A longer encoding is replaced by its digest.
	maxSelectionLen = 400
)

// columnKey joins the names with a NUL byte, which SQLite does not allow in a name.
func columnKey(table, column string) string {
	return changelog.Fold(table) + "\x00" + changelog.Fold(column)
}

func (s selection) filter() changelog.Filter {
	f := changelog.Filter{Tables: s.tables, Exclude: s.excluded}
	if s.withholdsColumns() {
		f.MayOmit = s.excludes
	}
	return f
}

func (s selection) withholdsColumns() bool { return len(s.columns)+len(s.listed) > 0 }

func (s selection) excludes(table, column string) bool {
	if len(s.listed) > 0 {
		return !slices.Contains(s.listed, columnKey(table, column))
	}
	return slices.Contains(s.columns, columnKey(table, column)) || slices.Contains(s.columns, columnKey(anyTable, column))
}

// String encodes a sink's table and column options for storage in the cluster state. The result is empty if
// everything is selected. If the encoding exceeds maxSelectionLen, String returns a digest instead.
func (s selection) String() string {
	text := url.Values{"t": sorted(s.tables), "x": sorted(s.excluded), "c": sorted(s.columns), "l": s.listDigests()}.Encode()
	if len(text) > maxSelectionLen {
		sum := sha256.Sum256([]byte(text))
		return "digest=" + hex.EncodeToString(sum[:12])
	}
	return text
}

// sorted returns the distinct names in order.
func sorted(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }

// addedSince returns the tables that need a backfill because the sink's options have changed: widened tables have a
// column that used to be excluded, and added tables are newly selected. The argument holds the earlier options,
// encoded by String. known is false if the tables cannot be determined.
func (s selection) addedSince(encoded string) (widened, added []string, known bool) {
	if encoded == s.String() {
		return nil, nil, true
	}
	v, err := url.ParseQuery(encoded)
	was := selection{tables: v["t"], excluded: v["x"], columns: v["c"]}
	if err != nil || v.Has("digest") || len(was.tables) > 0 && len(s.tables) == 0 {
		return nil, nil, false
	}
	before, now := was.filter(), s.filter()
	for _, table := range slices.Concat(s.tables, was.excluded) {
		if now.Wants(table) && !before.Wants(table) {
			added = append(added, table)
		}
	}
	if v.Has("l") {
		widened = slices.DeleteFunc(s.widenedSince(tableSet(v.Get("l"))), func(table string) bool { return !before.Wants(table) })
	}
	for _, key := range was.columns {
		switch table, column, _ := strings.Cut(key, "\x00"); {
		case s.excludes(table, column):
		case table == anyTable:
			return nil, nil, false
		case now.Wants(table) && before.Wants(table):
			widened = append(widened, table)
		}
	}
	return sorted(widened), sorted(added), true
}

// keyError returns the error for a key column that the sink's options withhold.
func (s selection) keyError(table, column string) error {
	if len(s.listed) > 0 {
		return fmt.Errorf("column %q of table %q is part of the key, which identifies each row; "+
			"add column=%s.%s to the sink's options", column, table, escapeOption(table), escapeOption(column))
	}
	return fmt.Errorf("column %q of table %q is part of the key and cannot be excluded; "+
		"remove its exclude-column option, or use exclude-table", column, table)
}

// tableChange is one element of the "tableChanges" array in a schema event.
type tableChange struct {
	Type  string                     `json:"type"`
	ID    string                     `json:"id"`
	From  *tableOrigin               `json:"from,omitempty"`
	Table map[string]json.RawMessage `json:"table,omitempty"`
}

// tableOrigin describes an altered table before the change.
type tableOrigin struct {
	ID      string    `json:"id"`
	Columns []*string `json:"columns"` // previous name of each column; nil for a new column
}

// redactSchema removes the excluded columns from the column lists of a schema event, so that they match the
// rows. The DDL is unchanged, except that a sink with a column list gets none: it shows the other columns' defaults.
// It fails if a column list lacks the table's key. An excluded key pauses delivery only at a row, because a wildcard
// can match the key of a table that stays empty.
func (s selection) redactSchema(table string, data []byte) ([]byte, error) {
	var event map[string]json.RawMessage
	var changes []tableChange
	if err := json.Unmarshal(data, &event); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(event["tableChanges"], &changes); err != nil {
		return nil, err
	}
	for _, change := range changes {
		if change.Table == nil {
			continue
		}
		if err := s.redactColumnLists(table, change); err != nil {
			return nil, err
		}
	}
	if len(s.listed) > 0 {
		delete(event, "ddl")
	}
	event["tableChanges"], _ = json.Marshal(changes) // cannot fail: it was decoded from JSON
	return json.Marshal(event)
}

func (s selection) redactColumnLists(table string, change tableChange) error {
	var columns []json.RawMessage
	if err := json.Unmarshal(change.Table["columns"], &columns); err != nil {
		return err
	}
	var key []string
	if err := json.Unmarshal(change.Table["primaryKeyColumnNames"], &key); err != nil {
		return err
	}
	kept, keptFrom := []json.RawMessage{}, []*string{}
	for i, definition := range columns {
		var column struct{ Name string }
		if err := json.Unmarshal(definition, &column); err != nil {
			return err
		}
		if s.excludes(table, column.Name) {
			if len(s.listed) > 0 && slices.Contains(key, column.Name) {
				return s.keyError(table, column.Name)
			}
			continue
		}
		var was *string
		if change.From != nil && i < len(change.From.Columns) {
			was = change.From.Columns[i]
		}
		switch {
		case was == nil || !s.excludes(change.From.ID, *was):
		case len(s.listed) > 0:
			was = nil // The column is new to the receiver; see [selection.renamedIntoList].
		default:
			return fmt.Errorf("%w: the excluded column %s.%s was renamed to %s.%s; exclude the new name, "+
				"and change the old option to exclude-column-if-exists",
				errExclusion, change.From.ID, *was, table, column.Name)
		}
		kept, keptFrom = append(kept, definition), append(keptFrom, was)
	}
	if change.From != nil {
		change.From.Columns = keptFrom
	}
	change.Table["columns"], _ = json.Marshal(kept) // cannot fail: it was decoded from JSON
	return nil
}
