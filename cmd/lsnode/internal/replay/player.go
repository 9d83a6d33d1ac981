package replay

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/walstream"
)

// Point is a restore point, with the transactions since the previous one.
type Point struct {
	First walstream.TXID `json:"first_txid"`
	TXID  walstream.TXID `json:"txid"`
	Time  time.Time      `json:"time"` // commit time of TXID
	Since time.Time      `json:"-"`    // time of the previous restore point
	// Gap is set if the archive lacks these transactions, and has only a snapshot of their result.
	Gap bool `json:"gap,omitempty"`
	// Resized is set, with Gap, if the page size changed. Such a point reports no events.
	Resized bool `json:"page_size_changed,omitempty"`
	// Schema is set if a transaction changed the schema or ran VACUUM.
	Schema bool `json:"-"`
}

// DescribeGap returns the warning for a point that has Gap set.
func (p Point) DescribeGap() string {
	if p.Resized {
		return fmt.Sprintf("the page size changed at %s, so the row changes of transactions %d-%d are unknown",
			p.Time.Local().Format(time.DateTime), p.First, p.TXID)
	}
	return fmt.Sprintf("the archive has a gap from %s to %s; only the net difference of transactions %d-%d is known",
		p.Since.Local().Format(time.DateTime), p.Time.Local().Format(time.DateTime), p.First, p.TXID)
}

// Options configures a [Player].
type Options struct {
	// File is an empty file that receives the database. Other temporary files go to its directory.
	File *os.File
	// Copies is how many more copies of the database the caller needs room for.
	Copies int64
	// Progress, which may be nil, reports on the restore and then on each call to [Player.Play].
	Progress func(restore.Progress)
}

// Visitor receives the changes of a replay.
type Visitor struct {
	Event func(Point, rows.Event) error // identifies rows by primary key, as [rows.Keyed] does
	Done  func(Point) error             // follows the events of each restore point
}

// Player advances a copy of a database through its restore points. After an error, it can only be closed.
type Player struct {
	At Point // the restore point that the file has reached

	timeline *Timeline
	progress func(restore.Progress)
	now      pages
	before   *transition
	journal  TempFile
	checksum walstream.Checksum
	tracker  *rows.Tracker
}

// Start checks for disk space, and restores the database at the given restore point.
func (t *Timeline) Start(ctx context.Context, at walstream.TXID, o Options) (*Player, error) {
	plan, err := restore.MakePlan(t.database, t.chain, at)
	if err != nil {
		return nil, err
	}
	dir := filepath.Dir(o.File.Name())
	for _, s := range []restore.Step{plan.Steps[len(plan.Steps)-1], t.steps[len(t.steps)-1].Step} {
		h, err := t.header(ctx, s)
		if err != nil {
			return nil, err
		}
		// One restore point can replace every page, so the journal counts as a second copy.
		if err := space.Check(dir, (2+o.Copies)*int64(h.Commit)*int64(h.PageSize)); err != nil {
			return nil, fmt.Errorf("%w, or set TMPDIR to another directory", err)
		}
	}
	r, err := restore.Write(ctx, t.store, plan, o.File, restore.Options{Progress: o.Progress})
	if err != nil {
		return nil, err
	}
	p := &Player{At: Point{TXID: plan.TXID, Time: r.Time}, timeline: t, progress: o.Progress,
		now: pages{o.File, int(r.PageSize), r.Pages}, checksum: r.Position.Checksum}
	if err := p.track(); err != nil {
		return nil, err
	}
	p.journal, err = NewTempFile(dir)
	return p, err
}

// track starts to compute row changes from the file's present state.
func (p *Player) track() (err error) {
	if p.tracker, err = rows.New(p.now, p.now.size); err == nil {
		p.tracker.TempDir = filepath.Dir(p.now.file.Name())
	}
	return err
}

// Close releases the temporary files, except Options.File.
func (p *Player) Close() error { return p.journal.Close() }

// Tables returns the tables at the current restore point.
func (p *Player) Tables() []*rows.Table { return p.tracker.Tables() }

