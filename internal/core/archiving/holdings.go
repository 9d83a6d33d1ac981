package archiving

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	opener "github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/internal/core/archiving/voterlog"
	"github.com/lsnode/lsnode/walstream"
)

// errSurveyed ends a survey whose result is certain.
var errSurveyed = errors.New("the ruling is certain")

// survey reads the holdings of a destination with the record o. It only reads, and no pages. It fails if a request
// fails, because an unknown database may be the one that the claimant lacks.
func (s *destination) survey(ctx context.Context, st store.Store, c claimant, o owner.Owner) (*holdings, error) {
	a := s.archives
	var (
		mu             sync.Mutex
		h              holdings
		lacking, wrote bool
	)
	var others []func() (store.Store, error)
	for _, dest := range a.destinations {
		if dest != s {
			others = append(others, sync.OnceValues(func() (store.Store, error) { return a.OpenStore(ctx, dest.url) }))
		}
	}
	err := eachDatabase(ctx, st, func(ctx context.Context, name string) error {
		d, err := a.surveyDatabase(ctx, st, c, name)
		if err != nil || d.head.IsZero() {
			return err
		}
		for _, other := range others {
			if c.continues(o, d) {
				break
			}
			if d.ancestors, err = c.ancestors(ctx, other, name); err != nil {
				return err
			}
		}
		mu.Lock()
		defer mu.Unlock()
		h.databases = append(h.databases, d)
		lacking, wrote = lacking || !c.continues(o, d), wrote || slices.ContainsFunc(d.manifests, c.wrote)
		if lacking && wrote {
			return errSurveyed
		}
		return nil
	})
	if err != nil && !errors.Is(err, errSurveyed) {
		return nil, fmt.Errorf("compare archive %s with this cluster's history: %w", st.URL(), err)
	}
	if len(h.databases) == 0 {
		return &h, checkArchiveRoot(ctx, st)
	}
	slices.SortFunc(h.databases, func(x, y heldDatabase) int { return strings.Compare(x.name, y.name) })
	return &h, nil
}

// surveyDatabase describes one database. Its head is zero if the destination has none of its data.
func (a *Archives) surveyDatabase(ctx context.Context, st store.Store, c claimant, name string) (heldDatabase, error) {
	epochs, err := restore.NewSource(st, name).Epochs(ctx)
	d := heldDatabase{name: name, highest: slices.Max(append(epochs, 0))}
	if err != nil || len(epochs) == 0 {
		return d, err
	}
	d.head.Epoch = d.highest
	for _, epoch := range slices.Backward(epochs) {
		if len(d.manifests) > 0 && (uint64(epoch) < c.Began() || slices.ContainsFunc(d.manifests, c.wrote)) {
			break
		}
		if m, err := readManifest(ctx, st, name, epoch); err == nil && (len(d.manifests) == 0 || c.wrote(m)) {
			d.manifests = append(d.manifests, m)
		} else if err != nil && !archiver.Unusable(err) {
			return d, err
		}
	}
	if len(d.manifests) > 0 && c.wrote(d.manifests[0]) {
		return d, nil
	}
	var head restore.Head
	if st, err = (voterlog.Restorer{Dir: a.Config.DataDir, Warn: func(error) {}}).Open(ctx, st, name); err == nil {
		head, err = restore.NewTrail(restore.NewSource(st, name)).Head(ctx)
	}
	// A primary may stop between a database's first manifest and its first snapshot.
	onlyManifest := errors.Is(err, restore.ErrMissing) && len(epochs) == 1 && len(d.manifests) == 1 && d.manifests[0].Parent == 0
	if err == nil || onlyManifest || errors.Is(err, restore.ErrNoDatabase) {
		d.head = head.Position
	} else if !archiver.Unusable(err) {
		return d, err
	}
	return d, nil
}

// ancestors returns the positions at which earlier primaries took a database over, on the timeline from which the
// claimant was restored. The claimant remembers only that last recovery, so the positions come from the manifests in
// another of its destinations, as far as they have not expired.
func (c claimant) ancestors(ctx context.Context, open func() (store.Store, error), name string) (all []walstream.Position, _ error) {
	var at walstream.Position
	for _, t := range c.History {
		if start := t.Start[name]; !start.IsZero() && uint64(start.Epoch) < c.Began() {
			at = start
		}
	}
	for at.Epoch != 0 {
		st, err := open()
		if err != nil {
			return nil, err
		}
		m, err := readManifest(ctx, st, name, at.Epoch)
		if err != nil && !archiver.Unusable(err) {
			return nil, fmt.Errorf("read the history in %s: %w", st.URL(), err)
		} else if err != nil || m.Cluster != c.ClusterID {
			break
		}
		earlier := walstream.Position{Epoch: m.Parent, TXID: min(m.Branch, at.TXID)}
		if m.Start.TXID <= at.TXID { // otherwise the timeline left this folder before its primary took over
			if all = append(all, m.Start); m.Parent == 0 {
				earlier = m.Start
			}
		}
		if earlier.Epoch >= at.Epoch {
			break
		}
		at = earlier
	}
	return all, nil
}

// readManifest reads the manifest of a folder without listing the folder.
func readManifest(ctx context.Context, st store.Store, name string, epoch walstream.Epoch) (layout.Epoch, error) {
	r, _, err := st.Get(ctx, layout.EpochFolder(name, epoch, st.Directory()).Manifest(), 0, layout.MaxManifest)
	if err != nil {
		return layout.Epoch{}, err
	}
	text, err := io.ReadAll(r)
	if err = errors.Join(err, r.Close()); err != nil {
		return layout.Epoch{}, err
	}
	return layout.DecodeEpoch(text, name, epoch)
}

// checkArchiveRoot returns an error if st is a database's directory within an archive, whose URL "lsnode restore"
// takes. It reads nothing above st, which the credentials may forbid.
func checkArchiveRoot(ctx context.Context, st store.Store) error {
	for o, err := range st.List(ctx, "", "", true) {
		if err != nil {
			return fmt.Errorf("list archive %s: %w", st.URL(), err)
		}
		if _, _, err := layout.ParseEpochFolder("db/" + o.Key); err != nil {
			continue
		}
		// A database may be named like an epoch, but then has no manifest at this depth.
		if _, err := st.Stat(ctx, layout.Folder{Prefix: o.Key}.Manifest()); errors.Is(err, store.ErrNotFound) {
			continue
		} else if err != nil && !archiver.Unusable(err) {
			return fmt.Errorf("inspect archive %s: %w", st.URL(), err)
		}
		at, _ := opener.Parse(st.URL()) // the URL of an open store is valid
		root, name := at.Split()
		return fmt.Errorf("%s is not an archive, but the database %s within one; pass --archive '%s'", st.URL(), name, root)
	}
	return nil
}
