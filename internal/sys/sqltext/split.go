package sqltext

// Splitter finds the ends of statements in a sequence of tokens, by the rule of sqlite3_complete: a semicolon
// ends a statement, except that CREATE TRIGGER ends only at "; END ;". The zero value is between statements.
type Splitter struct{ state splitState }

type splitState uint8

const (
	between splitState = iota
	inStatement
	afterExplain // includes the words of EXPLAIN QUERY PLAN
	afterCreate  // after CREATE or CREATE TEMP, so TRIGGER may follow
	inTrigger
	afterTriggerSemicolon
	afterTriggerEnd
)

// Between reports whether every statement so far is complete.
func (s *Splitter) Between() bool { return s.state == between }

// Add advances past the next token.
func (s *Splitter) Add(t Token) {
	if t.Type != Space && t.Type != Comment {
		s.state = s.state.next(t)
	}
}

func (s splitState) next(t Token) splitState {
	switch {
	case t.Is(";") && (s == inTrigger || s == afterTriggerSemicolon):
		return afterTriggerSemicolon
	case t.Is(";"):
		return between
	case s == inStatement:
	case s == afterTriggerSemicolon && t.Is("END"):
		return afterTriggerEnd
	case s >= inTrigger, s == afterCreate && t.Is("TRIGGER"):
		return inTrigger
	case s == afterCreate:
		if t.Is("TEMP") || t.Is("TEMPORARY") {
			return afterCreate
		}
	case t.Is("CREATE"):
		return afterCreate
	case s == between && t.Is("EXPLAIN"),
		s == afterExplain && !t.Is("EXPLAIN") && !t.Is("TEMP") && !t.Is("TEMPORARY") && !t.Is("TRIGGER") && !t.Is("END"):
		return afterExplain
	}
	return inStatement
}

// Cut splits sql after its first statement, which includes any semicolon that ends it. If sql contains only
// white space, comments and semicolons, both results are empty.
func Cut(sql string) (statement, rest string) {
	t, rest := first(sql)
	sql = sql[len(sql)-len(rest)-len(t.Text):]
	var s Splitter
	for s.Add(t); t.Type != End && !s.Between(); s.Add(t) {
		t, rest = Next(rest)
	}
	return sql[:len(sql)-len(rest)], rest
}

// IsEmpty reports whether sql contains only white space, comments and semicolons.
func IsEmpty(sql string) bool {
	t, _ := first(sql)
	return t.Type == End
}

// first returns the first token of the first statement in sql, and the text after it.
func first(sql string) (t Token, rest string) {
	for t, rest = Next(sql); t.Is(";"); {
		t, rest = Next(rest)
	}
	return t, rest
}
