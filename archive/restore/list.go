package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/walstream"
)

// Listing summarizes the archive of one database, for display or JSON output.
type Listing struct {
	Database string        `json:"database"`
	Objects  int           `json:"objects"`
	Bytes    int64         `json:"bytes"`
	Ranges   []ListedRange `json:"ranges"` // the ranges of transactions within which the database can be restored
	Epochs   []ListedEpoch `json:"epochs"` // in ascending order
	Problems []string      `json:"problems,omitempty"`
	// Incarnation is the ID of this database among those that have had its name; see [Target.Incarnation]. It is
	// zero if the name was never deleted.
	Incarnation walstream.TXID `json:"incarnation,omitzero"`
	// Deleted and Unregistered say when the archive recorded that change. Both are zero for a registered database.
	Deleted      time.Time `json:"deleted,omitzero"`
	Unregistered time.Time `json:"unregistered,omitzero"`
}

// ListedRange is a [Range] with the commit times of its first and last transaction.
type ListedRange struct {
	First     walstream.TXID `json:"first"`
	FirstTime time.Time      `json:"first_time"`
	Last      walstream.TXID `json:"last"`
	LastTime  time.Time      `json:"last_time"`
	Points    int            `json:"points"` // number of restore points
}

// ListedEpoch summarizes the folder of an epoch.
type ListedEpoch struct {
	Epoch    walstream.Epoch `json:"epoch"`
	Node     string          `json:"node,omitempty"`      // ID of the primary
	NodeName string          `json:"node_name,omitempty"` // the primary's name at the time, if recorded
	Created  time.Time       `json:"created,omitzero"`
	Parent   walstream.Epoch `json:"parent"`
	Branch   walstream.TXID  `json:"branch"`
	// OnChain means that a default restore may use this epoch. It is the newest epoch, or an earlier one whose
	// history the newest epoch continues.
	OnChain bool `json:"on_chain"`
	// After a failover, the new primary may continue from a transaction in the middle of this epoch. This field
	// counts the epoch's objects that extend past that transaction. A restore of the current timeline ignores
	// them. The count is 0 if the whole epoch is off that timeline.
	Beyond    int              `json:"beyond"`
	First     walstream.TXID   `json:"first"`    // lowest TXID in any segment, not counting snapshots; 0 if there is no segment
	Last      walstream.TXID   `json:"last"`     // highest TXID in any segment or snapshot
	Segments  int              `json:"segments"` // number of raw and compacted segments
	Bytes     int64            `json:"bytes"`
	Snapshots []ListedSnapshot `json:"snapshots"`
}

// ListedSnapshot describes a snapshot.
type ListedSnapshot struct {
	TXID  walstream.TXID `json:"txid"`
	Time  time.Time      `json:"time"`
	Bytes int64          `json:"bytes"`
}

// List summarizes the archive without reading any pages. It lists each epoch's folder, and fetches the commit
// times of the snapshots and of the ends of each restorable range. Listing.Problems reports gaps that make the
// newest transaction unrestorable, and missing or damaged manifests of older epochs. If the newest epoch's
// manifest is unreadable, List returns an error.
func (s *Source) List(ctx context.Context) (*Listing, error) {
	all, err := s.survey(ctx)
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", s.database, err)
	}
	l := s.newListing(all.chain[0].scope)
	if all.chain[0].Manifest.Epoch > all.chain[0].scope.mark.At.Epoch {
		l.Unregistered = time.Time{} // an older version has registered the database again
	}
	for _, err := range append([]error{all.lost}, append(all.chain.gaps(), all.errs...)...) {
		if err != nil {
			l.Problems = append(l.Problems, err.Error())
		}
	}
	for _, f := range all.others {
		if err := l.add(ctx, s, f, false, 0); err != nil {
			return nil, err
		}
	}
	for i, f := range all.chain {
		if err := l.add(ctx, s, f, true, all.chain.limit(i)); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(l.Epochs, func(a, b ListedEpoch) int { return cmp.Compare(a.Epoch, b.Epoch) })
	for _, r := range all.chain.ranges() {
		listed, err := s.listRange(ctx, all.chain, r)
		if err != nil {
			return nil, err
		}
		l.Ranges = append(l.Ranges, listed)
	}
	return l, nil
}

// newListing returns a Listing without objects.
func (s *Source) newListing(in scope) *Listing {
	l := &Listing{Database: s.database, Ranges: []ListedRange{}, Epochs: []ListedEpoch{}, Deleted: in.Deleted}
	if in.Incarnation != (layout.Incarnation{}) {
		l.Incarnation = in.ID()
	}
	if in.Until.IsZero() && in.mark.Kind == layout.Unregistered {
		l.Unregistered = in.mark.Written
	}
	return l
}

// Unlisted returns the Listing to show for a database that [Source.List] has failed on with the given error.
func (s *Source) Unlisted(ctx context.Context, why error) *Listing {
	if resolved, _, err := s.resolve(ctx); err == nil {
		s = resolved
	}
	l := s.newListing(s.scope)
	l.Problems = []string{why.Error()}
	return l
}

// add appends a summary of one epoch's folder to the listing. onChain says whether the epoch is part of the
// database's current history. If so, limit is the last TXID that a restore may read from the folder.
func (l *Listing) add(ctx context.Context, s *Source, f *Folder, onChain bool, limit walstream.TXID) error {
	m := f.Manifest
	e := ListedEpoch{Epoch: m.Epoch, Node: m.Node, NodeName: f.NodeName, Created: m.Created, Parent: m.Parent,
		Branch: m.Branch, OnChain: onChain, Snapshots: []ListedSnapshot{}}
	for _, o := range f.Objects {
		e.Bytes += o.Size
		l.Objects++
		l.Bytes += o.Size
		e.Last = max(e.Last, o.Max)
		if onChain && o.Max > limit {
			e.Beyond++
		}
		if o.Level != layout.LevelSnapshot {
			e.Segments++
			if e.First == 0 || o.Min < e.First {
				e.First = o.Min
			}
			continue
		}
		at, err := s.timeOf(ctx, Step{f, o})
		if err != nil {
			return err
		}
		e.Snapshots = append(e.Snapshots, ListedSnapshot{TXID: o.Max, Time: at, Bytes: o.Size})
	}
	l.Epochs = append(l.Epochs, e)
	return nil
}

func (s *Source) listRange(ctx context.Context, chain Chain, r Range) (ListedRange, error) {
	listed := ListedRange{First: r.First, Last: r.Last}
	ends, points := map[walstream.TXID]Step{}, map[walstream.TXID]bool{}
	for _, step := range chain.stepsUntil(r.Last) {
		if step.Max == r.First || step.Max == r.Last {
			ends[step.Max] = step
		}
		if step.Max >= r.First {
			points[step.Max] = true
		}
	}
	var err error
	if listed.FirstTime, err = s.timeOf(ctx, ends[r.First]); err != nil {
		return listed, err
	}
	if listed.LastTime, err = s.timeOf(ctx, ends[r.Last]); err != nil {
		return listed, err
	}
	listed.Points = len(points)
	return listed, nil
}
