package cli

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/shellword"
	"github.com/lsnode/lsnode/node/internal/replay"
	"github.com/lsnode/lsnode/walstream/rows"
)

// Lines for each part of a summary, so that it fits on about one screen. Every table gets its total and at least one
// restore point, and every dropped table or column is shown.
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
	a.messagef("These are the largest changes in %s. --table shows more of one table, and --each lists the rows.\n",
		pluralize(s.Points, "restore point"))
	return nil
}

func addUndoCommands(s *replay.Summary, undo func(flags string) string) {
	command := func(p replay.Point, table, include string) string {
		flag := "--table "
		if strings.HasPrefix(table, "-") {
			flag = "--table="
		}
		return undo(fmt.Sprintf("--txid %d %s%s%s", p.TXID, flag, shellword.Quote(table), include))
	}
	for _, t := range s.Tables {
		for include, r := range map[string]replay.Ranking{"": t.Deleted, " --include updates": t.Updated, " --include inserts": t.Inserted} {
			for i, peak := range r.Largest {
				r.Largest[i].Undo = command(peak.Point, t.Name, include)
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
		for _, peak := range r.Largest[:min(len(r.Largest), each)] {
			fmt.Fprintf(b, "    %s %8d  %s\n", peak.Time.Local().Format(time.DateTime), peak.Rows, printable(peak.Undo))
		}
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
