package changelog

import (
	"slices"

	"github.com/lsnode/lsnode/walstream/rows"
)

// Copy describes a new table that may receive the rows of an earlier one, as in a migration that rebuilds a table.
// The names are folded.
type Copy struct {
	Table, Source string
	Renamed       bool // Table is the new name of Source
}

// sourcesOf returns the names of the earlier tables whose rows may end up in the table that e creates or renames.
// The change log records them with the event, because a reader sees only the current schema.
func sourcesOf(e *rows.Event, earlier []*rows.Table) (names []string) {
	if e.Was != nil && e.Was.Name != e.Table.Name {
		return []string{e.Was.Name}
	}
	if e.Op != rows.TableCreated {
		return nil
	}
	columns := foldedColumns(e.Table)
	for _, t := range earlier {
		if !t.Internal && Resembles(columns, foldedColumns(t)) {
			names = append(names, t.Name)
		}
	}
	return names
}

// conventionalColumns are added to nearly every table by frameworks, so they alone are no sign of a copy.
var conventionalColumns = []string{"id", "created_at", "updated_at", "inserted_at", "createdat", "updatedat"}

// Resembles reports whether a new table shares most of its columns with a source table, or has all of the source's
// columns. The arguments are folded column names.
func Resembles(columns, source []string) bool {
	columns = slices.Sorted(slices.Values(columns))
	shared, distinctive := 0, false
	for _, name := range source {
		if _, found := slices.BinarySearch(columns, name); found {
			shared++
			distinctive = distinctive || !slices.Contains(conventionalColumns, name)
		}
	}
	return distinctive && (2*shared > len(columns) || shared == len(source))
}

// checkCopies passes a new table's possible sources to [Filter.CheckCopy].
func (r *reader) checkCopies(table, was string, sources []string) error {
	if len(sources) == 0 || r.filter.CheckCopy == nil || !r.filter.Wants(table) {
		return nil
	}
	for _, source := range sources {
		if err := r.filter.CheckCopy(Copy{Table: Fold(table), Source: Fold(source), Renamed: was != ""}); err != nil {
			return err
		}
	}
	return nil
}
