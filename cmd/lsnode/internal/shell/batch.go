package shell

import (
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/sql/dump"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// batch is a list of statements that is sent in one request.
type batch []statement

// has reports whether any statement is of one of the given kinds.
func (b batch) has(kinds ...kind) bool {
	return slices.ContainsFunc(b, func(st statement) bool { return slices.Contains(kinds, st.kind) })
}

// onlyQueries reports whether every statement in b is a query. The node can stream the results of such a
// batch.
func (b batch) onlyQueries() bool {
	return !slices.ContainsFunc(b, func(st statement) bool { return st.kind != kindQuery })
}

// onlyChanges reports whether every statement in b just changes rows, as most of a dump does. Such a batch behaves the
// same if it is sent as one script, which the node reads and runs much faster.
func (b batch) onlyChanges() bool {
	for _, st := range b {
		_, addsVirtualTable := dump.SchemaInsert(st.text) // The node permits that only outside a script.
		hasZeroByte := strings.Contains(st.text, "\x00")  // The node would reject the whole script.
		if sqltext.Classify(st.text) != sqltext.Change || addsVirtualTable || hasZeroByte {
			return false
		}
	}
	return true
}

// The split function divides statements into batches, one per request. The open parameter is true if a
// transaction is already open.
//
// Queries and other statements go into separate batches, so that query results can be streamed. But if a
// transaction's statements include a write, they stay together. Otherwise the transaction would hold the write
// lock while the shell prints results between requests.
//
// A complete deferred transaction without writes is marked read-only, so that a replica can run it.
func split(statements []statement, open bool) (batches []batch) {
	start := 0
	for at := 0; at < len(statements); open = false {
		// Each iteration handles one transaction. A statement outside a transaction is handled alone.
		unit, closed := batch(statements[at:at+1]), false
		if open || unit[0].kind == kindBegin {
			unit = statements[at:]
			if end := slices.IndexFunc(unit, func(st statement) bool { return st.kind == kindCommit || st.kind == kindRollback }); end >= 0 {
				unit, closed = unit[:end+1], true
			}
		}
		writes := unit.has(kindWrite)
		if closed && !open && !writes && sqltext.Classify(unit[0].text) == sqltext.Begin {
			unit[0].readOnly = true
		}
		for i := range unit {
			if at > start && (i == 0 || !writes) && (statements[at].kind == kindQuery) != (statements[at-1].kind == kindQuery) {
				batches, start = append(batches, statements[start:at]), at
			}
			at++
		}
	}
	if start < len(statements) {
		batches = append(batches, statements[start:])
	}
	return batches
}

// step identifies one entry of a batch request. The entry is either a statement, given by its index, or a
// probe: an extra query after that statement which tests whether a transaction is open.
type step struct {
	statement int
	probe     bool
}

// plan builds the request for a batch, and maps each step of the request to its statement. Each statement runs
// only if the previous one succeeded.
//
// After statements such as BEGIN and COMMIT, plan adds a probe: a "SELECT 1" with the condition is_autocommit.
// If the probe runs, the shell knows that no transaction is open.
func (b batch) plan() (hrana.Request, []step) {
	if b.onlyChanges() {
		return b.planScript()
	}
	var (
		request  hrana.Batch
		steps    []step
		previous *hrana.Condition
	)
	add := func(s step, condition *hrana.Condition, sql string) {
		steps = append(steps, s)
		request.Steps = append(request.Steps, hrana.Step{Condition: condition, Stmt: hrana.Stmt{SQL: &sql}})
	}
	for i, st := range b {
		if st.readOnly {
			st.text = "BEGIN READONLY"
		}
		add(step{statement: i}, previous, st.text)
		previous = &hrana.Condition{Type: "ok", Step: len(steps) - 1}
		if st.kind.controlsTransaction() {
			add(step{statement: i, probe: true}, &hrana.Condition{Type: "is_autocommit"}, "SELECT 1")
		}
	}
	return hrana.Request{Type: "batch", Batch: &request}, steps
}

// planScript is like [batch.plan], but joins the statements into a script. They need no separator, because only the
// last statement of the input can lack a semicolon.
func (b batch) planScript() (hrana.Request, []step) {
	texts, steps := make([]string, len(b)), make([]step, len(b))
	for i, st := range b {
		texts[i], steps[i] = st.text, step{statement: i}
	}
	return hrana.Request{Type: "sequence", SQL: new(strings.Join(texts, "")), WantRows: true, Brief: true}, steps
}
