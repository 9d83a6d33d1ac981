package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/replay"
	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/internal/sys/shellword"
)

// Lines for each part of a summary, so that it fits on about one screen. Every table gets its total, its largest
// restore point and its largest run, and every dropped table or column is shown.
const (
	deletedLines = 18
	updatedLines = 10
	schemaLines  = 8
)

// printSummary prints the result of "lsnode changes --summary". undo is the start of each suggested command.
func (c *changesCmd) printSummary(a *app, s *replay.Summary, undo func(flags string) string) error {
	addUndoCommands(s, undo)
	if c.JSON {
		return a.printJSON(s)
	}
	var b strings.Builder
	writeRankings(&b, "Deleted rows", s, deletedLines, func(t *replay.TableSummary) replay.Ranking { return t.Deleted })
	writeRankings(&b, "Updated rows", s, updatedLines, func(t *replay.TableSummary) replay.Ranking { return t.Updated })
	if len(c.Table) > 0 || b.Len() == 0 {
		writeRankings(&b, "Inserted rows", s, updatedLines, func(t *replay.TableSummary) replay.Ranking { return t.Inserted })
	}
	writeSchemaChanges(&b, s.Schema)
	if _, err := io.WriteString(a.out, b.String()); err != nil || b.Len() == 0 {
		return err
	}
	a.messagef("These are the largest changes in %s. --table shows more of one table, including its inserts, and --each lists the rows.\n",
		pluralize(s.Points, "restore point"))
	if slices.ContainsFunc(s.Tables, func(t *replay.TableSummary) bool { return len(t.Deleted.Runs)+len(t.Updated.Runs) > 0 }) {
		a.messagef("A run may be a script's loop, but steady traffic forms a run too. Children may have been deleted before a run starts.\n")
	}
	return nil
}

// nameFlag returns a space and a flag whose value is the name of a table or column.
func nameFlag(flag, name string) string {
	if strings.HasPrefix(name, "-") {
		return " " + flag + "=" + shellword.Quote(name)
	}
	return " " + flag + " " + shellword.Quote(name)
}

func addUndoCommands(s *replay.Summary, undo func(flags string) string) {
	command := func(p replay.Point, table, include string) string {
		return undo(fmt.Sprintf("--txid %d", p.TXID) + nameFlag("--table", table) + include)
	}
	for _, t := range s.Tables {
		for include, r := range map[string]replay.Ranking{"": t.Deleted, " --include updates": t.Updated, " --include inserts": t.Inserted} {
			for i, peak := range r.Largest {
				r.Largest[i].Undo = command(peak.Point, t.Name, include)
			}
			for i, run := range r.Runs {
				flags := fmt.Sprintf("--txid %d-%d", run.First, run.TXID) + nameFlag("--table", t.Name)
				for _, column := range run.Columns {
					flags += nameFlag("--column", column)
				}
				r.Runs[i].Undo = undo(flags)
			}
		}
	}
	for i, change := range s.Schema {
		if change.Drops {
			s.Schema[i].Undo = command(change.Point, change.Table, "")
		}
	}
}

// writeRankings shares the given number of lines equally among the tables that have one kind of change.
func writeRankings(b *strings.Builder, title string, s *replay.Summary, lines int, of func(*replay.TableSummary) replay.Ranking) {
	var tables []*replay.TableSummary
	for _, t := range s.Tables {
		if of(t).Rows > 0 {
			tables = append(tables, t)
		}
	}
	if len(tables) == 0 {
		return
	}
	fmt.Fprintln(b, title)
	each := max(lines/len(tables)-1, 1)
	for _, t := range tables {
		r := of(t)
		fmt.Fprintf(b, "  %s: %d in %s, transactions %d-%d\n", printable(t.Name), r.Rows, pluralize(r.Points, "restore point"), r.First, r.Last)
		writeOffers(b, r, min(len(r.Largest), each))
	}
}

// writeOffers shares a table's lines between its largest restore points and its largest runs. It always prints the first
// of each, because their sizes do not show which one is the mistake.
func writeOffers(b *strings.Builder, r replay.Ranking, lines int) {
	line := func(start time.Time, length string, rows int64, command string) {
		fmt.Fprintf(b, "    %s  %-13s %8d  %s\n", start.Local().Format(time.DateTime), length, rows, printable(command))
	}
	runLines := min(max(lines/2, 1), len(r.Runs))
	peakLines := min(max(lines-runLines, 1), len(r.Largest))
	for _, peak := range r.Largest[:peakLines] {
		line(peak.Time, "", peak.Rows, peak.Undo)
	}
	for _, run := range r.Runs[:runLines] {
		line(run.FirstTime, "run of "+max(run.Time.Sub(run.FirstTime).Round(time.Second), time.Second).String(), run.Rows, run.Undo)
	}
}

func writeSchemaChanges(b *strings.Builder, changes []replay.SchemaChange) {
	if len(changes) > 0 {
		fmt.Fprintln(b, "Schema changes")
	}
	omitted := 0
	for i, change := range changes {
		if !change.Drops && i < len(changes)-schemaLines {
			omitted++
			continue
		}
		what := string(change.Op)
		if change.Op == rows.TableAltered && change.Detail != "" {
			what = change.Detail
		}
		line := fmt.Sprintf("    %s  txid %d  %s: %s  %s", change.Time.Local().Format(time.DateTime), change.TXID, change.Table, what, change.Undo)
		fmt.Fprintln(b, printable(strings.TrimRight(line, " ")))
	}
	if omitted > 0 {
		fmt.Fprintf(b, "    and %s, which --json lists\n", pluralize(omitted, "earlier change"))
	}
}
