package shell

import (
	"regexp"
	"slices"

	"github.com/lsnode/lsnode/node/sql/hrana"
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

var deferredBegin = regexp.MustCompile(`(?i)^BEGIN(\s+DEFERRED)?(\s+TRANSACTION)?\s*;$`)

// split divides statements into batches. open says whether a transaction is open before the first statement.
//
// Queries get batches of their own, because the node can then stream their results from its own replica. The
// exception is a transaction that writes: it stays in one batch, so that it does not hold the write lock
// while results are printed. If a whole transaction only reads, its BEGIN is marked readOnly, so that it runs
// on the replica.
func split(statements []statement, open bool) (batches []batch) {
	start := 0
	for at := 0; at < len(statements); open = false {
		// The unit is the rest of a transaction, or else a single statement.
		unit, closed := batch(statements[at:at+1]), false
		if open || unit[0].kind == kindBegin {
			unit = statements[at:]
			if end := slices.IndexFunc(unit, func(st statement) bool { return st.kind == kindCommit || st.kind == kindRollback }); end >= 0 {
				unit, closed = unit[:end+1], true
			}
		}
		writes := unit.has(kindWrite)
		if closed && !open && !writes && deferredBegin.MatchString(unit[0].text) {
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

// step identifies a step of a Hrana batch. It is either a statement, given by its index, or the probe after
// that statement, which tests whether a transaction is still open.
type step struct {
	statement int
	probe     bool
}

// plan returns the Hrana batch for b. Each statement runs only if the previous one succeeded. A statement
// that can start or end a transaction is followed by a probe, which runs only if no transaction is open. The
// session thus learns the transaction state from SQLite instead of inferring it.
func (b batch) plan() (*hrana.Batch, []step) {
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
	return &request, steps
}
