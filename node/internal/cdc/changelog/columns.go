package changelog

import "github.com/lsnode/lsnode/walstream/rows"

// Columns returns the column names of each table as of the end of the change log. All names are converted to
// lower case by [rows.Fold]. The names come from a private copy of the database that f maintains. Columns
// returns [ErrNoLog] while that copy is unavailable.
func (f *Feed) Columns() (map[string][]string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.copy == nil {
		return nil, ErrNoLog
	}
	tables := map[string][]string{}
	for _, t := range f.tracker.Tables() {
		var names []string
		for _, c := range t.Columns {
			names = append(names, rows.Fold(c.Name))
		}
		tables[rows.Fold(t.Name)] = names
	}
	return tables, nil
}
