package sqldiff

import (
	"context"
	"slices"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// checkParents enforces that a written reference means the same row as in the quarantined copy.
//
// A parent that both copies have can still be two rows: each side may have added the same order 7 for its own
// customer 5. So a parent that has changed since the branch point gets a stand-in, which is a step without a statement.
// The stand-in's references are checked in turn, and its children are skipped with it.
func (c *comparison) checkParents(ctx context.Context, links []link) {
	checks := map[*tableDiff][]*parentCheck{}
	for _, l := range links {
		if l.inCopy() {
			p := &parentCheck{link: l, reader: reader{ctx: ctx}}
			defer p.close()
			checks[l.child] = append(checks[l.child], p)
		}
	}
	for s := range c.plan.all() {
		for _, p := range checks[s.of] {
			if s.phase == deletes || c.plan.isSkipped(s) {
				break
			}
			switch v := p.check(s); {
			case v.needs != nil:
				c.require(s, v.needs, v.why)
			case v.why != "":
				c.skip(s, v.why)
			}
		}
	}
}

// verdict says whether the script may write a reference. The zero value allows it.
type verdict struct {
	why   string // the reason to skip the statement
	needs *step  // if not nil, the reason applies only if this step is skipped
}

// parentCheck judges the references of one foreign key.
type parentCheck struct {
	link
	reader

	reference  lookup             // a child's reference in the quarantined copy, by its key
	parentKey  versions           // a parent's key, by a reference
	parentRow  versions           // a parent's compared columns, by its key
	verdicts   map[string]verdict // at most maxVerdicts, by reference
	whySkipped string
	noted      bool // the script mentions reader.err
}

// start prepares the queries, which most foreign keys of a large schema never need.
func (p *parentCheck) start() {
	p.verdicts = map[string]verdict{}
	p.whySkipped = p.because("that is skipped").why
	p.reference = p.prepare(p.child.kept, p.Child, p.From, p.child.keyColumns)
	if p.parent == nil || p.parent.keyColumns == nil {
		p.fail(errNotCompared)
		return
	}
	p.parentKey = p.prepareVersions(p.parent, p.parent.keyColumns, p.To)
	p.parentRow = p.prepareVersions(p.parent, p.parent.columns, p.parent.keyColumns)
}

func (p *parentCheck) because(problem string) verdict {
	return verdict{why: "because it refers to a row of " + sqltext.QuoteName(p.Parent) + " " + problem}
}

func (p *parentCheck) check(s *step) verdict {
	if p.verdicts == nil {
		p.start()
	}
	differs := s.mayChange(p.From)
	if s.standsIn() && differs {
		return verdict{} // Only an equal reference can make two rows look like one.
	}
	// An update that keeps its reference matters only if the lost commits gave that key to another row.
	keeps := !s.standsIn() && !differs
	if keeps && !p.parent.differs() {
		return verdict{}
	}
	var v verdict
	if values := p.reference(s.key); p.err == nil && values != nil && !slices.Contains(values, nil) {
		if !keeps || p.changedHands(values) {
			v = p.judge(values)
		}
	}
	if p.err != nil && differs {
		return p.unchecked()
	}
	return v
}

// unchecked is the verdict if the queries fail, as after a migration or without the application's collation.
func (p *parentCheck) unchecked() verdict {
	unknownTable := p.parent == nil && p.child.branchUnknown
	if p.parent.differs() || unknownTable {
		return verdict{why: "because " + p.whyUnchecked(p.err)}
	}
	if !p.noted {
		p.noted = true
		p.child.note("%s; check them yourself", p.whyUnchecked(p.err))
	}
	return verdict{}
}

// changedHands reports whether a reference may mean different rows at the branch point and in the quarantined copy.
func (p *parentCheck) changedHands(values []any) bool {
	key := p.parentKey.kept(values)
	if key == nil {
		return false
	}
	return !sameRow(key, p.parentKey.was(values)) || p.replacedInCopy(p.parent, p.parentRow, key)
}

// maxVerdicts limits the cache of one foreign key.
const maxVerdicts = 256

// judge returns the verdict on a reference. It caches those that take several queries.
func (p *parentCheck) judge(values []any) verdict {
	name := string(encodeValues(values))
	if v, ok := p.verdicts[name]; ok {
		return v
	}
	key := p.parentKey.kept(values)
	if key == nil {
		return p.judgeDangling(values)
	}
	if s := p.parent.stepOf(key); s != nil {
		if s.mayChange(p.To) || p.replacedInCopy(p.parent, p.parentRow, key) {
			return verdict{why: p.whySkipped, needs: s}
		}
	}
	if len(p.verdicts) == maxVerdicts {
		clear(p.verdicts)
	}
	p.verdicts[name] = p.judgeExisting(key, p.parentKey.now(values))
	return p.verdicts[name]
}

const keyTaken = "whose key now belongs to another row"

// judgeDangling handles a reference without a parent in the quarantined copy, as an application leaves it that does not
// enforce its foreign keys. The reference returns as it was, unless it would gain a parent.
func (p *parentCheck) judgeDangling(values []any) verdict {
	holder := p.parentKey.now(values)
	if holder == nil {
		return verdict{}
	}
	v := p.because(keyTaken)
	v.needs = p.parent.stepOf(holder)
	return v
}

// judgeExisting handles a parent whose key the script does not write. The reference means the row with the given key
// in the quarantined copy, and the row with the key holder in the current database.
func (p *parentCheck) judgeExisting(key, holder []any) verdict {
	t := p.parent
	if holder == nil {
		return p.because("whose key the database lacks, and the script does not restore" + t.limitHint())
	}
	kept, was, now := p.parentRow.kept(key), p.parentRow.was(key), p.parentRow.now(holder)
	identical := sameRow(kept, now)
	unchanged := sameRow(kept, was)
	switch {
	case sameRow(key, holder) && t.identifiedByCreationTime(kept, was, now):
		return verdict{}
	case identical && (unchanged || t.baseUnknown):
		return verdict{}
	case identical:
	case t.baseUnknown:
		return p.because("that differs between the copies, and may be another row")
	case was == nil || !sameRow(now, p.parentRow.now(key)):
		return p.because(keyTaken)
	case p.replaced(t, t.kept, key, was, kept), p.replaced(t, t.current, key, was, now):
		return p.because("that may have been deleted, and its ID reused")
	}
	standIn := t.plan.standInOf(t, key)
	if standIn == nil {
		standIn = &step{of: t, phase: updates, key: key, leaves: t.equalColumns(kept, now)}
		t.plan.add(standIn)
		if !identical && !sameRow(was, now) && p.mayReuseID(t, t.current, key) {
			t.note("check that this parent was only updated since, and not replaced by a new row with its ID: %s, %s",
				sqltext.QuoteName(p.Parent), t.where(key))
		}
	}
	v := p.because("whose own parent is missing or may be another row")
	v.needs = standIn
	return v
}