// DroppedRows reports each row of a table as deleted. Call it while handling that table's TableDropped event.
func (p *Player) DroppedRows(table *rows.Table, each func(rows.Event) error) error {
	return p.tracker.Read(p.before, table, nil, func(rowid int64, row []rows.Value) (bool, error) {
		return true, each(rows.Event{Op: rows.Delete, Table: table, Rowid: rowid, Before: row})
	})
}

// Play advances to the given restore point, and reports the changes of every restore point on the way.
func (p *Player) Play(ctx context.Context, to walstream.TXID, v Visitor) error {
	t := p.timeline
	for p.At.TXID < to {
		steps := finestSteps(t.objects, p.At.TXID, to)
		if len(steps) == 0 {
			return fmt.Errorf("replay transactions %d-%d: %w; if they have just expired, run the command again",
				p.At.TXID+1, to, restore.ErrMissing)
		}
		progress := restore.Progress{AllObjects: len(steps)}
		for _, s := range steps {
			progress.AllBytes += s.Size
		}
		for d := range prefetch(ctx, t.store, steps) {
			err := p.apply(ctx, d)
			if errors.Is(err, errExpired) {
				// Retention runs during a replay. A merged segment has the same transactions.
				t.objects = slices.DeleteFunc(t.objects, func(o restore.Step) bool { return o == d.Step })
				break
			}
			if err != nil {
				return fmt.Errorf("replay %s: %w", d.Key(), err)
			}
			if err := p.report(ctx, v); err != nil {
				return fmt.Errorf("replay transaction %d: %w", p.At.TXID, err)
			}
			progress.Objects++
			progress.Bytes += d.Size
			if p.progress != nil {
				p.progress(progress)
			}
		}
	}
	return nil
}

var errExpired = errors.New("the object was deleted after it was listed")

// apply writes one object to the file, and verifies the result.
func (p *Player) apply(ctx context.Context, d *download) error {
	body, object, err := d.open(ctx, p.timeline.store)
	if errors.Is(err, store.ErrNotFound) {
		return errExpired
	} else if err != nil {
		return err
	}
	defer body.Close()
	r, err := ltxfile.NewReader(body, d.Size)
	if err != nil {
		return err
	}
	h := r.Header()
	contents, err := contentsOf(d.Step, h, object.Meta)
	resized := int(h.PageSize) != p.now.size
	switch {
	case err != nil:
		return err
	case h.Min != d.Min || h.Max != d.Max:
		return fmt.Errorf("%w: the object holds transactions %d-%d", restore.ErrDamaged, h.Min, h.Max)
	case resized:
		p.now = pages{file: p.now.file, size: int(h.PageSize)}
		p.checksum = 0
	}
	p.before = &transition{overlay: newOverlay(p.now, p.journal)}
	if err := p.before.apply(r); err != nil {
		return err
	}
	p.now.count = h.Commit
	p.checksum = walstream.ChecksumFlag | (p.checksum ^ p.before.delta)
	if contents.Recorded() && contents.Post != p.checksum {
		return fmt.Errorf("%w: the database has checksum %s, but the object records %s", restore.ErrDamaged, p.checksum, contents.Post)
	}
	p.At = Point{First: p.At.TXID + 1, TXID: d.Max, Time: contents.Time, Since: p.At.Time, Gap: d.gap || resized, Resized: resized}
	p.At.Schema, err = p.before.schemaChanged()
	return err
}

// report passes the changes of the object just applied to v.
func (p *Player) report(ctx context.Context, v Visitor) error {
	keyed := rows.Keyed{TempDir: p.tracker.TempDir, Emit: func(e rows.Event) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		return v.Event(p.At, e)
	}}
	defer keyed.Close()
	if p.At.Resized {
		if err := p.track(); err != nil {
			return err
		}
	} else if err := p.tracker.Next(p.before, p.now, p.before.written, keyed.Add); err != nil {
		return err
	}
	if err := keyed.Flush(); err != nil {
		return err
	}
	if p.now.count != p.before.count {
		if err := p.now.file.Truncate(p.now.offset(p.now.count + 1)); err != nil {
			return err
		}
	}
	return v.Done(p.At)
}
