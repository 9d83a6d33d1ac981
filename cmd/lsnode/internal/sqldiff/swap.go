package sqldiff

import (
	"context"

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
)

// swap rewrites the rejected UPDATE statements as deletes followed by inserts. This helps when rows exchange values in
// a UNIQUE column.
//
// If all new statements succeed, they replace the rejections. Otherwise swap changes nothing and returns false.
func (t *trial) swap(ctx context.Context) (swapped bool, err error) {
	if _, err := t.conn.ExecContext(ctx, "SAVEPOINT swap"); err != nil {
		return false, err
	}
	length := t.plan.scriptLength()
	if swapped, err = t.runReplacements(ctx, t.deletion); swapped {
		swapped, err = t.runReplacements(ctx, t.reinsertion)
	}
	switch {
	case err != nil:
	case swapped:
		t.plan.clearRejections()
		_, err = t.conn.ExecContext(ctx, "RELEASE swap")
	default:
		t.plan.truncateScript(length)
		_, err = t.conn.ExecContext(ctx, "ROLLBACK TO swap; RELEASE swap")
	}
	return swapped, err
}

// runReplacements runs another statement for each rejected update, and reports whether all have succeeded. The callback
// returns "" if it has no statement.
func (t *trial) runReplacements(ctx context.Context, replace func(context.Context, *step) (string, error)) (bool, error) {
	for r := range t.plan.rejections(false) {
		if r.phase != updates || !r.of.allColumns || !sqlscript.SafeToPrint(r.sql) {
			return false, nil
		}
		statement, err := replace(ctx, r.step)
		if err != nil || statement == "" {
			return false, err
		}
		s := r.replacedBy(statement)
		if rejected, err := t.do(ctx, s); err != nil || rejected != nil {
			return false, err
		}
		t.plan.addReplacementToScript(r.step, s)
	}
	return true, nil
}

// deletion returns the DELETE for the row of a rejected update. The dry run has not changed that row.
func (t *trial) deletion(ctx context.Context, s *step) (string, error) {
	was, err := s.of.readRow(ctx, &side{conn: t.conn}, s.key)
	if err != nil || was == nil {
		return "", err
	}
	return s.of.delete(s.key, was), nil
}

// reinsertion returns the INSERT for the row of a rejected update.
func (t *trial) reinsertion(ctx context.Context, s *step) (string, error) {
	kept, err := s.of.readRow(ctx, t.kept, s.key)
	if err != nil || kept == nil {
		return "", err
	}
	return s.of.insert(s.key, kept), nil
}

// readRow returns the compared columns of the row with the given key, or nil. The plan does not store whole rows,
// because an update may change little of a large row.
func (t *tableDiff) readRow(ctx context.Context, from *side, key []any) ([]any, error) {
	stmt, err := t.prepareLookup(ctx, sideTable{from, t.definition})
	if err != nil {
		return nil, err
	}
	defer stmt.Close()
	return t.lookUpOne(ctx, stmt, key)
}
