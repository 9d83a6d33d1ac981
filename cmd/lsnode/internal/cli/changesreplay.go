package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/cmd/lsnode/internal/replay"
	"github.com/lsnode/lsnode/internal/optional/cdc/debezium"
	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/internal/sys/shellword"
)

// replayArchive implements "lsnode changes" with --each or --summary.
func (c *changesCmd) replayArchive(a *app) error {
	if c.Each && c.Summary {
		return usagef("--each and --summary cannot be used together")
	}
	if c.From == "" {
		return usagef("--each and --summary require --from with a time, such as --from 2d")
	}
	c.To = cmp.Or(c.To, "now")
	from, to, err := c.period(a)
	if err != nil {
		return err
	}
	if from.After(cmp.Or(to.Time, time.Now())) {
		return usagef("--from %q is later than --to %q", c.From, c.To)
	}
	undo := c.commandOnSource("undo", c.Database)
	timeline, _, err := c.openTimeline(a, c.Database, to)
	if err != nil {
		return err
	}
	start, err := timeline.At(a.ctx, from)
	if err != nil {
		return err
	}
	file, err := replay.NewTempFile(replay.TempDir())
	if err != nil {
		return err
	}
	defer file.Close()
	progress := newBar(a.err)
	player, err := timeline.Start(a.ctx, cmp.Or(start, timeline.First()), replay.Options{File: file.File, Progress: progress.show})
	progress.erase()
	if err != nil {
		return err
	}
	defer player.Close()
	if start == 0 {
		a.messagef("--from is before the start of the archive, so the search begins there.\n")
	}
	a.messagef("Changes after transaction %d (%s), up to transaction %d:\n", player.At.TXID, player.At.Time.Local().Format(time.DateTime),
		timeline.Last())
	return a.interruptible(func() error {
		summary, err := c.play(a, player, timeline, progress)
		if err == nil && !c.Each {
			err = c.printSummary(a, summary, undo)
		}
		return cmp.Or(err, c.checkCurrent())
	})
}

// play replays the timeline to its end. With --each, it prints the events.
func (c *changesCmd) play(a *app, player *replay.Player, timeline *replay.Timeline, progress *bar) (*replay.Summary, error) {
	summary := replay.NewSummary()
	tables, out := player.Tables(), c.newPrinter(a)
	err := player.Play(a.ctx, timeline.Last(), replay.Visitor{
		Event: func(p replay.Point, e rows.Event) error {
			if e.Op == rows.TableCreated || e.Op == rows.TableAltered {
				tables = append(tables, e.Table)
			}
			if !c.includesEvent(e) {
				return nil
			}
			if e.Was != nil && len(c.Table) > 0 { // Follow a renamed table.
				c.Table = append(c.Table, e.Table.Name)
			}
			if c.Each {
				progress.erase()
				source := debezium.Source{Database: c.Database, TXID: uint64(p.TXID), Commits: uint64(p.TXID - p.First + 1), Time: p.Time}
				if err := out.printReplayed(source, e); err != nil {
					return err
				}
			}
			return summary.Event(p, e)
		},
		Done: func(p replay.Point) error {
			if err := out.flush(); err != nil {
				return err
			}
			if p.Gap {
				progress.erase()
				a.messagef("warning: %s\n", p.DescribeGap())
			}
			return summary.Done(p)
		},
	})
	progress.erase()
	if err := cmp.Or(err, out.flush()); err != nil {
		return nil, err
	}
	summary.Finish()
	c.warnUnknownTables(a, tables)
	if len(summary.Tables)+len(summary.Schema) == 0 {
		a.messagef("no rows changed in %s\n", pluralize(summary.Points, "restore point"))
	}
	return summary, nil
}

// printReplayed prints an event with its time and transaction.
func (p *changePrinter) printReplayed(source debezium.Source, e rows.Event) error {
	change := changeOf(source, e)
	if p.asJSON {
		return p.print(change)
	}
	when, what, _ := strings.Cut(p.text.describe(change.Type, change.Data), "  ")
	return p.endLine(fmt.Sprintf("%s  txid %d  %s", when, source.TXID, what))
}

// openTimeline lists the restore points of a database, given by URL or name, up to a target. It also returns the
// database's name, for advice.
func (f *archiveFlags) openTimeline(a *app, named string, to restore.Target) (*replay.Timeline, string, error) {
	f.spool = replay.TempDir()
	location, err := f.findOne(a, named, to)
	if err != nil {
		return nil, "", err
	}
	end, err := location.plan(a.ctx, to)
	if err != nil {
		return nil, "", err
	}
	if err := a.warnIfUnencrypted(end.Store, end.Plan); err != nil {
		return nil, "", err
	}
	f.outdated = end.RequireCurrent()
	if end.Plan.Inexact != nil {
		a.messagef("warning: %s\n", end.Plan.Inexact)
	}
	timeline, err := replay.Open(a.ctx, end.Store, end.Plan)
	if err != nil {
		return nil, "", err
	}
	for _, problem := range timeline.Problems {
		a.messagef("warning: %s\n", problem)
	}
	return timeline, cmp.Or(location.name, "NAME"), nil
}

// commandOnSource returns a function that formats another command on the same archived database, with the given quoted
// flags. Call commandOnSource before the archive is opened: the installed node's archive must not become --archive,
// which would lose its credentials.
func (f *archiveFlags) commandOnSource(command, named string) func(flags string) string {
	var words []string
	for _, url := range nonEmptyURLs(f.Archive) {
		words = append(words, "--archive", shellword.Quote(url))
	}
	for _, file := range f.Identity {
		words = append(words, "--identity", shellword.Quote(file))
	}
	return func(flags string) string {
		return "lsnode " + command + " " + shellword.Arguments(named, strings.TrimSpace(strings.Join(words, " ")+" "+flags))
	}
}

// interruptible calls print in another goroutine, so that an interrupt ends the command even while its output is
// blocked on a full pipe.
func (a *app) interruptible(print func() error) error {
	done := make(chan error, 1)
	go func() { done <- print() }()
	select {
	case err := <-done:
		return err
	case <-a.ctx.Done():
		return fmt.Errorf("the output is incomplete: %w", context.Cause(a.ctx))
	}
}
