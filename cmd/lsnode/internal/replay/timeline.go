package replay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// Timeline lists the restore points of a database, across all failovers.
type Timeline struct {
	// Problems describes damage that may make older parts of the archive unreachable.
	Problems []string

	store    store.Store
	database string
	chain    restore.Chain
	objects  []restore.Step // sorted by last transaction, and then shortest first
	steps    []step         // one per restore point; never empty
}

// step is the object that leads from one restore point to the next.
type step struct {
	restore.Step
	gap bool // the object is a snapshot, and no segment has the transactions before it
}

// Open lists the restore points from the start of the archive to the one that the given plan restores.
func Open(ctx context.Context, st store.Store, end *restore.Plan) (*Timeline, error) {
	if end.Abandoned {
		return nil, errors.New("that time is in a history that the cluster left when it was reset to a disk image; " +
			"use lsnode restore to read it")
	}
	t := &Timeline{store: st, database: end.Database}
	if err := t.readChain(ctx, end); err != nil {
		return nil, err
	}
	limit := end.TXID
	for _, f := range t.chain {
		for _, o := range f.Objects {
			if o.Max <= limit {
				t.objects = append(t.objects, restore.Step{Folder: f, Object: o})
			}
		}
		limit = min(limit, f.Manifest.Branch)
	}
	slices.SortFunc(t.objects, func(a, b restore.Step) int {
		return cmp.Or(cmp.Compare(a.Max, b.Max), cmp.Compare(b.Min, a.Min), cmp.Compare(b.Level, a.Level))
	})
	if t.steps = finestSteps(t.objects, 0, end.TXID); len(t.steps) == 0 {
		return nil, fmt.Errorf("list restore points: %w: there is no snapshot", restore.ErrMissing)
	}
	return t, nil
}

// readChain reads the folders of the database's current history, newest first.
func (t *Timeline) readChain(ctx context.Context, end *restore.Plan) error {
	if f := end.Steps[0].Folder; f.Litestream() {
		t.chain = restore.Chain{f}
		return nil
	}
	source := restore.NewSource(t.store, t.database)
	listing, err := source.List(ctx)
	if err != nil {
		return err
	}
	t.Problems = listing.Problems
	listed := map[walstream.Epoch]*restore.Folder{}
	for _, s := range end.Steps {
		listed[s.Folder.Manifest.Epoch] = s.Folder
	}
	for _, e := range slices.Backward(listing.Epochs) {
		if !e.OnChain {
			continue
		}
		f := listed[e.Epoch]
		if f == nil {
			if f, err = source.Folder(ctx, e.Epoch); err != nil {
				return err
			}
			f.Objects = slices.DeleteFunc(f.Objects, func(o restore.Object) bool { return !end.Incarnation().Contains(e.Epoch, o.Max) })
		}
		// The listing also links a folder whose manifest names no parent.
		linked := *f
		linked.Manifest.Parent = e.Parent
		linked.Manifest.Branch = e.Branch
		t.chain = append(t.chain, &linked)
	}
	return nil
}

// finestSteps returns the smallest object for each reachable restore point after the transaction at, up to end.
func finestSteps(objects []restore.Step, at, end walstream.TXID) (steps []step) {
	for i, o := range objects {
		if o.Max <= at || o.Max > end || o.Min > at+1 {
			continue
		}
		covers := func(s restore.Step) bool { return s.Level != layout.LevelSnapshot && s.Min <= at+1 }
		steps = append(steps, step{o, at > 0 && o.Max > at+1 && !slices.ContainsFunc(objects[i:], covers)})
		at = o.Max
	}
	return steps
}

// First returns the oldest restore point.
func (t *Timeline) First() walstream.TXID { return t.steps[0].Max }

// Last returns the newest restore point.
func (t *Timeline) Last() walstream.TXID { return t.steps[len(t.steps)-1].Max }

// Around returns the newest restore point before the transaction first, and the one that contains the transaction last.
func (t *Timeline) Around(first, last walstream.TXID) (before, after walstream.TXID, err error) {
	if first <= t.First() {
		return 0, 0, fmt.Errorf("the archive has no state before transaction %d; its changes start with transaction %d",
			first, t.First()+1)
	}
	if last > t.Last() {
		return 0, 0, fmt.Errorf("transaction %d is not in the archive, which ends with transaction %d", last, t.Last())
	}
	containing := func(txid walstream.TXID) int {
		return sort.Search(len(t.steps), func(i int) bool { return t.steps[i].Max >= txid })
	}
	return t.steps[containing(first)-1].Max, t.steps[containing(last)].Max, nil
}

// At returns the newest restore point at or before a time, or 0 if the archive starts later.
func (t *Timeline) At(ctx context.Context, at time.Time) (walstream.TXID, error) {
	var failed error
	n := sort.Search(len(t.steps), func(i int) bool {
		if failed != nil {
			return true
		}
		h, err := t.header(ctx, t.steps[i].Step)
		if !errors.Is(err, store.ErrSealed) { // An object with a retired key is old, and may not be needed.
			failed = err
		}
		return h.Time.After(at)
	})
	if failed != nil || n == 0 {
		return 0, failed
	}
	return t.steps[n-1].Max, nil
}

// header returns an object's header, with the more precise time from its metadata if it has any.
func (t *Timeline) header(ctx context.Context, s restore.Step) (h ltxfile.Header, err error) {
	body, object, err := t.store.Get(ctx, s.Key(), 0, ltxfile.HeaderSize)
	if err != nil {
		return h, fmt.Errorf("read %s: %w", s.Key(), err)
	}
	defer body.Close()
	b, err := io.ReadAll(body)
	if err == nil {
		h, err = ltxfile.ParseHeader(b)
	}
	if err != nil {
		return h, fmt.Errorf("read %s: %w", s.Key(), err)
	}
	contents, err := contentsOf(s, h, object.Meta)
	h.Time = contents.Time
	return h, err
}

// contentsOf parses an object's metadata. If there is none, the result has only the header's time.
func contentsOf(s restore.Step, h ltxfile.Header, meta store.Meta) (layout.Contents, error) {
	if s.Folder.Litestream() || layout.Lost(meta) {
		return layout.Contents{Time: h.Time}, nil
	}
	return layout.ParseContents(meta)
}
