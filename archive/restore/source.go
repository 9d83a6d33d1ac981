package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// Source reads one database from a store: it lists the database's objects and plans restores. It is safe for
// concurrent use.
type Source struct {
	store    store.Store
	database string // empty if the store is a Litestream replica

	id    walstream.TXID     // as in Target.Incarnation
	after walstream.Position // as in Target.After
	scope scope              // applies to the folders that s reads; see Source.resolve
}

// Databases returns the names of the databases in an archive, in ascending order.
func Databases(ctx context.Context, st store.Store) ([]string, error) {
	var names []string
	for o, err := range st.List(ctx, "", "", true) {
		if err != nil {
			return nil, fmt.Errorf("list databases: %w", err)
		}
		if name, folder := strings.CutSuffix(o.Key, "/"); folder && walstream.ValidName(name) {
			names = append(names, name)
		}
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(databaseListings)
	for i, name := range names {
		group.Go(func() error {
			source := NewSource(st, name)
			epochs, err := source.Epochs(ctx)
			if err != nil {
				return err
			}
			has, err := source.hasObjects(ctx, epochs)
			if !has {
				names[i] = ""
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" }), nil
}

// databaseListings is the number of directories that [Databases] inspects concurrently.
const databaseListings = 32

// IsReplica reports whether st looks like a Litestream v0.5 replica, judging by a top-level directory such as
// "0000/" or "ltx/". An lsnode archive of a database that happens to have such a name does not count.
func IsReplica(ctx context.Context, st store.Store) (bool, error) {
	levels, err := replicaLevels(ctx, st)
	if err != nil {
		return false, err
	}
	for _, level := range levels {
		if epochs, err := NewSource(st, strings.TrimSuffix(level, "/")).Epochs(ctx); err != nil || len(epochs) == 0 {
			return err == nil, err
		}
	}
	return false, nil
}

// replicaLevels returns the key prefixes that hold the objects of a Litestream replica.
func replicaLevels(ctx context.Context, st store.Store) ([]string, error) {
	var levels []string
	for o, err := range st.List(ctx, "", "", true) {
		if err != nil {
			return nil, fmt.Errorf("check for a Litestream replica: %w", err)
		}
		if level, _, _ := splitLevel(o.Key); level >= 0 || o.Key == "ltx/" {
			levels = append(levels, o.Key)
		}
	}
	return levels, nil
}

// NewSource returns a Source for a database in an archive. It does not check that the database exists.
func NewSource(st store.Store, database string) *Source {
	return &Source{store: st, database: database}
}

// NewReplica returns a Source for a store that is a Litestream replica.
func NewReplica(st store.Store) *Source { return &Source{store: st} }

// Epochs returns the epochs that have a folder, in ascending order. Some stores also list folders that
// have become empty.
func (s *Source) Epochs(ctx context.Context) ([]walstream.Epoch, error) {
	epochs, _, err := s.Marks(ctx)
	return epochs, err
}

// Folder reads an epoch's manifest and lists its objects. It fails without a valid manifest, because only
// the manifest says which earlier epoch the objects continue. The error wraps [ErrMissing] if the manifest
// is missing and [ErrDamaged] if it is corrupt.
func (s *Source) Folder(ctx context.Context, epoch walstream.Epoch) (*Folder, error) {
	f := &Folder{Folder: layout.EpochFolder(s.database, epoch, s.store.Directory())}
	if err := s.manifest(ctx, f, epoch); err != nil {
		return nil, err
	}
	return f, s.list(ctx, f, f.Prefix+"/", "", "")
}

// FileName returns the name of the database's file in an epoch, or "" if it was not recorded.
func (s *Source) FileName(ctx context.Context, epoch walstream.Epoch) (string, error) {
	f := &Folder{Folder: layout.EpochFolder(s.database, epoch, s.store.Directory())}
	err := s.manifest(ctx, f, epoch)
	return f.FileName, err
}

// manifest reads a folder's manifest and its metadata into f.
func (s *Source) manifest(ctx context.Context, f *Folder, epoch walstream.Epoch) (err error) {
	key := f.Folder.Manifest()
	r, object, err := s.store.Get(ctx, key, 0, layout.MaxManifest+1)
	if errors.Is(err, store.ErrNotFound) {
		return &Hole{Step{Folder: f}, fmt.Errorf("%w: %s", ErrMissing, key)}
	}
	if errors.Is(err, store.ErrDamaged) {
		return &Hole{Step{Folder: f}, fmt.Errorf("%w: %w", ErrDamaged, err)}
	}
	if err != nil {
		return fmt.Errorf("read manifest: %w", err)
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	b, err := io.ReadAll(io.LimitReader(r, layout.MaxManifest+1))
	if errors.Is(err, store.ErrDamaged) {
		return &Hole{Step{Folder: f}, fmt.Errorf("%w: %s: %w", ErrDamaged, key, err)}
	}
	if err != nil {
		return fmt.Errorf("read manifest %s: %w", key, err)
	}
	f.NodeName, f.FileName, f.Written = layout.NodeName(object.Meta), layout.FileName(object.Meta), object.Modified
	if f.Manifest, err = layout.DecodeEpoch(b, s.database, epoch); err != nil {
		return &Hole{Step{Folder: f}, fmt.Errorf("%w: %s: %w", ErrDamaged, key, err)}
	}
	// The manifest of the folder in which an incarnation starts may describe the previous incarnation.
	if f.scope = s.scope; epoch == s.scope.After.Epoch {
		m := &f.Manifest
		m.PageSize, m.Parent, m.Branch, m.BranchChecksum, m.Start = 0, 0, 0, 0, walstream.Position{}
	}
	return nil
}

// The list method lists the objects under a key prefix and adds them to the archive folder f. Its string
// arguments are:
//   - prefix: the full key prefix.
//   - within: the same prefix relative to f, such as "0000/".
//   - after: the key after which the listing starts, or "".
func (s *Source) list(ctx context.Context, f *Folder, prefix, within, after string) error {
	for o, err := range s.store.List(ctx, prefix, after, false) {
		if err != nil {
			return fmt.Errorf("list objects: %w", err)
		}
		if f.Litestream() || o.Key != f.Folder.Manifest() {
			f.add(o.Key, within+strings.TrimPrefix(o.Key, prefix), o.Size)
		}
	}
	return nil
}

// replica lists the objects of a Litestream replica.
func (s *Source) replica(ctx context.Context) (*Folder, error) {
	levels, err := replicaLevels(ctx, s.store)
	if err != nil {
		return nil, err
	}
	f := &Folder{}
	for _, level := range levels {
		if err := s.list(ctx, f, level, level, ""); err != nil {
			return nil, err
		}
	}
	return f, nil
}

// Source.chain returns a [Chain] that holds just one epoch's archive folder. The caller adds earlier epochs'
// folders if a restore needs them. Epoch 0 selects the newest folder that has data or a parent, or else the newest
// one with a manifest. A Litestream replica is read as one folder.
func (s *Source) chain(ctx context.Context, epoch walstream.Epoch) (Chain, error) {
	if s.database == "" {
		f, err := s.replica(ctx)
		if err != nil {
			return nil, err
		}
		if len(f.Objects) == 0 {
			return nil, fmt.Errorf("%w: there is no replica at %s", ErrNoDatabase, s.store.URL())
		}
		return Chain{f}, nil
	}
	s, epochs, err := s.resolve(ctx)
	if err != nil {
		return nil, err
	}
	read := s.folderUnlessEmpty
	if epoch != 0 && len(epochs) > 0 {
		epochs, read = []walstream.Epoch{epoch}, s.Folder
	}
	var unfinished Chain // folders whose first snapshot has not arrived
	for _, epoch := range slices.Backward(epochs) {
		switch f, err := read(ctx, epoch); {
		case err != nil:
			return nil, s.scope.explain(err)
		case f == nil:
		case len(f.Objects) == 0 && f.Manifest.Parent == 0:
			unfinished = append(unfinished, f)
		default:
			f.newestEpoch = epochs[len(epochs)-1]
			f.epochs = epochs
			return Chain{f}, nil
		}
	}
	if len(unfinished) > 0 {
		return unfinished[:1], nil
	}
	return nil, s.scope.explain(fmt.Errorf("%w: %s at %s", ErrNoDatabase, s.database, s.store.URL()))
}

// extend reads the archive folder of the next older epoch in the database's history, and appends it to c.
func (s *Source) extend(ctx context.Context, c Chain) (Chain, error) {
	return c.extend(ctx, s.scoped(c.last().scope).Folder)
}

// extend is [Source.extend] with the given function to read the folder.
func (c Chain) extend(ctx context.Context, read func(context.Context, walstream.Epoch) (*Folder, error)) (Chain, error) {
	f, err := read(ctx, c.last().Manifest.Parent)
	if err != nil {
		return nil, fmt.Errorf("follow %s: %w", c.last().Folder.Manifest(), err)
	}
	return append(c, f), nil
}

// extendTo appends older folders to c until it suffices for a restore to target.
func (s *Source) extendTo(ctx context.Context, c Chain, target walstream.TXID) (_ Chain, err error) {
	ahead := &readAhead{source: s.scoped(c.last().scope), epochs: c[0].epochs}
	defer ahead.running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for {
		if c.newest(target) == 0 && c.newest(math.MaxUint64) != 0 { // the target precedes every object
			if _, err := s.bridge(ctx, c); err != nil {
				return nil, err
			}
		}
		if c.suffices(target) {
			return c, nil
		}
		if c, err = c.extend(ctx, ahead.folder); err != nil {
			return nil, err
		}
	}
}

// Plan returns a plan to restore the database to a target. Errors wrap one of this package's errors or come
// from the store.
func (s *Source) Plan(ctx context.Context, t Target) (*Plan, error) {
	if t.Incarnation != 0 || !t.After.IsZero() {
		s = &Source{store: s.store, database: s.database, id: t.Incarnation, after: t.After}
	}
	chain, err := s.chain(ctx, t.Epoch)
	if err != nil {
		return nil, fmt.Errorf("plan restore: %w", err)
	}
	plan, err := s.planFrom(ctx, chain, t)
	if t.TXID == 0 && t.Epoch == 0 && !t.Time.IsZero() && chain[0].Manifest.Created.After(t.Time) && (err == nil || absent(err)) {
		if other, err := s.planAbandoned(ctx, plan, t); other != nil || err != nil {
			return other, err
		}
	}
	return plan, chain[0].scope.explain(err)
}

// planFrom is [Source.Plan] for a chain that holds the newest folder.
func (s *Source) planFrom(ctx context.Context, chain Chain, t Target) (_ *Plan, err error) {
	target, doubt := walstream.TXID(math.MaxUint64), ""
	switch {
	case t.TXID != 0:
		target = t.TXID
	case !t.Time.IsZero():
		if target, doubt, chain, err = s.boundaryAt(ctx, chain, t.Time); err != nil {
			return nil, fmt.Errorf("plan restore: %w", err)
		}
	}
	if chain, err = s.extendTo(ctx, chain, target); err != nil {
		return nil, fmt.Errorf("plan restore: %w", err)
	}
	if !t.Before {
		if err := cmp.Or(s.checkNotPastEnd(ctx, chain, t), s.checkExact(ctx, chain, t, target)); err != nil {
			return nil, fmt.Errorf("plan restore: %w", err)
		}
	}
	plan, err := MakePlan(s.database, chain, target)
	if err != nil {
		return nil, fmt.Errorf("plan restore: %w", err)
	}
	if t.TXID != 0 || t.Time.IsZero() {
		return plan, nil
	}
	first := s.firstCommitAfter(ctx, chain, plan.TXID)
	if doubt != "" {
		plan.Inexact = &Inexact{Requested: t.Time, TXID: plan.TXID, Next: chain.nearestRestorable(plan.TXID+1, 1), Doubt: doubt}
	} else {
		plan.Inexact = s.inexact(ctx, plan, t.Time, first)
	}
	plan.NoteFirstOmitted(first)
	return plan, nil
}
