package changelog

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lsnode/lsnode/internal/optional/cdc/debezium"
	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// Fold returns the form in which table and column names are compared: as they appear in events, with ASCII letters
// in lower case. Events are JSON, so they replace each byte that is not valid UTF-8 with U+FFFD.
func Fold(name string) string {
	if !utf8.ValidString(name) {
		name = string([]rune(name))
	}
	return sqltext.Fold(name)
}

func sameName(a, b string) bool {
	return (len(a) == len(b) || mangled(a) || mangled(b)) && Fold(a) == Fold(b)
}

// mangled reports whether events may have replaced bytes of a name.
func mangled(name string) bool { return strings.ContainsRune(name, utf8.RuneError) }

// collision returns two of the names that events cannot distinguish.
func collision(names []string) (a, b string, found bool) {
	seen := map[string]string{}
	for _, name := range names {
		if other, ok := seen[Fold(name)]; ok {
			return other, name, true
		}
		seen[Fold(name)] = name
	}
	return "", "", false
}

// setTables records the current schema. The caller must hold f.mu.
func (f *Feed) setTables(tables []*rows.Table) {
	ambiguous, names := map[string]error{}, map[string]string{}
	const advice = "whose names are not valid UTF-8; rename one, or select other tables"
	for _, t := range tables {
		var columns []string
		for _, c := range t.Columns {
			if mangled(c.Name) {
				columns = append(columns, c.Name)
			}
		}
		key := Fold(t.Name)
		if other, ok := names[key]; ok {
			ambiguous[key] = fmt.Errorf("events cannot distinguish the tables %q and %q, %s", other, t.Name, advice)
		} else if a, b, ok := collision(columns); ok {
			ambiguous[key] = fmt.Errorf("events cannot distinguish the columns %q and %q of table %q, %s", a, b, t.Name, advice)
		}
		names[key] = t.Name
	}
	f.tables = tables
	f.ambiguous.Store(&ambiguous)
}

// checkDistinct returns an error if events give the named table the same name as another table, or give two of its
// columns the same name. A consumer would mix their values.
func (f *Feed) checkDistinct(table string) error {
	if ambiguous := f.ambiguous.Load(); ambiguous != nil && len(*ambiguous) > 0 {
		return (*ambiguous)[Fold(table)]
	}
	return nil
}

// checkMangled protects the consumer from tables and columns whose names differ only in bytes that are not valid
// UTF-8. It is called for each event, after routing; schema is the event if it changes the schema.
//
// While two such names exist, checkMangled returns an error. Once one is renamed or dropped, the consumer gets
// the earlier events under one name, so checkMangled then resends the tables involved.
func (r *reader) checkMangled(table, was string, schema []byte) error {
	if err := r.feed.checkDistinct(table); err != nil && r.filter.Wants(table) {
		return err
	}
	if schema == nil {
		return nil
	}
	// The event does not name dropped columns, so any mangled column may have had a twin.
	if !slices.ContainsFunc(debezium.FormerColumns(schema), mangled) && !mangled(was) && !(mangled(table) && debezium.IsDrop(schema)) {
		return nil
	}
	for _, name := range []string{table, was} {
		if name != "" && r.filter.Wants(name) {
			if err := r.backfill(name, true); err != nil {
				return err
			}
		}
	}
	return nil
}
