package cli

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/sys/shellword"
	"github.com/lsnode/lsnode/walstream"
)

type restoreCmd struct {
	jsonFlag
	archiveFlags
	URL string `arg:"" optional:"" name:"url" help:"URL of an archived database (${database_urls}) or of a Litestream v0.5 replica, or the name of a database in --archive."`
	Out string `name:"output" short:"o" help:"Output file." placeholder:"PATH" required:""`
	pointFlags
	followFlags
	Epoch       uint64 `help:"If the archive has several timelines, restore the one that ends with this epoch; see archive list." placeholder:"N"`
	Incarnation string `help:"If the name was deleted and used again, restore this one of its databases; see archive list. Default: the newest." placeholder:"ID"`
	Parallelism int    `help:"Number of concurrent requests, 1 to 16." default:"6" placeholder:"N"`
	Force       bool   `help:"Overwrite an existing database. No process may have it open."`
}

// restoreResult is the output of "restore --json".
type restoreResult struct {
	Database string             `json:"database"`
	Path     string             `json:"path"`
	TXID     walstream.TXID     `json:"txid"`
	Epoch    walstream.Epoch    `json:"epoch"`
	Checksum walstream.Checksum `json:"checksum"`
	Time     time.Time          `json:"time"`
	PageSize uint32             `json:"page_size"`
	Pages    uint32             `json:"pages"`
	Objects  int                `json:"objects"`
	Bytes    int64              `json:"bytes"`
	Seconds  float64            `json:"seconds"`
	Warning  string             `json:"warning,omitempty"` // set if the file may lack commits made before --timestamp
}

// Run implements "lsnode restore".
func (c *restoreCmd) Run(a *app) error {
	var target restore.Target
	var err error
	if target.TXID, target.Time, err = c.point(a); err != nil {
		return err
	}
	target.Before, target.Epoch = c.OrBefore, walstream.Epoch(c.Epoch)
	if c.Incarnation != "" {
		if target.Incarnation, err = parseTXID(c.Incarnation); err != nil {
			return usagef("--incarnation %q: use the number that lsnode archive list shows", c.Incarnation)
		}
	}
	if c.Parallelism < 1 || c.Parallelism > 16 {
		return usagef("--parallelism %d: must be between 1 and 16", c.Parallelism)
	}
	if c.Promote && !c.Follow {
		return usagef("--promote requires --follow; it makes a replica created by --follow writable")
	}
	if c.Follow {
		if target != (restore.Target{}) || c.Exact || c.Force || c.JSON {
			return usagef("--follow cannot be used with --txid, --timestamp, --or-before, --exact, --epoch, --incarnation, --force or --json")
		}
		return c.follow(a)
	}
	began := time.Now()
	options := restore.FileOptions{Force: c.Force, Options: restore.Options{Parallelism: c.Parallelism}}
	name, point, r, err := c.restoreTo(a, c.Out, c.URL, target, c.Exact, options)
	if errors.Is(err, restore.ErrExists) && !c.Force {
		return fmt.Errorf("%w (--force replaces it)", err)
	}
	if errors.Is(err, restore.ErrOutdated) {
		return fmt.Errorf("%w; retry when both are readable, or accept that transaction with: %s", err, c.commandFor(point, target))
	}
	if err != nil {
		return err
	}
	if err := a.warnIfUnencrypted(point.Store, point.Plan); err != nil {
		return err
	}
	if i := point.Plan.Incarnation(); !i.Until.IsZero() {
		a.messagef("%s was deleted at %s; this is its incarnation %d.\n", printable(name), i.Deleted.UTC().Format(time.RFC3339), i.ID())
	}
	warning := ""
	if point.Plan.Inexact != nil {
		warning = point.Plan.Inexact.String()
		a.messagef("warning: %s\n", warning)
	}
	if point.Plan.Newest && target.Time.After(r.Time) {
		fmt.Fprintf(a.err,
			"The archive ends with transaction %d (%s); it does not contain any commits made between then and %s.\n",
			point.Plan.TXID, r.Time.UTC().Format(time.RFC3339Nano), target.Time.UTC().Format(time.RFC3339Nano))
	}
	done := restoreResult{
		Database: name, Path: c.Out, TXID: r.Position.TXID, Epoch: r.Position.Epoch, Checksum: r.Position.Checksum,
		Time:     r.Time,
		PageSize: r.PageSize, Pages: r.Pages, Objects: r.Objects, Bytes: r.Bytes, Seconds: time.Since(began).Seconds(),
		Warning: warning,
	}
	return c.showLine(a, done, fmt.Sprintf("%s is the database after transaction %d of %s: %s, from %s of %s, in %.1f s.",
		printable(c.Out), done.TXID, exactTime(done.Time), formatSize(int64(done.Pages)*int64(done.PageSize)),
		pluralize(done.Objects, "object"), formatSize(done.Bytes), done.Seconds))
}

