package sqltext

import "slices"

// Kind classifies a statement by its keywords.
type Kind uint8

// Statement kinds.
const (
	Other         Kind = iota // ATTACH, DETACH, VACUUM, a pragma that may change content, or invalid SQL
	Query                     // SELECT or VALUES, with or without a WITH clause
	Explain                   // EXPLAIN of any statement
	Pragma                    // a pragma that only reports information or configures the connection
	Change                    // INSERT, REPLACE, UPDATE or DELETE, with or without a WITH clause
	Schema                    // CREATE, DROP, ALTER, REINDEX or ANALYZE
	Begin                     // BEGIN [DEFERRED]
	BeginWrite                // BEGIN IMMEDIATE or BEGIN EXCLUSIVE
	BeginReadOnly             // libSQL's BEGIN READONLY, which SQLite does not know
	Commit                    // COMMIT or END
	Rollback                  // ROLLBACK of the whole transaction
	Savepoint                 // SAVEPOINT
	Release                   // RELEASE
	RollbackTo                // ROLLBACK TO
)

// Writes reports whether a statement of this kind is known to need the write lock.
func (k Kind) Writes() bool { return k == Change || k == Schema || k == BeginWrite }

// ReadOnly reports whether a statement of this kind is known neither to change content nor to commit. For some
// kinds, both ReadOnly and [Kind.Writes] are false.
func (k Kind) ReadOnly() bool { return k == Query || k == Explain || k == Pragma }

// Begins reports whether the kind is a form of BEGIN.
func (k Kind) Begins() bool { return k == Begin || k == BeginWrite || k == BeginReadOnly }

// Ends reports whether the kind is COMMIT or a ROLLBACK of the whole transaction.
func (k Kind) Ends() bool { return k == Commit || k == Rollback }

// ControlsTransaction reports whether a statement of this kind acts on a transaction or a savepoint.
func (k Kind) ControlsTransaction() bool { return k >= Begin }

// Classify returns the kind of the first statement in sql. It reads only the leading keywords and any WITH
// clause.
func Classify(sql string) Kind {
	t, rest := first(sql)
	if t.Is("WITH") {
		t, rest = skipWith(rest)
	}
	switch {
	case t.Is("SELECT"), t.Is("VALUES"):
		return Query
	case t.Is("INSERT"), t.Is("UPDATE"), t.Is("DELETE"), t.Is("REPLACE"):
		return Change
	case t.Is("BEGIN"):
		return classifyBegin(rest)
	case t.Is("COMMIT"), t.Is("END"):
		return ifLast(Commit, skipTransaction(rest))
	case t.Is("ROLLBACK"):
		rest = skipTransaction(rest)
		if t, _ = Next(rest); t.Is("TO") {
			return RollbackTo
		}
		return ifLast(Rollback, rest)
	case t.Is("SAVEPOINT"):
		return Savepoint
	case t.Is("RELEASE"):
		return Release
	case t.Is("CREATE"), t.Is("DROP"), t.Is("ALTER"), t.Is("REINDEX"), t.Is("ANALYZE"):
		return Schema
	case t.Is("EXPLAIN"):
		return Explain
	case t.Is("PRAGMA") && keepsContent(ParsePragma(sql)):
		return Pragma
	}
	return Other
}

// skipWith returns the first token after the table expressions of a WITH clause, and the text after that token.
// Within the clause, only AS or a comma follows a closing parenthesis at the top level.
func skipWith(sql string) (t Token, rest string) {
	depth, closed := 0, false
	for t, rest = Next(sql); t.Type != End && !t.Is(";"); t, rest = Next(rest) {
		if closed && !t.Is("AS") && !t.Is(",") {
			break
		}
		if t.Is("(") {
			depth++
		} else if t.Is(")") {
			depth--
		}
		closed = depth == 0 && t.Is(")")
	}
	return t, rest
}

// classifyBegin classifies a BEGIN statement by the text after that keyword.
func classifyBegin(sql string) Kind {
	kind := Begin
	switch t, rest := Next(sql); {
	case t.Is("DEFERRED"):
		sql = rest
	case t.Is("IMMEDIATE"), t.Is("EXCLUSIVE"):
		kind, sql = BeginWrite, rest
	case t.Is("READONLY"):
		kind, sql = BeginReadOnly, rest
	case t.Is("TRANSACTION"):
		if t, _ = Next(rest); t.Is("READONLY") {
			kind = BeginReadOnly
		}
	}
	return ifLast(kind, skipTransaction(sql))
}

// skipTransaction skips the optional keyword TRANSACTION, and the name after it, which SQLite ignores.
func skipTransaction(sql string) string {
	t, rest := Next(sql)
	if !t.Is("TRANSACTION") {
		return sql
	}
	if name, after := Next(rest); name.IsName() && !name.Is("TO") {
		return after
	}
	return rest
}

// ifLast returns kind if the statement ends at the start of rest, and otherwise Other. Callers may act on a BEGIN,
// COMMIT or ROLLBACK without passing it to SQLite, so these kinds require the whole statement to match.
func ifLast(kind Kind, rest string) Kind {
	if t, _ := Next(rest); t.Type == End || t.Is(";") {
		return kind
	}
	return Other
}

// ParsePragma returns the lower-case name and the first token of the argument of the first statement in sql. The
// name is empty if that statement is not a pragma. The argument has the type [End] if there is none.
func ParsePragma(sql string) (name string, argument Token) {
	t, rest := first(sql)
	if !t.Is("PRAGMA") {
		return "", Token{}
	}
	t, rest = Next(rest)
	after, rest := Next(rest)
	if after.Is(".") { // t is the schema
		t, rest = Next(rest)
		after, rest = Next(rest)
	}
	if after.Is("=") || after.Is("(") {
		argument, _ = Next(rest)
	}
	return Fold(t.Value()), argument
}

// keepsContent reports whether a pragma is known to leave the database's content unchanged.
func keepsContent(name string, argument Token) bool {
	if argument.Type == End {
		return name != "optimize" && name != "incremental_vacuum"
	}
	return slices.Contains(reportingPragmas, name) || slices.Contains(connectionPragmas, name)
}

// reportingPragmas lists the pragmas that accept an argument but only read.
var reportingPragmas = []string{
	"foreign_key_check", "foreign_key_list", "index_info", "index_list", "index_xinfo", "integrity_check",
	"quick_check", "table_info", "table_list", "table_xinfo",
}

// connectionPragmas lists the pragmas that configure the connection or its files, and change no rows.
var connectionPragmas = []string{
	"analysis_limit", "automatic_index", "busy_timeout", "cache_size", "cache_spill", "case_sensitive_like",
	"cell_size_check", "checkpoint_fullfsync", "defer_foreign_keys", "foreign_keys", "fullfsync", "hard_heap_limit",
	"ignore_check_constraints", "journal_mode", "journal_size_limit", "legacy_alter_table", "locking_mode",
	"max_page_count", "mmap_size", "query_only", "read_uncommitted", "recursive_triggers", "reverse_unordered_selects",
	"secure_delete", "soft_heap_limit", "synchronous", "temp_store", "threads", "trusted_schema", "wal_autocheckpoint",
	"wal_checkpoint",
}
