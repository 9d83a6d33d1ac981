package changelog

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/rows"
)

// Filter selects the tables that a reader receives. Names are compared as in SQLite, which ignores the case
// of ASCII letters.
type Filter struct {
	Tables      []string // empty selects all tables
	Exclude     []string // takes precedence over Tables
	WarnUnknown bool     // send a [Warning] event for each name in Tables that the database does not have
	// FailStalled ends the stream with [ErrStalled] if the change log cannot record transactions. Without it, the
	// reader waits.
	FailStalled bool
	// CheckCopy, if set, is called when a selected table appears that may receive the rows of an earlier table, or
	// is altered in place. An error ends the stream before that event.
	// It also gets both tables' folded columns; the source's are empty for a rename or an older version's event.
	CheckCopy func(c Copy, columns, source []string) error
	// MayOmit, if set, reports whether the reader discards a column anyway; see [Event.Narrowed].
	MayOmit func(table, column string) bool
	// Idle, if set, is called before the reader waits for more events. An error ends the stream.
	Idle func() error
}

// Wants reports whether the filter selects table.
func (f Filter) Wants(table string) bool {
	same := func(name string) bool { return sameName(name, table) }
	return (len(f.Tables) == 0 || slices.ContainsFunc(f.Tables, same)) && !slices.ContainsFunc(f.Exclude, same)
}

// warnUnknown sends one Warning event for each requested table that does not exist, if Filter.WarnUnknown
// is set. It does so once per reader. It defers the check until the change log has caught up with the
// commits made before the reader connected, because those may create the tables.
func (r *reader) warnUnknown() error {
	if !r.filter.WarnUnknown || r.feed.store.position().Compare(r.connected) < 0 {
		return nil
	}
	unknown, ok := r.feed.unknownTables(r.filter.Tables)
	r.filter.WarnUnknown = !ok
	for _, name := range unknown {
		data, _ := json.Marshal(map[string]string{"table": name, "message": fmt.Sprintf( // strings always marshal
			"database %s has no ordinary table %q; check the name (if the table is created later, its changes will be included)",
			r.feed.cfg.Name, name)})
		if err := r.send(Event{ID: r.id.String(), Type: Warning, Data: data}); err != nil {
			return err
		}
	}
	return nil
}

// unknownTables returns those names for which the database has no ordinary table. ok is false if the schema
// cannot be read at the moment.
func (f *Feed) unknownTables(names []string) (unknown []string, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.copy == nil {
		return nil, false
	}
	tables := f.tracker.Tables()
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return slices.ContainsFunc(tables, func(t *rows.Table) bool { return !t.Internal && sameName(name, t.Name) })
	}), true
}

// HasTable reports whether the database has an ordinary table with the given name. It uses the last schema that
// the change log has seen, which can lag behind the database. It returns [ErrNoLog] if that schema cannot be
// read at the moment.
func (f *Feed) HasTable(name string) (bool, error) {
	unknown, ok := f.unknownTables([]string{name})
	if !ok {
		return false, ErrNoLog
	}
	return len(unknown) == 0, nil
}

// SplitLists expands comma-separated lists of table names, such as "orders,customers". A string is left whole
// if it is itself a table's name, such as "sales, 2025".
//
// If the schema cannot be read, the result has both the whole string and its parts, so that no row is missed.
func (f *Feed) SplitLists(names []string) (tables []string) {
	for _, name := range names {
		if !strings.Contains(name, ",") {
			tables = append(tables, name)
			continue
		}
		found, err := f.HasTable(name)
		if found || err != nil {
			tables = append(tables, name)
		}
		if !found {
			tables = append(tables, strings.Split(name, ",")...)
		}
	}
	return tables
}
