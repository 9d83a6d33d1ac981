package sink

import (
	"context"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
)

// mayCopy reports whether a new table with the given columns can take the excluded values of a source table. A
// rebuild may rename or add any column, so a temporary name is enough for tables that resemble each other.
func (s selection) mayCopy(c changelog.Copy, columns, source []string) bool {
	inNewTable := func(name string) bool { return slices.Contains(columns, name) }
	switch {
	case c.Column != "":
		return true
	case !changelog.Resembles(columns, source):
		return false
	case c.HasTemporaryName():
		return true
	case !slices.Contains(s.excluded, c.Source):
		return slices.ContainsFunc(s.excludedColumns(c.Source), inNewTable)
	}
	own, theirs := dataColumns(columns), dataColumns(source)
	if len(theirs) == 0 { // A join table has only keys to compare.
		return slices.Equal(sorted(columns), sorted(source))
	}
	shared := len(theirs) - len(slices.DeleteFunc(slices.Clone(theirs), inNewTable))
	return 2*shared > max(len(own), len(theirs))
}

// renamedColumn returns a column of c.Table that may be an excluded column of c.Source under a new name, or "". A new
// table counts if it has a temporary name, or differs from its source only in the names of excluded columns.
func (s selection) renamedColumn(c changelog.Copy, columns, source []string) string {
	inPlace := c.Table == c.Source
	var lost []int // the positions of the excluded columns that have gone
	sameShape := len(columns) == len(source)
	for i, name := range source {
		switch at := slices.Index(columns, name); {
		case !s.excludes(c.Source, name):
			sameShape = sameShape && at >= 0
		// In place, a column moves back only if it was added again. [redactor.redact] detects a plain rename.
		case inPlace && (at > i || at < 0 && len(columns) < len(source)), !inPlace && at < 0:
			lost = append(lost, i)
		}
	}
	if len(lost) == 0 || !inPlace && !(changelog.Resembles(columns, source) && (sameShape || c.HasTemporaryName())) {
		return ""
	}
	suspect, hidden := "", 0
	for i, name := range columns {
		switch {
		case slices.Contains(source, name):
		case s.excludes(c.Table, name):
			hidden++
		case suspect == "" || slices.Contains(lost, i):
			suspect = name
		}
	}
	if hidden >= len(lost) {
		return ""
	}
	return suspect
}

// keyOrTimestamp matches folded names such as id, user_id, userid and expires_at, which unrelated tables share.
var keyOrTimestamp = regexp.MustCompile(`(id|_at|edat)$`)

func dataColumns(columns []string) []string {
	return slices.DeleteFunc(slices.Clone(columns), keyOrTimestamp.MatchString)
}

// checkCopy returns an error if a new table may receive excluded values, and the sink's options neither exclude
// nor accept it. A migration that rebuilds a table in several commits copies its rows under a temporary name, which
// the exclusion does not cover. The zero Copy is no error.
func (s selection) checkCopy(c changelog.Copy) error {
	if c.Table == "" || slices.Contains(s.accepted, c.Table) || !s.filter().Wants(c.Table) {
		return nil
	}
	own, theirs := s.excludedColumns(c.Table), s.excludedColumns(c.Source)
	if c.Column != "" && !s.excludes(c.Table, c.Column) && len(theirs)+len(s.excludedColumns(anyTable)) > 0 {
		table := escapeOption(c.Table)
		if len(theirs) == 0 {
			table = anyTable
		}
		return fmt.Errorf("%w: column %q of table %q may be an excluded column of %q under a new name; "+
			"add exclude-column%s=%s.%s to the sink's options, or add accept-table=%s to send it",
			errExclusion, c.Column, c.Table, c.Source, ifExists, table, escapeOption(c.Column), escapeOption(c.Table))
	}
	var options []string
	switch {
	case c.Table == c.Source:
	// Renaming publishes a table whose exclusion is optional. For excluded columns, redact checks the rename.
	case c.Renamed && !slices.Contains(s.required, exclusion{table: c.Source}):
	case slices.Contains(s.excluded, c.Source):
		if len(own) == 0 {
			options = []string{"exclude-table" + ifExists + "=" + escapeOption(c.Table)}
		}
	default:
		for _, column := range theirs {
			if !s.excludes(c.Table, column) {
				options = append(options, "exclude-column"+ifExists+"="+escapeOption(c.Table)+"."+escapeOption(column))
			}
		}
		// The migration may rename columns, so the new table's other exclusions count too.
		if renamed := slices.DeleteFunc(own, func(name string) bool { return slices.Contains(theirs, name) }); len(renamed) >= len(options) {
			options = nil
		}
	}
	if len(options) == 0 {
		return nil
	}
	return fmt.Errorf("%w: the new table %q may hold a copy of %q, as in a migration; add %s to the sink's options, "+
		"or add accept-table=%s to send it as it is", errExclusion, c.Table, c.Source, strings.Join(options, "&"),
		escapeOption(c.Table))
}

// excludedColumns returns the columns that are excluded from the table by its name, rather than by a wildcard.
func (s selection) excludedColumns(table string) (columns []string) {
	for _, key := range sorted(s.columns) {
		if column, ok := strings.CutPrefix(key, columnKey(table, "")); ok {
			columns = append(columns, column)
		}
	}
	return columns
}

// escapeOption returns a table or column name as it must be written in a sink's options.
func escapeOption(name string) string {
	return strings.NewReplacer(".", "%2E", "&", "%26").Replace(url.PathEscape(name))
}

// holdCopy is like [selection.checkCopy], but first records the reason for a pause in the offset.
func (d *delivery) holdCopy(ctx context.Context, c changelog.Copy) error {
	err := d.to.selection.checkCopy(c)
	if err != nil {
		at := d.currentOffset()
		at.held = c
		_ = d.persistOffset(ctx, at) // Without the record, each retry still stops at the same event.
	}
	return err
}
