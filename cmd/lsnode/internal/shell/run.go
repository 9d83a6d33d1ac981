package shell

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/sql/dump"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// Limits on the size of one request. The shell collects a script's statements and sends them when it reaches
// either limit. A statement larger than maxBatchBytes is sent alone.
const (
	maxBatchBytes      = 1 << 20
	maxBatchStatements = 1000
)

// errAbandoned tells the user to enter ROLLBACK. When a request fails during a transaction, the shell cannot
// know whether the transaction is still open. It then rejects all other SQL statements with this error.
var errAbandoned = errors.New("the transaction was interrupted by a failed request; enter ROLLBACK, then start it again")

// statementError is the failure of a statement, which stops a script or one input of the interactive shell.
type statementError struct {
	at  statement
	err error
	// When a request fails, it can be unknown whether its statements were committed. In that case,
	// statementError.at is the request's first statement and lastUnknown is its last. For other failures,
	// lastUnknown is nil.
	lastUnknown *statement
}

// Error implements error.
func (e *statementError) Error() string { return e.err.Error() }

// Unwrap returns the cause.
func (e *statementError) Unwrap() error { return e.err }

// run is the execution of one script, or of one input of the interactive shell.
type run struct {
	*Session
	loader   *loader
	printer  *printer
	progress progress

	pending []statement // statements that were scanned but not yet sent
	size    int         // total length of the pending statements, in bytes
}

func (s *Session) newRun(script io.Reader) *run {
	return &run{Session: s, loader: &loader{scanner: newScanner(script)}, printer: newPrinter(s.cfg.Format, s.out)}
}

// all runs the script's statements in order and stops at the first failure. It reports a failed statement as a
// [*statementError].
func (r *run) all(ctx context.Context) (err error) {
	defer func() {
		if closeErr := r.printer.close(); err == nil {
			err = closeErr
		}
	}()
	for {
		st, scanErr := r.loader.scan()
		full := len(r.pending) >= maxBatchStatements || r.size+len(st.text) > maxBatchBytes
		if scanErr != nil || st.kind == kindDot || full {
			if err := r.flush(ctx); err != nil {
				return err
			}
		}
		switch {
		case errors.Is(scanErr, io.EOF):
			return nil
		case scanErr != nil:
			return &statementError{at: st, err: scanErr}
		case st.kind == kindDot:
			if err := r.dotCommand(ctx, st.text); errors.Is(err, errQuit) {
				return err
			} else if err != nil {
				return &statementError{at: st, err: err}
			}
		case r.abandoned && st.kind != kindRollback:
			return &statementError{at: st, err: errAbandoned}
		case r.abandoned:
			// If ROLLBACK fails with SQLITE_ERROR, the node has no open transaction, so treat that as success.
			_, err := r.query(ctx, "ROLLBACK")
			if e, ok := errors.AsType[*hrana.Error](err); err != nil && (!ok || e.Code != "SQLITE_ERROR") {
				return &statementError{at: st, err: err}
			}
			r.abandoned, r.open = false, false
		default:
			r.pending, r.size = append(r.pending, st), r.size+len(st.text)
		}
	}
}

// flush runs the pending statements.
func (r *run) flush(ctx context.Context) error {
	for _, b := range split(r.pending, r.open) {
		if err := r.execute(ctx, b); err != nil {
			return err
		}
	}
	clear(r.pending)
	r.pending, r.size = r.pending[:0], 0
	return nil
}

// outcome is the node's report on one statement of a batch.
type outcome struct {
	done    bool
	changed int64
	// autocommit is true if no transaction was open after the statement. It is determined only for statements
	// that can start or end a transaction.
	autocommit bool
	failure    *hrana.Error
}

// send runs the batch b, prints its results, and records each statement's result in outcomes. If send returns
// an error, do not assume that a statement was committed, even if it is recorded as done.
func (r *run) send(ctx context.Context, b batch, outcomes []outcome) error {
	request, steps := b.plan()
	transport := r.buffered
	if b.onlyQueries() {
		transport = r.streamed
	}
	var current step
	return transport(ctx, request, func(e *entry) error {
		if e.typ == entryBegin || e.typ == entryStepError {
			if e.step < 0 || e.step >= len(steps) {
				return r.badResponse(fmt.Errorf("unknown step %d", e.step))
			}
			current = steps[e.step]
		}
		o := &outcomes[current.statement]
		switch {
		case e.typ == entryStepError && e.failure != nil && e.failure.Code == hrana.OutcomeUnknown:
			return e.failure
		// A probe is an extra query that the shell adds to a batch, with the condition that it runs only
		// outside a transaction. Any result from the probe, even an error, therefore shows that no transaction
		// is open.
		case current.probe:
			o.autocommit = true
		case e.typ == entryBegin:
			r.printer.begin(e.cols)
		case e.typ == entryRow:
			return r.printer.row(e.row)
		case e.typ == entryStepError:
			o.failure = e.failure
		case e.typ == entryEnd:
			o.done, o.changed = true, e.changed
			r.printer.end(e.effect)
		}
		return nil
	})
}

