package changelog

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/lsnode/lsnode/walstream/sqltext"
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

// checkDistinct returns an error if events give the named table the same name as another table, so that a consumer
// would mix their rows. The caller must hold f.mu.
func (f *Feed) checkDistinct(table string) error {
	if !mangled(table) {
		return nil
	}
	var names []string
	for _, t := range f.tables {
		if sameName(t.Name, table) {
			names = append(names, t.Name)
		}
	}
	if len(names) < 2 {
		return nil
	}
	return fmt.Errorf("events cannot distinguish the tables %q and %q, whose names are not valid UTF-8; "+
		"rename one, or select other tables", names[0], names[1])
}

// checkMangled protects the consumer from tables whose names differ only in bytes that are not valid UTF-8. It is
// called for each event, after routing.
//
// While two such tables exist, checkMangled returns an error. Once one is renamed or dropped, the consumer gets
// their earlier events under one name, so checkMangled then resends the tables involved.
func (r *reader) checkMangled(table, was string, dropped bool) error {
	if mangled(table) && r.filter.Wants(table) {
		r.feed.mu.Lock()
		err := r.feed.checkDistinct(table)
		r.feed.mu.Unlock()
		if err != nil {
			return err
		}
	}
	if !mangled(was) && !(dropped && mangled(table)) {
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
