package changelog

// Columns returns each table's column names, as of the last transaction that f has processed. All names are
// converted to lower case by [Fold]. Columns returns [ErrNoLog] if the schema cannot be read at the
// moment.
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
			names = append(names, Fold(c.Name))
		}
		tables[Fold(t.Name)] = names
	}
	return tables, nil
}