// commandFor returns a command that restores the given point although another destination is unreadable.
func (c *restoreCmd) commandFor(point *restore.Point, target restore.Target) string {
	var flags []string
	add := func(flag string, value any) { flags = append(flags, flag, shellword.Quote(fmt.Sprint(value))) }
	if !c.installed { // otherwise --archive would keep the command from using the service's credentials
		add("--archive", point.Store.URL())
	}
	for _, file := range c.Identity {
		add("--identity", file)
	}
	add("--txid", uint64(point.Position.TXID))
	if target.Epoch != 0 || point.Plan.Abandoned {
		add("--epoch", uint64(point.Plan.Manifest().Epoch))
	}
	if c.Incarnation != "" {
		add("--incarnation", c.Incarnation)
	}
	add("-o", c.Out)
	if c.Force {
		flags = append(flags, "--force")
	}
	return "lsnode restore " + shellword.Arguments(point.Plan.Database, strings.Join(flags, " "))
}

// restoreTo restores a database, given by URL or name, from the archive to path. If one archive destination
// fails, it tries another. It returns the database's name and the restore point that was used.
//
// The nearest restore point may lack some commits made before the requested time. With the exact option, that
// is an error. It always is if an unreadable destination may have those commits. Without target.Before, it also is if
// one of them is known to exceed [restore.Tolerance].
func (f *archiveFlags) restoreTo(a *app, path, named string, target restore.Target, exact bool,
	o restore.FileOptions) (name string, point *restore.Point, r restore.Result, err error) {
	f.spool = filepath.Dir(path)
	f.current = true
	f.latest = target.TXID == 0 && target.Time.IsZero()
	name, point, err = f.restoreWith(a, named, target, func(ctx context.Context, from *restore.Point, with restore.Options) (err error) {
		if err := from.RequireCurrent(); err != nil {
			return err
		}
		if err := from.Plan.RequireExact(); exact && err != nil {
			return err
		}
		if err := from.RejectKnownLoss(); !target.Before && err != nil {
			return err
		}
		o.Progress = with.Progress
		r, err = restore.File(ctx, from.Store, from.Plan, path, o)
		return err
	})
	return name, point, r, err
}

// restoreFunc restores a database from one archive destination.
type restoreFunc func(context.Context, *restore.Point, restore.Options) error

// restoreWith finds a database's restore point, and calls write with a progress bar until an archive destination works.
func (f *archiveFlags) restoreWith(a *app, named string, target restore.Target, write restoreFunc) (name string, point *restore.Point, err error) {
	p, err := f.findOne(a, named, target)
	if err != nil {
		return "", nil, err
	}
	if point, err = p.plan(a.ctx, target); err != nil {
		return "", nil, err
	}
	onFallback := func(why error) { a.messagef("trying another archive destination after an error: %v\n", why) }
	err = point.Use(a.ctx, onFallback, func(from *restore.Point) error {
		bar := newBar(a.err)
		defer bar.finish()
		point = from
		return write(a.ctx, from, restore.Options{Progress: bar.show})
	})
	return p.name, point, err
}
