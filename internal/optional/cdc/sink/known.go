package sink

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
)

// A sink can miss the creation of a table, for example in an oversized transaction. Such a gap ends with a Begin event
// and a snapshot, which includes the table. To tell it from older tables, a sink with exclusions records the tables
// that it knows in its offset, and applies [selection.checkCopy] to the others before each Begin.

// trackTables returns the known tables after the event e. If e would start a snapshot of a possible copy of an
// excluded table, it returns the error of [delivery.holdCopy] instead.
func (d *delivery) trackTables(ctx context.Context, e changelog.Event, known tableSet) (tableSet, error) {
	if known != "" && e.Type != changelog.Begin && e.Type != changelog.Schema || len(d.to.selection.sources()) == 0 {
		return known, nil
	}
	tables, err := d.sender.cfg.Node.Columns(d.database)
	if err != nil {
		return known, fmt.Errorf("check the sink's exclusions: %w", err)
	}
	if known != "" && e.Type == changelog.Schema {
		var event struct{ TableChanges []tableChange }
		if err := json.Unmarshal(e.Data, &event); err != nil {
			return known, fmt.Errorf("check the exclusions for event %s: %w", e.ID, err)
		}
		for _, change := range event.TableChanges {
			known = known.after(change)
		}
	}
	known, suspects := d.to.selection.survey(known, tables)
	if e.Type == changelog.Begin && len(suspects) > 0 {
		return known, d.holdCopy(ctx, suspects[0])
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

// survey compares the known tables with a schema, which maps folded table names to their columns. The suspects are the
// unknown tables that may hold excluded values; all other tables become known. If known is empty, every table does.
//
// The schema may be newer than the sink's position, so a suspect may still be cleared by its own event.
func (s selection) survey(known tableSet, tables map[string][]string) (_ tableSet, suspects []changelog.Copy) {
	if known == allTables {
		return known, nil
	}
	sources := s.sources()
	var needed, others []string
	for _, table := range slices.Sorted(maps.Keys(tables)) {
		c, similar := changelog.Copy{Table: table}, false
		for i := 0; i < len(sources) && !similar && len(tables[table]) > 0; i++ {
			// The columns of a source that has vanished are unknown, so any table may be its copy.
			columns, exists := tables[sources[i]]
			c.Source = sources[i]
			c.Column = s.renamedColumn(c, tables[table], columns)
			similar = (s.mayCopy(c, tables[table], columns) || !exists && known.contains(c.Source)) && s.checkCopy(c) != nil
		}
		switch {
		case similar && known != "" && !known.contains(table):
			suspects, needed = append(suspects, c), append(needed, c.Source)
		case similar && len(tables[c.Source]) > 0 || slices.Contains(sources, table):
			needed = append(needed, table)
		default:
			others = append(others, table)
		}
	}
	return newTableSet(sorted(needed), others), suspects
}

// tableSet is a set of tables that fits into an offset: a short digest of each name, with a dot before each.
type tableSet string

const (
	maxSetTables          = 40
	noTables     tableSet = "."
	allTables    tableSet = "*"
)

// newTableSet returns a set with the needed tables and as many others as fit. If the needed ones do not fit, it
// returns allTables, because an old table must not pause delivery.
func newTableSet(needed, others []string) tableSet {
	if len(needed) > maxSetTables {
		return allTables
	}
	set, all := noTables, slices.Concat(needed, others)
	for _, table := range all[:min(len(all), maxSetTables)] {
		set += tableDigest(table)
	}
	return set
}

func (s tableSet) contains(table string) bool {
	return strings.Contains(string(s), string(tableDigest(table)))
}

// after returns the set after a table was created, altered, renamed or dropped.
func (s tableSet) after(change tableChange) tableSet {
	if s == allTables {
		return s
	}
	was := change.ID
	if change.From != nil {
		was = change.From.ID
	}
	s = tableSet(strings.ReplaceAll(string(s), string(tableDigest(was)), ""))
	if change.Type == "DROP" {
		return s
	}
	return s + tableDigest(change.ID)
}

func tableDigest(table string) tableSet {
	sum := sha256.Sum256([]byte(changelog.Fold(table)))
	return tableSet("." + base64.RawURLEncoding.EncodeToString(sum[:3]))
}
