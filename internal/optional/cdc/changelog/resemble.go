package changelog

import (
	"encoding/binary"
	"regexp"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/cdc/debezium"
	"github.com/lsnode/lsnode/internal/optional/rows"
)

// Copy describes a new table that may receive the rows of an earlier one, as in a migration that rebuilds a table.
// The names are folded.
type Copy struct {
	Table, Source string
	Renamed       bool // Table is the new name of Source
	// Column is a column of Table that may be an excluded one under a new name. Only a sink sets it.
	Column string
}

// sourcesOf returns the earlier tables whose rows may end up in the table that e creates or renames. The change log
// records them with the event, because a reader sees only the current schema. For a new table, the source's columns
// follow its name, each after a NUL byte.
//
// An empty table has nothing to copy, as while a new tenant's schema is created. It counts only for a rebuild, which
// may also copy later rows.
func (f *Feed) sourcesOf(e *rows.Event) (sources []string) {
	if e.Was != nil && e.Was.Name != e.Table.Name {
		return []string{e.Was.Name}
	}
	// The event matches columns by name, which hides a rename if the old name is reused. A table that is altered in
	// place, unlike a rebuilt one, keeps the order of its columns, so it is recorded as its own source.
	if e.Op == rows.TableAltered && e.Was.Root == e.Table.Root {
		return []string{e.Was.Name + "\x00" + strings.Join(foldedColumns(e.Was), "\x00")}
	}
	if e.Op != rows.TableCreated {
		return nil
	}
	columns := foldedColumns(e.Table)
	for _, t := range f.tables {
		theirs, c := foldedColumns(t), Copy{Table: Fold(e.Table.Name), Source: Fold(t.Name)}
		if !t.Internal && Resembles(columns, theirs) && (c.HasTemporaryName() || !f.wasEmpty(t)) {
			sources = append(sources, t.Name+"\x00"+strings.Join(theirs, "\x00"))
		}
	}
	return sources
}

// wasEmpty reports whether a table had no rows before the transaction that is being recorded.
func (f *Feed) wasEmpty(t *rows.Table) bool {
	empty := true
	err := f.tracker.Read(f.copy, t, nil, func(int64, []rows.Value) (bool, error) { empty = false; return false, nil })
	return empty && err == nil
}

// schemaCookie returns the header field that changes with the schema, and when VACUUM moves the tables' root pages.
func schemaCookie(p rows.Pages) uint32 {
	header, err := p.Page(1)
	if err != nil || len(header) < 44 {
		return 0
	}
	return binary.BigEndian.Uint32(header[40:])
}

// temporaryAffix matches what migration tools and scripts add to the name of a table that they rebuild.
var temporaryAffix = regexp.MustCompile(
	`^([_\d]|new(_[\da-f]+)?|old|te?mp|temporary|copy|backup|bak|rebuild|migration|alembic|ef|a|v)+$`)

// HasTemporaryName reports whether the new table is named after its source as in a rebuild, such as new_users.
// Knex uses a fixed prefix instead.
func (c Copy) HasTemporaryName() bool {
	before, after, found := strings.Cut(c.Table, c.Source)
	return found && temporaryAffix.MatchString(before+after) || strings.HasPrefix(c.Table, "_knex_temp_")
}

// conventionalColumns are added to nearly every table by frameworks, so they alone are no sign of a copy.
var conventionalColumns = []string{"id", "created_at", "updated_at", "inserted_at", "createdat", "updatedat"}

// Resembles reports whether a new table shares most of its columns with a source table, or has all of the source's
// columns. The arguments are folded column names. It only finds candidates; a sink narrows them by its exclusions.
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
func (r *reader) checkCopies(table, was string, sources []string, event []byte) error {
	if len(sources) == 0 || r.filter.CheckCopy == nil || !r.filter.Wants(table) {
		return nil
	}
	columns := debezium.Columns(event)
	for i, name := range columns {
		columns[i] = Fold(name)
	}
	for _, source := range sources {
		names := strings.Split(source, "\x00")
		c := Copy{Table: Fold(table), Source: Fold(names[0]), Renamed: was != ""}
		if err := r.filter.CheckCopy(c, columns, names[1:]); err != nil {
			return err
		}
	}
	return nil
}
