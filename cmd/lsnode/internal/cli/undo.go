//go:build linux && cgo

package cli

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/cmd/lsnode/internal/replay"
	"github.com/lsnode/lsnode/cmd/lsnode/internal/shell"
	"github.com/lsnode/lsnode/cmd/lsnode/internal/undo"
	"github.com/lsnode/lsnode/internal/sys/shellword"
)

type undoCmd struct {
	archiveFlags
	Database string   `arg:"" help:"Name of the database, or the URL of an archived database." placeholder:"NAME"`
	TXID     string   `name:"txid" help:"Reverse the restore point that contains this transaction, or a range such as 4711-4720. Find it with lsnode changes --summary." placeholder:"X"`
	Table    []string `help:"Reverse only the changes to this table, and to the rows that referred to its rows; repeatable." placeholder:"TABLE" sep:"none"`
	Include  []string `help:"Also reverse 'updates', 'inserts' or 'updates,inserts'. Default: only deleted rows and dropped tables return." placeholder:"KIND"`
	Column   []string `help:"Reverse updates only in this column, which implies --include updates; repeatable." placeholder:"COLUMN" sep:"none"`
}

// Run implements "lsnode undo".
func (c *undoCmd) Run(a *app) error {
	o, err := c.options()
	if err != nil {
		return err
	}
	o.Restore = c.commandOnSource("restore", c.Database)
	o.Undo = c.commandOnSource("undo", c.Database)
	timeline, name, err := c.openTimeline(a, c.Database, restore.Target{})
	if err != nil {
		return err
	}
	bar := newBar(a.err)
	o.Progress = bar.show
	o.Checked = func(done, all int64) {
		if done == all || time.Since(bar.lastDrawn) > 100*time.Millisecond {
			bar.draw(fmt.Sprintf("%s  %d of %d rows checked", gauge(done, all), done, all))
		}
	}
	result, err := undo.Generate(a.ctx, timeline, o)
	bar.finish()
	if unrelated, ok := errors.AsType[*undo.UnrelatedError](err); ok {
		a.messagef("%s\n", unrelated.List())
		return usageError{err}
	} else if err != nil {
		return err
	}
	defer result.Close()
	advice := applyAdvice(result, name, timeline.Litestream())
	if err := a.interruptible(func() error { return result.Print(a.out, advice) }); err != nil {
		return err
	}
	a.messagef("%s%s", result.Summary(), advice)
	return errors.Join(result.Err(), c.checkCurrent())
}

// applyAdvice says how to apply the SQL. A database that Litestream archives has no node that could run it.
func applyAdvice(result *undo.Result, name string, litestream bool) string {
	if result.Empty {
		return "This command has changed nothing, and there is no SQL to apply.\n"
	}
	command := "lsnode sql " + shellword.Arguments(name, fmt.Sprintf("--time %.0fm", result.Time.Minutes()))
	where := ""
	tooLong := !litestream && result.Longest > shell.MaxStatement
	if tooLong {
		where = " on the primary, because a row is too large for lsnode sql,"
	}
	if litestream || tooLong {
		command = "sqlite3 -bail -cmd '.timeout 10000' DATABASE-FILE"
	}
	return "This command has changed nothing. Save its output as undo.sql, review it, and apply it" + where + " with:\n  " +
		command + " < undo.sql\n"
}

func (c *undoCmd) options() (o undo.Options, err error) {
	if c.TXID == "" {
		return o, usagef("--txid is required; to find the transaction, run lsnode changes NAME --from 2d --to now --summary")
	}
	first, last, isRange := strings.Cut(strings.Replace(c.TXID, "..", "-", 1), "-")
	if !isRange {
		last = first
	}
	if o.First, err = parseTXID(first); err == nil {
		o.Last, err = parseTXID(last)
	}
	if err != nil {
		return o, usagef("--txid: %w", err)
	}
	if o.Last < o.First {
		return o, usagef("--txid %s ends before it starts; write %d-%d", c.TXID, o.Last, o.First)
	}
	for _, kind := range c.Include {
		switch strings.TrimSuffix(strings.ToLower(strings.TrimSpace(kind)), "s") {
		case "update":
			o.Updates = true
		case "insert":
			o.Inserts = true
		case "delete":
		default:
			return o, usagef("--include must be updates, inserts or updates,inserts, not %q", kind)
		}
	}
	o.Tables = c.Table
	o.Columns = c.Column
	o.Updates = o.Updates || len(c.Column) > 0
	o.LookBack = !isRange
	o.Dir = replay.TempDir()
	return o, nil
}
