package sink

import (
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
	"github.com/lsnode/lsnode/internal/optional/cdc/debezium"
)

// A redactor removes the columns that a selection withholds from a series of events.
type redactor struct {
	selection
	// event is the result of the last call to decode, if the selection needed it.
	event debezium.Event

	// hidden caches the results of [selection.excludes] for the columns of table.
	table  string
	hidden map[string]bool
}

// inspects reports whether the event may have columns to remove.
func (r *redactor) inspects(e changelog.Event) bool {
	namesColumns := e.Type == changelog.Change || e.Type == changelog.Schema
	return namesColumns && r.withholdsColumns() && !e.Narrowed
}

// decode prepares for a call to redact with the same event.
func (r *redactor) decode(e changelog.Event) error {
	if !r.inspects(e) {
		return nil
	}
	if err := r.event.Decode(e.Data); err != nil {
		return fmt.Errorf("exclude columns from event %s: %w", e.ID, err)
	}
	if table := r.event.Source.Table; r.hidden == nil || table != r.table || e.Type == changelog.Schema {
		r.table, r.hidden = table, map[string]bool{}
	}
	return nil
}

// redact returns a copy of an event's data without the columns that the user wants hidden. It fails if such a
// column is part of the row's key. It also fails if the event renames such a column to a name that is not
// hidden.
func (r *redactor) redact(e changelog.Event) ([]byte, error) {
	if !r.inspects(e) {
		return slices.Clone(e.Data), nil
	}
	if e.Type == changelog.Schema {
		return r.redactSchema(r.table, e.Data)
	}
	for _, c := range r.event.Key {
		exempt := len(r.listed) > 0 && isRowid(c.Name, &r.event)
		if r.hides(c.Name) && !exempt {
			return nil, r.keyError(r.table, c.Name)
		}
	}
	data := r.event.AppendWithout(make([]byte, 0, len(e.Data)), r.hides)
	if 2*len(data) < cap(data) { // A batch is limited by the lengths of its messages, so free the room of large values.
		return slices.Clone(data), nil
	}
	return data, nil
}

// hides reports whether a column of the current event's table is withheld.
func (r *redactor) hides(column string) bool {
	hidden, known := r.hidden[column]
	if !known {
		hidden = r.excludes(r.table, column)
		r.hidden[column] = hidden
	}
	return hidden
}
