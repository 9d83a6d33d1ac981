package cli

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/cmd/lsnode/internal/replay"
	"github.com/lsnode/lsnode/internal/optional/cdc/debezium"
	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/node/api"
)

// diffArchive implements "lsnode changes --to". It prints the rows that differ between two points in time.
// It needs no running node.
func (c *changesCmd) diffArchive(a *app) (err error) {
	if c.From == "" {
		return usagef("--to requires --from with a time, such as --from 10h")
	}
	from, target, err := c.period(a)
	if err != nil {
		return err
	}
	c.spool = replay.TempDir()
	c.current = true
	states, err := replay.NewComparison(c.spool)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, states.Close()) }()
	if err := c.restoreState(a, restore.Target{Time: from, Before: true}, states.RestoreBefore); err != nil {
		return err
	}
	if err := c.restoreState(a, target, states.RestoreAfter); err != nil {
		return err
	}
	was, is := states.Before, states.After
	a.messagef("Changes between transaction %d (%s) and %d (%s):\n", was.Position.TXID, was.Time.Local().Format(time.DateTime),
		is.Position.TXID, is.Time.Local().Format(time.DateTime))
	if was.PageSize == is.PageSize { // Otherwise the comparison fails.
		a.messagef("This is the net difference, which omits rows that were added and deleted in between. --each and --summary show those too.\n")
	}
	// After an interrupt, the deferred call closes the files, which makes the comparison fail.
	return a.interruptible(func() error { return cmp.Or(c.printDiff(a, states), c.checkCurrent()) })
}

// period parses --from and --to as times. The zero target selects the newest state.
func (c *changesCmd) period(a *app) (from time.Time, to restore.Target, err error) {
	now := time.Now()
	start := c.From
	// A whole day is ambiguous as the target of a restore, but not as the start of a search.
	if day := strings.ToLower(strings.TrimSpace(start)); day == "yesterday" || day == "today" {
		start = day + " 00:00"
	}
	if from, err = a.parseTime("--from", start, now); err != nil {
		return from, to, usagef("%w (with --to, --from takes a time)", err)
	}
	if c.To != "now" {
		if to.Time, err = a.parseTime("--to", c.To, now); err != nil {
			return from, to, usageError{err}
		}
		to.Before = true
	}
	return from, to, nil
}

// restoreState restores one of the compared states, and warns if the archive has no restore point for its exact time.
func (c *changesCmd) restoreState(a *app, target restore.Target, write restoreFunc) error {
	_, point, err := c.restoreWith(a, c.Database, target, write)
	if err != nil {
		return err
	}
	c.outdated = point.RequireCurrent()
	if point.Plan.Inexact != nil {
		a.messagef("warning: %s\n", point.Plan.Inexact)
	}
	return nil
}

// printDiff prints an event for each row or table definition that differs between the two database states. It skips
// internal tables and those that --table excludes.
func (c *changesCmd) printDiff(a *app, states *replay.Comparison) error {
	// Comparing two states does not reveal when a row changed. Use Unix time 0, which the text output
	// does not print.
	source := debezium.Source{Database: c.Database, TXID: uint64(states.After.Position.TXID), Time: time.UnixMilli(0)}
	count, out := 0, c.newPrinter(a)
	tables, err := states.Report(func(e rows.Event) error {
		if err := context.Cause(a.ctx); err != nil {
			return err
		}
		if !c.includesEvent(e) {
			return nil
		}
		count++
		return out.print(changeOf(source, e))
	})
	if err := cmp.Or(err, out.flush()); err != nil {
		return err
	}
	c.warnUnknownTables(a, tables)
	if count == 0 {
		a.messagef("no rows changed\n")
	}
	return nil
}

// changeOf encodes an event as a node's change stream does.
func changeOf(source debezium.Source, e rows.Event) api.Change {
	switch e.Op {
	case rows.TableCreated, rows.TableAltered, rows.TableDropped:
		return api.Change{Type: "schema", Data: source.AppendSchema(nil, &e)}
	case rows.Renumbered:
		return api.Change{Type: "renumbered", Data: source.AppendRenumbered(nil, e.Table)}
	}
	return api.Change{Type: "change", Data: append(source.AppendRow(nil, &e), debezium.End...)}
}

// includesEvent reports whether an event is about an ordinary table that --table selects.
func (c *changesCmd) includesEvent(e rows.Event) bool {
	return !e.Table.Internal && (c.includesTable(e.Table.Name) || e.Was != nil && c.includesTable(e.Was.Name))
}

// warnUnknownTables prints a warning for each --table value that matches none of the given tables. A match with
// an internal table does not count.
func (c *changesCmd) warnUnknownTables(a *app, tables []*rows.Table) {
	for _, name := range c.Table {
		if !slices.ContainsFunc(tables, func(t *rows.Table) bool { return !t.Internal && strings.EqualFold(t.Name, name) }) {
			a.messagef("lsnode: warning: neither state has an ordinary table %q; check the name\n", name)
		}
	}
}

func (c *changesCmd) includesTable(table string) bool {
	return len(c.Table) == 0 || slices.ContainsFunc(c.Table, func(t string) bool { return strings.EqualFold(t, table) })
}

// isChangeCursor reports whether the --from value looks like a position in the change log (empty, "start",
// a bookmark or a change ID) rather than a time.
func isChangeCursor(from string) bool {
	return from == "" || from == "start" || strings.HasPrefix(strings.ToLower(from), "lsb1-")
}
