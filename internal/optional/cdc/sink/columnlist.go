package sink

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
	"github.com/lsnode/lsnode/internal/optional/cdc/debezium"
)

// A sink with the option column=TABLE.COLUMN gets only the listed columns. Unlike exclusions, the list needs no guesses
// about migrations, because a name that it lacks is not sent.

// applyList checks the options of a sink with a column list, and selects the tables of that list.
func (s *selection) applyList() error {
	if len(s.listed) > 0 && len(s.tables)+len(s.excluded)+len(s.columns) > 0 {
		return errors.New("column= lists everything that the sink receives; remove its table= and exclude options")
	}
	for _, key := range s.listed {
		table, column, _ := strings.Cut(key, "\x00")
		if table == anyTable || column == anyTable {
			return errors.New("column= takes no wildcard; list each column as column=TABLE.COLUMN")
		}
		s.tables = sorted(append(s.tables, table))
	}
	return nil
}

// listDigests encodes the column list for an offset, in which the names of a long list would not fit.
func (s selection) listDigests() []string {
	if len(s.listed) == 0 {
		return nil
	}
	var set tableSet
	for _, key := range sorted(s.listed) {
		set += tableDigest(key)
	}
	return []string{string(set)}
}

// widenedSince returns the tables that have more columns selected than with an earlier column list.
func (s selection) widenedSince(digests tableSet) (tables []string) {
	if len(s.listed) == 0 {
		return slices.Clone(s.tables)
	}
	for _, key := range s.listed {
		if table, _, _ := strings.Cut(key, "\x00"); !digests.contains(key) {
			tables = append(tables, table)
		}
	}
	return tables
}

// isRowid reports whether a member of a row event's key is SQLite's rowid, rather than a column of that name.
func isRowid(member string, e *debezium.Event) bool {
	named := func(c debezium.Column) bool { return c.Name == member }
	return member == "rowid" && !slices.ContainsFunc(e.Before, named) && !slices.ContainsFunc(e.After, named)
}

// renamedIntoList returns the table in which the event e gives an unlisted column a listed name, or "".
func (s selection) renamedIntoList(e changelog.Event) string {
	var event struct {
		TableChanges []struct {
			ID    string
			From  tableOrigin
			Table struct{ Columns []struct{ Name string } }
		}
	}
	if len(s.listed) == 0 || e.Type != changelog.Schema || json.Unmarshal(e.Data, &event) != nil {
		return "" // [redactor.redact] reports a malformed event
	}
	for _, change := range event.TableChanges {
		for i, was := range change.From.Columns[:min(len(change.From.Columns), len(change.Table.Columns))] {
			if was != nil && s.excludes(change.From.ID, *was) && !s.excludes(change.ID, change.Table.Columns[i].Name) {
				return change.ID
			}
		}
	}
	return ""
}

// errMoved means that a delivery has changed its own offset, and must continue from there.
var errMoved = errors.New("the offset has changed")

// resend replaces a table's pending changes with its current rows, after [selection.renamedIntoList]. The receiver
// lacks the values of the renamed column. Besides, the column may have been dropped and another added. The
// transaction's changes would then show the dropped values as the old values of the new column.
func (d *delivery) resend(ctx context.Context, at offset, table string) error {
	next, err := at.withBackfill(nil, []string{table})
	if err != nil {
		next = at
		next.id = changelog.Start
	}
	if err := d.persistOffset(ctx, next); err != nil {
		return err
	}
	return errMoved
}
