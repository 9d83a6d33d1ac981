package sqldiff

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// link is a foreign key with the comparisons of its tables. Either is nil if the quarantined copy lacks the table.
type link struct {
	sqlscript.ForeignKey
	child, parent *tableDiff
}

// followReferences skips the steps that would give a row the wrong parent or none. It also records which steps need
// each other, because the dry run may skip more.
func (c *comparison) followReferences(ctx context.Context) error {
	kept, now := c.links(c.kept), c.links(c.now)
	for _, l := range now {
		if !slices.ContainsFunc(kept, l.equal) {
			kept = append(kept, l)
		}
	}
	c.checkParents(ctx, kept)
	for _, l := range now {
		c.checkChildren(ctx, l)
	}
	return cmp.Or(ctx.Err(), c.plan.err)
}

// links returns the valid foreign keys of one database.
func (c *comparison) links(s *side) (links []link) {
	for _, k := range s.foreignKeys {
		if !k.ParentMissing && !slices.Contains(k.To, "") {
			links = append(links, link{k, c.diffs[sqltext.Fold(k.Child)], c.diffs[sqltext.Fold(k.Parent)]})
		}
	}
	return links
}

func (l link) equal(other link) bool {
	return l.child == other.child && l.parent == other.parent && slices.Equal(l.From, other.From) && slices.Equal(l.To, other.To)
}

// inCopy reports whether the quarantined copy has the child's columns.
func (l link) inCopy() bool {
	return l.child != nil && len(common(l.From, l.child.definition.declared)) == len(l.From)
}

var errNotCompared = errors.New("the parent table was not compared")

func (l link) whyUnchecked(err error) string {
	return fmt.Sprintf("the references from %s to %s cannot be followed (%v)", sqltext.QuoteName(l.Child), sqltext.QuoteName(l.Parent), err)
}

// require records that s is right only if needed runs too.
func (c *comparison) require(s, needed *step, why string) {
	if c.plan.isSkipped(needed) {
		c.skip(s, why)
		return
	}
	c.plan.addDependent(needed, s, why)
}

// skip turns a step into a comment, and also the steps that need it, directly or not.
func (c *comparison) skip(first *step, why string) {
	c.plan.skip(first, why, func(s *step, why string) {
		if s.standsIn() {
			return
		}
		if s.of != nil {
			s.of.stats.Conflicts++
		}
		c.note("skipped, %s: %s;", why, s.sql)
	})
}

// limitHint continues a reason that Options.Limit may have caused.
func (t *tableDiff) limitHint() string {
	if t == nil || t.statements <= t.limit {
		return ""
	}
	return " (try a higher --limit)"
}
