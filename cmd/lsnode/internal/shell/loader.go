package shell

import (
	"errors"
	"io"

	"github.com/lsnode/lsnode/internal/optional/sql/dump"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// loader passes on a scanner's statements, and adapts those of a dump that rely on PRAGMA writable_schema, which
// the node rejects:
//   - The pragma itself is dropped.
//   - The creation of sqlite_sequence is replaced with statements that make SQLite create that table.
//   - A statement that adds a virtual table to the schema is postponed until the pragma is turned off. Until then
//     its shadow tables are ordinary tables, which the dump may create and fill.
type loader struct {
	*scanner
	postponed []statement
	ready     []statement // statements to return before scanning further
}

// scan is like [scanner.scan].
func (l *loader) scan() (statement, error) {
	for len(l.ready) == 0 {
		st, err := l.scanner.scan()
		switch {
		case errors.Is(err, io.EOF) && len(l.postponed) > 0:
			l.ready, l.postponed = l.postponed, nil
		case err != nil:
			return st, err
		case l.passes(st):
			return st, nil
		}
	}
	st := l.ready[0]
	l.ready = l.ready[1:]
	return st, nil
}

// passes reports whether st needs no adapting. Otherwise, it queues whatever replaces st.
func (l *loader) passes(st statement) bool {
	pragma, argument := sqltext.ParsePragma(st.text)
	_, virtual := dump.SchemaInsert(st.text)
	switch {
	case dump.InsertsSamples(st.text): // The node has no table for them.
	case virtual:
		l.postponed = append(l.postponed, st)
	case pragma == "writable_schema" && argument.Type != sqltext.End:
		l.ready, l.postponed = l.postponed, nil
	case st.kind.controlsTransaction():
		l.ready, l.postponed = append(l.postponed, st), nil
	case dump.CreatesSequenceTable(st.text):
		create, drop := st, st
		create.text = "CREATE TABLE lsnode_create_sequence(id INTEGER PRIMARY KEY AUTOINCREMENT);"
		drop.text = "DROP TABLE lsnode_create_sequence;"
		l.ready = []statement{create, drop}
	default:
		return true
	}
	return false
}
