package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// archiveCmd groups the commands that inspect and test an archive, and the command that generates its
// encryption key.
type archiveCmd struct {
	List   archiveListCmd   `cmd:"" help:"List the restorable ranges, epochs and snapshots of each database in an archive."`
	Check  archiveCheckCmd  `cmd:"" help:"Read every object in an archive and report missing or damaged ones."`
	Test   archiveTestCmd   `cmd:"" help:"Run a test restore of a database's latest state in the cluster. It writes no file, repairs archive damage, and reports the result in status."`
	Keygen archiveKeygenCmd `cmd:"" help:"Create an archive encryption key. It prints the public key for --archive-recipient and writes the private key to a file for --archive-identity and --identity."`
}

type archiveListCmd struct {
	jsonFlag
	archiveFlags
	URL string `arg:"" optional:"" name:"url" help:"URL of an archive, of a database in it (URL/DATABASE) or of a Litestream v0.5 replica, or the name of a database in --archive. Default: all databases in --archive."`
}

// Run implements "lsnode archive list".
func (c *archiveListCmd) Run(a *app) error {
	locations, err := c.find(a, c.URL, restore.Target{}, true)
	if err != nil {
		return err
	}
	databases, err := sourcesOf(a.ctx, locations, a.withVoterCommits)
	if err != nil {
		return err
	}
	listings := []*restore.Listing{}
	var failed []error
	for _, d := range databases {
		l, err := d.source.List(a.ctx)
		// Damage to one database must not hide the others. It is a failure only if the database is still in use.
		if errors.Is(err, restore.ErrMissing) || errors.Is(err, restore.ErrDamaged) ||
			errors.Is(err, store.ErrSealed) && len(databases) > 1 {
			if l = d.source.Unlisted(a.ctx, err); l.Deleted.IsZero() && l.Unregistered.IsZero() {
				failed = append(failed, err)
			}
		} else if err != nil {
			return err
		}
		listings = append(listings, l)
	}
	if c.JSON {
		return errors.Join(append(failed, a.printJSON(listings))...)
	}
	for _, l := range listings {
		if err := writeListing(a.out, a.palette(a.out), l); err != nil {
			return err
		}
	}
	return errors.Join(failed...)
}

// withVoterCommits returns the view of st that a restore of the named database reads. If the archive votes, that
// includes commits that are not archived yet. If those are unreadable, it warns and returns st.
func (a *app) withVoterCommits(st store.Store, name string) store.Store {
	view, err := voted{Dir: os.TempDir(), Warn: func(why error) { a.messagef("%v\n", why) }}.Open(a.ctx, st, name)
	if err == nil {
		return view
	}
	if !errors.Is(err, store.ErrDenied) { // a reader may have access to one database only
		a.messagef("warning: %s may have later commits than those listed: %v\n", name, err)
	}
	return st
}

// withIncarnation adds the ID of a database's incarnation to its name, unless the ID is zero.
func withIncarnation(name string, id walstream.TXID) string {
	if id == 0 {
		return name
	}
	return fmt.Sprintf("%s (incarnation %d)", name, id)
}

// writeListing prints a database's restorable ranges, problems, epochs and snapshots as text.
func writeListing(w io.Writer, p palette, l *restore.Listing) error {
	name := withIncarnation(cmp.Or(l.Database, "Litestream replica"), l.Incarnation)
	fmt.Fprintf(w, "%s: %s, %s\n", printable(name), pluralize(l.Objects, "object"), formatSize(l.Bytes))
	if !l.Deleted.IsZero() {
		fmt.Fprintf(w, "  deleted at %s; it is removed after the retention period\n", l.Deleted.UTC().Format(time.RFC3339))
	}
	if !l.Unregistered.IsZero() {
		fmt.Fprintf(w, "  unregistered at %s; a disaster recovery leaves it out\n", l.Unregistered.UTC().Format(time.RFC3339))
	}
	for _, r := range l.Ranges {
		fmt.Fprintf(w, "  can be restored from transaction %d (%s) to %d (%s), at %s\n",
			r.First, exactTime(r.FirstTime), r.Last, exactTime(r.LastTime), pluralize(r.Points, "point"))
	}
	for _, e := range l.Epochs {
		if e.Last > e.Branch && (!e.OnChain || e.Beyond > 0) {
			fmt.Fprintf(w,
				"  epoch %d went another way, up to transaction %d, which a restore leaves out: restore --epoch %d takes that\n",
				e.Epoch, e.Last, e.Epoch)
		}
	}
	for _, problem := range l.Problems {
		fmt.Fprintf(w, "  %s\n", p.paint(red, printableError(problem)))
	}
	table := newTable(p, "EPOCH", "FOLLOWS", "FROM", "TO", "SEGMENTS", "SNAPSHOTS", "SIZE", "BEGUN", "NODE")
	table.indent = "  "
	for _, e := range l.Epochs {
		table.row(strconv.FormatUint(uint64(e.Epoch), 10), describeParent(e), strconv.FormatUint(uint64(e.First), 10),
			strconv.FormatUint(uint64(e.Last), 10),
			describeSegments(e), strconv.Itoa(len(e.Snapshots)), formatSize(e.Bytes), describeCreated(e), cmp.Or(e.NodeName, e.Node))
	}
	for _, e := range l.Epochs {
		for _, s := range e.Snapshots {
			table.row("snapshot", "epoch "+strconv.FormatUint(uint64(e.Epoch), 10), "", strconv.FormatUint(uint64(s.TXID), 10),
				"", "", formatSize(s.Bytes), exactTime(s.Time), "")
		}
	}
	return table.print(w)
}