// execute runs b and records which of its statements are committed.
func (r *run) execute(ctx context.Context, b batch) error {
	if ctx.Err() != nil {
		return &statementError{at: b[0], err: context.Cause(ctx)}
	}
	outcomes := make([]outcome, len(b))
	if err := r.send(ctx, b, outcomes); err != nil {
		return r.requestFailed(b, err, outcomes)
	}
	stop := slices.IndexFunc(outcomes, func(o outcome) bool { return !o.done })
	if stop >= 0 && outcomes[stop].failure == nil {
		return r.requestFailed(b, r.badResponse(io.ErrUnexpectedEOF), outcomes)
	}
	for i, st := range b {
		o, wasOpen := outcomes[i], r.open
		if !o.done {
			return &statementError{at: st, err: o.failure}
		}
		if st.kind.controlsTransaction() {
			r.open = !o.autocommit
		}
		r.progress.record(st, o.changed, wasOpen, r.open)
	}
	return r.printer.flush()
}

// requestFailed returns the error for a batch without a complete response.
func (r *run) requestFailed(b batch, err error, outcomes []outcome) error {
	failed := &statementError{at: b[0], err: err}
	r.abandoned = r.open || b.has(kindBegin)
	mayCommit := b.has(kindWrite)
	if r.open {
		mayCommit = b.has(kindCommit, kindRelease, kindRollback)
	}
	switch {
	case wasRejected(err):
	case mayCommit:
		last := b[len(b)-1]
		failed.lastUnknown = &last
	// The failed request cannot have committed anything. Blame its first unfinished statement.
	default:
		failed.at = b[max(0, slices.IndexFunc(outcomes, func(o outcome) bool { return !o.done }))]
	}
	return failed
}

// explain builds the error that the user sees when a script fails. The message gives the line number and the
// failed statement, and says which statements were committed.
func (r *run) explain(e *statementError) error {
	return fmt.Errorf("line %d: %w\n  statement %d: %s\n%s%s",
		e.at.line, e.err, e.at.number, excerpt(e.at.text), r.progress.account(r.open, e), e.advice()+r.foreignKeyAdvice(e))
}

// foreignKeyAdvice returns a hint like [statementError.advice] if SQLite rejected a statement because of a foreign
// key, and the user has not chosen whether to enforce them.
func (r *run) foreignKeyAdvice(e *statementError) string {
	text := e.err.Error()
	if r.cfg.ForeignKeys != "" || !strings.Contains(text, "FOREIGN KEY constraint failed") && !strings.Contains(text, "foreign key mismatch") {
		return ""
	}
	return "\nUnlike sqlite3, lsnode enforces foreign keys by default. If the script assumes that they are off, pass --foreign-keys=off."
}

// advice returns a hint to append to the error, starting with a line break, or "" if there is none.
func (e *statementError) advice() string {
	cause, ok := errors.AsType[*hrana.Error](e.err)
	_, virtual := dump.SchemaInsert(e.at.text)
	switch rejected, _ := errors.AsType[*api.Error](e.err); {
	case rejected != nil && rejected.Code == http.StatusRequestEntityTooLarge:
		return "\nIf the statement cannot be split, run the script with sqlite3 on the primary."
	case !ok:
	case cause.Code == hrana.TransactionTimeout || cause.Code == hrana.TransactionLost:
		return "\nIf the transaction needs more time, pass --time (at most 1h). Other writers wait while it is open."
	case virtual && strings.HasPrefix(cause.Code, "SQLITE_"):
		return "\nThe node cannot load this virtual table. Load the dump on the primary with " +
			"\"sqlite3 -bail DATABASE-FILE <DUMP\"; \"lsnode status\" shows the primary and the file."
	}
	return ""
}

// excerpt returns the start of a statement on one line.
func excerpt(text string) string {
	const limit = 120
	start := text[:min(len(text), 8*limit)]
	short := truncate(strings.Join(strings.Fields(start), " "), limit)
	if len(start) < len(text) && !strings.HasSuffix(short, "…") {
		short += "…"
	}
	return printable(short)
}
