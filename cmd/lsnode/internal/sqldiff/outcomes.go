package sqldiff

import "iter"

// rejection is a step that has failed in the dry run.
type rejection struct {
	*step
	position int64
	why      string
}

func (p *plan) addRejection(s *step, why string) {
	p.exec("INSERT INTO rejections(step, why) VALUES(?, ?)", s.id, why)
}

func (p *plan) updateRejection(r rejection, why string) {
	p.exec("UPDATE rejections SET why = ? WHERE position = ?", why, r.position)
}

func (p *plan) removeRejection(r rejection) {
	p.exec("DELETE FROM rejections WHERE position = ?", r.position)
}

func (p *plan) clearRejections() { p.exec("DELETE FROM rejections") }

// rejections yields the rejected steps in the order of their first failure, or in the opposite order.
func (p *plan) rejections(backward bool) iter.Seq[rejection] {
	query := selectSteps + ", position, why FROM rejections CROSS JOIN steps ON id = step ORDER BY position"
	if backward {
		query += " DESC"
	}
	return func(yield func(rejection) bool) {
		var row stepRow
		var r rejection
		for range p.rows(row.fields(&r.position, &r.why), query) {
			if r.step = p.decode(&row); !yield(r) {
				return
			}
		}
	}
}

// addToScript appends a step that has succeeded.
func (p *plan) addToScript(s *step) {
	p.exec("INSERT INTO script(step, untested, replacement) VALUES(?, ?, '')", s.id, s.untested)
}

// addReplacementToScript appends one of the statements that have run instead of the original step.
func (p *plan) addReplacementToScript(original, s *step) {
	p.exec("INSERT INTO script(step, untested, replacement) VALUES(?, ?, ?)", original.id, s.untested, s.sql)
}

// scriptLength returns the number of statements in the script.
func (p *plan) scriptLength() int64 { return p.number("SELECT ifnull(max(position), 0) FROM script") }

// truncateScript keeps only the given number of statements.
func (p *plan) truncateScript(length int64) { p.exec("DELETE FROM script WHERE position > ?", length) }

// scriptHasSkippedStep reports whether a step was skipped after it had succeeded.
func (p *plan) scriptHasSkippedStep() bool {
	return p.number("SELECT 1 FROM script CROSS JOIN skips USING(step)") == 1
}

// script yields the script's statements from the first to the last of the given phases, in their order of execution.
func (p *plan) script(first, last int) iter.Seq[*step] {
	const query = selectSteps + `, untested, replacement FROM script CROSS JOIN steps ON id = step
		WHERE phase BETWEEN ? AND ? ORDER BY position`
	return func(yield func(*step) bool) {
		var row stepRow
		var replacement string
		for range p.rows(row.fields(&row.plain.untested, &replacement), query, first, last) {
			s := p.decode(&row)
			if replacement != "" {
				s = s.replacedBy(replacement)
			}
			if !yield(s) {
				return
			}
		}
	}
}
