package sink

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/node/internal/cdc/changelog"
)

// checkCopy returns an error if a new table may receive excluded values, and the sink's options neither exclude
// nor accept it. A migration that rebuilds a table in several commits copies its rows under a temporary name, which
// the exclusion does not cover. The zero Copy is no error.
func (s selection) checkCopy(c changelog.Copy) error {
	if c.Table == "" || c.Table == c.Source || slices.Contains(s.accepted, c.Table) || !s.filter().Wants(c.Table) {
		return nil
	}
	own, theirs := s.excludedColumns(c.Table), s.excludedColumns(c.Source)
	var options []string
	switch {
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

// checkSnapshot applies [delivery.holdCopy] to the tables whose creation the sink has missed, for example in an
// oversized transaction. Such a gap ends with a Begin event.
//
// It returns the tables that are exempt. If none have been recorded yet, they are the tables that exist now.
func (d *delivery) checkSnapshot(ctx context.Context, e changelog.Event, known tableSet) (tableSet, error) {
	if known != "" && e.Type != changelog.Begin || len(d.to.selection.sources()) == 0 {
		return known, nil
	}
	tables, err := d.sender.cfg.Node.Columns(d.database)
	if err != nil {
		return known, fmt.Errorf("check the sink's exclusions: %w", err)
	}
	copies := d.to.selection.copiesAmong(tables)
	if known == "" {
		return newTableSet(copies), nil
	}
	for _, c := range copies {
		if !known.contains(c.Table) {
			return known, d.holdCopy(ctx, c)
		}
	}
	return known, nil
}

// sources returns the tables that an exclusion names.
func (s selection) sources() []string {
	names := slices.Clone(s.excluded)
	for _, key := range s.columns {
		if table, _, _ := strings.Cut(key, "\x00"); table != anyTable {
			names = append(names, table)
		}
	}
	return sorted(names)
}

// copiesAmong returns the tables that [selection.checkCopy] would reject if they were new. The argument maps folded
// table names to their columns.
func (s selection) copiesAmong(tables map[string][]string) (copies []changelog.Copy) {
	sources := s.sources()
	for _, table := range slices.Sorted(maps.Keys(tables)) {
		for _, source := range sources {
			if c := (changelog.Copy{Table: table, Source: source}); changelog.Resembles(tables[table], tables[source]) && s.checkCopy(c) != nil {
				copies = append(copies, c)
				break
			}
		}
	}
	return copies
}

// tableSet is a set of tables that fits into an offset: a dot, followed by short digests of their names.
type tableSet string

const (
	// maxSetTables is the capacity of a tableSet. A larger set becomes allTables.
	maxSetTables          = 16
	allTables    tableSet = "*"
)

func newTableSet(copies []changelog.Copy) tableSet {
	if len(copies) > maxSetTables {
		return allTables
	}
	set := "."
	for _, c := range copies {
		set += tableDigest(c.Table)
	}
	return tableSet(set)
}

func (s tableSet) contains(table string) bool {
	return s == allTables || strings.Contains(string(s), tableDigest(table))
}

func tableDigest(table string) string {
	sum := sha256.Sum256([]byte(table))
	return base64.RawURLEncoding.EncodeToString(sum[:])[:5]
}
