package changelog

import "github.com/lsnode/lsnode/internal/optional/rows"

// Columns returns each table's column names, as of the last transaction that f has processed. All names are
// converted to lower case by [Fold]. Tables that produce no events, such as shadow tables, have no columns. Columns
// returns [ErrNoLog] if the schema cannot be read at the moment.
func (f *Feed) Columns() (map[string][]string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.copy == nil {
		return nil, ErrNoLog
	}
	tables := map[string][]string{}
	for _, t := range f.tracker.Tables() {
		if tables[Fold(t.Name)] = nil; !t.Internal {
			tables[Fold(t.Name)] = foldedColumns(t)
		}
	}
	return tables, nil
}

func foldedColumns(t *rows.Table) (names []string) {
	for _, c := range t.Columns {
		names = append(names, Fold(c.Name))
	}
	return names
}