// exactTime formats a commit time at full precision, so that passing it to --timestamp selects that commit.
func exactTime(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

// describeParent returns the FOLLOWS column of "lsnode archive list" for the epoch e. The value is one of:
//   - the parent epoch, and the TXID at which e branched from it
//   - "-" if e has no parent
//   - "(not read)" if a default restore skips e, because e is neither the newest epoch nor one of its ancestors
func describeParent(e restore.ListedEpoch) string {
	switch {
	case !e.OnChain:
		return "(not read)"
	case e.Parent == 0:
		return "-"
	}
	return fmt.Sprintf("epoch %d, %d", e.Parent, e.Branch)
}

func describeSegments(e restore.ListedEpoch) string {
	text := strconv.Itoa(e.Segments)
	if e.Beyond > 0 {
		text += fmt.Sprintf(" (%d after the branch)", e.Beyond)
	}
	return text
}

func describeCreated(e restore.ListedEpoch) string {
	if e.Created.IsZero() {
		return "-"
	}
	return e.Created.UTC().Format(time.RFC3339)
}

type archiveCheckCmd struct {
	jsonFlag
	archiveFlags
	URL         string `arg:"" optional:"" name:"url" help:"URL of an archive, of a database in it (URL/DATABASE) or of a Litestream v0.5 replica, or the name of a database in --archive. Default: all databases in --archive."`
	Parallelism int    `help:"Number of objects to read concurrently, 1 to 16." default:"6" placeholder:"N"`
}

// errBadArchive indicates that "archive check" found at least one problem.
var errBadArchive = errors.New("the archive has problems")

// Run implements "lsnode archive check".
func (c *archiveCheckCmd) Run(a *app) error {
	if c.Parallelism < 1 || c.Parallelism > 16 {
		return usagef("--parallelism %d: must be between 1 and 16", c.Parallelism)
	}
	locations, err := c.find(a, c.URL, restore.Target{}, true)
	if err != nil {
		return err
	}
	all := []*restore.Checked{}
	var first string
	owners := map[string]bool{}
	databases, err := sourcesOf(a.ctx, locations, func(st store.Store, _ string) store.Store { return st })
	if err != nil {
		return err
	}
	for _, d := range databases {
		bar := newBar(a.err)
		checked, err := d.source.Check(a.ctx, c.Parallelism, bar.show)
		bar.finish()
		if err != nil {
			return err
		}
		if err := addOwnerProblem(a.ctx, checked, d.store, owners); err != nil {
			return err
		}
		all = append(all, checked)
		if first == "" && len(checked.Problems) > 0 {
			first = checked.Problems[0].Text
		}
		if !c.JSON {
			writeChecked(a.out, withIncarnation(d.name, checked.Incarnation), checked)
		}
	}
	if c.JSON {
		if err := a.printJSON(all); err != nil {
			return err
		}
	}
	if first != "" {
		return fmt.Errorf("check %s: %w: %s", locations[0].url, errBadArchive, first)
	}
	return nil
}

// addOwnerProblem adds a problem to c if the archive's cluster.json is damaged, which blocks archiving and disaster
// recovery. It checks each archive once, and records that in done. A missing cluster.json is no problem, because
// a copy of one database has none.
func addOwnerProblem(ctx context.Context, c *restore.Checked, st store.Store, done map[string]bool) error {
	if c.Database == "" || done[st.URL()] {
		return nil
	}
	done[st.URL()] = true
	_, err := owner.Read(ctx, st)
	switch {
	case errors.Is(err, layout.ErrManifest), errors.Is(err, store.ErrDamaged):
		c.Problems = append(c.Problems, restore.Problem{Err: err, Text: err.Error()})
	// A reader may have access to one database only, or lack the newest key.
	case err != nil && !errors.Is(err, owner.ErrNone) && !errors.Is(err, store.ErrDenied) && !errors.Is(err, store.ErrSealed):
		return err
	}
	return nil
}

// writeChecked prints the result of checking one database as text.
func writeChecked(w io.Writer, name string, c *restore.Checked) {
	fmt.Fprintf(w, "%s: %s, %s, read in full: %s\n", printable(name), pluralize(c.Objects, "object"), formatSize(c.Bytes),
		pluralize(len(c.Problems), "problem"))
	for _, p := range c.Problems {
		unread := ""
		if p.Unread {
			unread = " (not needed for any restore)"
		}
		fmt.Fprintf(w, "  %s%s\n", printable(p.Text), unread)
	}
	for _, key := range c.Strays {
		fmt.Fprintf(w, "  not an archive object, ignored: %s\n", printable(key))
	}
}
