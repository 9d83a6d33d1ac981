package engine

import (
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// batch runs the steps of b in order, skipping those whose condition is false. A step's error is recorded in
// the result and does not stop the batch. The whole batch fails if a condition is invalid or a step must run on
// the primary (errNeedsPrimary).
func (r *request) batch(b *hrana.Batch) (*batchResult, error) {
	result := &batchResult{Results: make([]*stmtResult, len(b.Steps)),
		Errors: make([]*hrana.Error, len(b.Steps)), Index: hrana.Unset}
	for i := range b.Steps {
		holds, err := r.evalCondition(b.Steps[i].Condition, result, i, 0)
		if err != nil {
			return nil, err
		}
		if !holds {
			continue
		}
		if r.cursor != nil {
			r.cursor.step = i
		}
		done, err := r.execute(&b.Steps[i].Stmt)
		if errors.Is(err, errNeedsPrimary) {
			return nil, err
		}
		if err != nil {
			result.Errors[i] = r.clientError(err)
			r.cursor.write(hrana.StepError(i, result.Errors[i]))
			continue
		}
		result.Results[i] = done
		r.cursor.write(hrana.StepEnd(done))
	}
	return result, nil
}

// maxDepth limits the nesting of batch conditions.
const maxDepth = 100

// evalCondition reports whether a statement in a batch should run, given its condition c and the results so
// far. A condition that tests the result of the statement itself, or of a later statement, is an error.
func (r *request) evalCondition(c *hrana.Condition, results *batchResult, before, depth int) (bool, error) {
	if c == nil {
		return true, nil
	}
	if depth > maxDepth {
		return false, badCondition(before)
	}
	switch c.Type {
	case "ok", "error":
		if c.Step < 0 || c.Step >= before {
			return false, badCondition(before)
		}
		return c.Type == "ok" && results.Results[c.Step] != nil || c.Type == "error" && results.Errors[c.Step] != nil, nil
	case "not":
		if c.Cond == nil {
			return false, badCondition(before)
		}
		is, err := r.evalCondition(c.Cond, results, before, depth+1)
		return !is, err
	case "and", "or":
		for i := range c.Conds {
			is, err := r.evalCondition(&c.Conds[i], results, before, depth+1)
			if err != nil || is == (c.Type == "or") {
				return is, err
			}
		}
		return c.Type == "and", nil
	case "is_autocommit":
		return r.isAutocommit(), nil
	}
	return false, badCondition(before)
}

func badCondition(step int) error {
	return &hrana.Error{Code: hrana.BadRequest,
		Message: fmt.Sprintf("the condition of step %d is unknown, is nested too deeply, or refers to a later step", step)}
}

// sequence runs the statements of a script until one fails. If the client asked for rows, sequence returns one
// result per statement, and a failure becomes the last result. If the script must run on the primary instead,
// sequence returns errNeedsPrimary and no results.
func (r *request) sequence(q *hrana.Request) (any, error) {
	sql, err := r.text(q.SQL, q.SQLID)
	if err != nil {
		return nil, err
	}
	text, err := newScript(sql)
	if err != nil {
		return nil, err
	}
	all := new(batchResult)
	for !text.done() {
		var result *stmtResult
		if q.WantRows {
			err = r.addResult()
		}
		if err == nil {
			result, text, err = r.runNext(text, q.WantRows)
		}
		r.abortIfSkipped(sqltext.Other, err) // An error skips the rest of the script too.
		switch {
		case err != nil && (errors.Is(err, errNeedsPrimary) || !q.WantRows):
			return nil, err
		case err != nil:
			all.Results, all.Errors = append(all.Results, nil), append(all.Errors, r.clientError(err))
			return scriptResult(q, all), nil
		case q.WantRows:
			all.Results, all.Errors = append(all.Results, result), append(all.Errors, nil)
		}
	}
	if !q.WantRows {
		return nil, nil
	}
	return scriptResult(q, all), nil
}

// runNext runs the first statement in text and returns the remaining text.
func (r *request) runNext(text script, want bool) (_ *stmtResult, rest script, err error) {
	kind := sqltext.Classify(text.sql())
	if kind.Begins() || kind.Ends() {
		sql, after := sqltext.Cut(text.sql())
		result, err := r.execute(&hrana.Stmt{SQL: &sql})
		return result, text[len(text.sql())-len(after):], err
	}
	if err := r.beforeStatement(kind); err != nil {
		return nil, text, err
	}
	s, rest, err := r.conn.prepare(text, false)
	if err != nil {
		return nil, text, r.prepareError(err)
	}
	out := discardResult
	if want {
		out = keepRows
	}
	result, err := r.run(s, new(hrana.Stmt), out)
	return result, rest, err
}
