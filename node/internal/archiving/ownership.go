package archiving

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/identity"
)

// Ownership describes, for a cluster about to be bootstrapped, who owns each destination of the archive and
// which destinations it can be restored from.
type Ownership struct {
	Cluster string       // ID of the owning cluster whose proof matches the key, or ""
	Owned   []PlaceOwner // the readable destinations that have an owner

	o      OwnershipOptions
	places []ownedPlace // all readable destinations
}

// DestinationOwner is the owner record of one destination.
type PlaceOwner struct {
	URL   string
	Owner owner.Owner
}

// OwnershipOptions configures [FindOwnership]. All fields except Adopt are required.
type OwnershipOptions struct {
	URLs   []string
	Open   func(ctx context.Context, url string) (store.Store, error)
	Key    []byte // archive key derived from the cluster's token
	Adopt  bool   // take over destinations that belong to another cluster
	Logger *slog.Logger
}

type ownedPlace struct {
	store store.Store
	owner owner.Owner
	none  bool // the destination has no owner record
}

// FindOwnership reads the owner record of each destination. It skips an unreadable destination if another
// one belongs to this cluster; the skipped one is updated when it becomes reachable. Otherwise it returns
// an error, because the unreadable destination may hold this cluster's data. It returns a
// [*owner.ForeignError] if a destination belongs to another cluster and o.Adopt is false.
func FindOwnership(ctx context.Context, o OwnershipOptions) (*Ownership, error) {
	p := &Ownership{o: o}
	var unread []error
	for _, url := range o.URLs {
		at, err := p.read(ctx, url)
		if err != nil {
			unread = append(unread, err)
			continue
		}
		p.places = append(p.places, at)
		if at.none {
			continue
		}
		p.Owned = append(p.Owned, PlaceOwner{at.store.URL(), at.owner})
		if p.Cluster == "" && at.owner.ProvedBy(o.Key) {
			p.Cluster = at.owner.Cluster
		}
	}
	if p.Cluster == "" && len(unread) > 0 {
		return nil, fmt.Errorf("what it may hold of this cluster is not known: %w", errors.Join(unread...))
	}
	for _, err := range unread {
		o.Logger.Warn("a place of the archive can't be read: the cluster begins from what another one holds", "reason", err)
	}
	for _, at := range p.places {
		if !at.none && !p.owns(at) && !o.Adopt {
			return nil, &owner.ForeignError{URL: at.store.URL(), Cluster: at.owner.Cluster, Self: p.Cluster}
		}
	}
	return p, nil
}

func (p *Ownership) read(ctx context.Context, url string) (at ownedPlace, err error) {
	if at.store, err = p.o.Open(ctx, url); err != nil {
		return at, err
	}
	at.owner, err = owner.Read(ctx, at.store)
	if at.none = errors.Is(err, owner.ErrNone); at.none {
		err = nil
	}
	return at, err
}

// owns reports whether a destination belongs to the cluster identified by the key.
func (p *Ownership) owns(at ownedPlace) bool {
	return !at.none && at.owner.Cluster == p.Cluster && at.owner.ProvedBy(p.o.Key)
}

// URLs returns the URLs of the readable destinations, separated by commas.
func (p *Ownership) URLs() string {
	var all []string
	for _, at := range p.places {
		all = append(all, at.store.URL())
	}
	return strings.Join(all, ", ")
}

// RestoreSources returns the destinations from which to restore databases. If any destination has an owner,
// the unowned ones are omitted because their content is of unknown origin.
func (p *Ownership) Places() (all []restore.Place) {
	for _, at := range p.places {
		if !at.none || len(p.Owned) == 0 {
			all = append(all, restore.Place{URL: at.store.URL(),
				Open: func(context.Context) (store.Store, error) { return at.store, nil }})
		}
	}
	return all
}

// Claim makes the cluster the owner of every readable destination and returns the cluster's ID. If the
// cluster is new, Claim first calls save, which must make the token durable.
func (p *Ownership) Take(ctx context.Context, save func() error) (id string, err error) {
	id = p.Cluster
	if id == "" {
		if err := save(); err != nil {
			return "", err
		}
		id = identity.NewID()
	}
	return id, p.each(func(at ownedPlace) error {
		switch {
		case p.owns(at):
			return nil
		case at.none:
			return owner.Claim(ctx, at.store, id, p.o.Key)
		}
		p.o.Logger.Warn("taking an archive over: its cluster can't write to it any more", "archive", at.store.URL(),
			"of", at.owner.Cluster, "for", id)
		return owner.Adopt(ctx, at.store, at.owner, id, p.o.Key)
	})
}

// HighestEpoch returns the highest epoch in this cluster's owner records, or 0 if it owns no destination.
func (p *Ownership) Known() (epoch uint64) {
	for _, at := range p.places {
		if p.owns(at) {
			epoch = max(epoch, at.owner.Known())
		}
	}
	return epoch
}

// Renew records in the archive that a new incarnation of the cluster uses epochs above floor, so that
// surviving nodes of the previous incarnation stop.
func (p *Ownership) Renew(ctx context.Context, floor uint64) error {
	return p.each(func(at ownedPlace) error {
		if !p.owns(at) {
			return nil
		}
		return at.owner.Renew(ctx, at.store, floor)
	})
}

// writeAll calls write for each readable destination. It tolerates failures as long as one destination
// succeeds. A destination that another process has claimed or changed is always an error, because two
// clusters could start otherwise.
func (p *Ownership) each(write func(ownedPlace) error) error {
	var errs []error
	for _, at := range p.places {
		err := write(at)
		if errors.Is(err, owner.ErrForeign) || errors.Is(err, store.ErrChanged) {
			return err
		}
		if err != nil {
			errs = append(errs, err)
		}
	}
	if len(errs) == len(p.places) {
		return errors.Join(errs...)
	}
	for _, err := range errs {
		p.o.Logger.Warn("a place of the archive can't be written to: the cluster begins with another one", "reason", err)
	}
	return nil
}
