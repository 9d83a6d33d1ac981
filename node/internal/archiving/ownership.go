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

// Ownership is what the places of an archive say of a cluster that is to begin: whose they are, and from
// which of them it can go on.
type Ownership struct {
	Cluster string       // ID of the one whose the archive is, by the key; "": of none
	Owned   []PlaceOwner // the places that are somebody's and can be read

	o      OwnershipOptions
	places []ownedPlace // those that can be read
}

// PlaceOwner is whose one place is.
type PlaceOwner struct {
	URL   string
	Owner owner.Owner
}

// OwnershipOptions are what [FindOwnership] works with. All fields are needed.
type OwnershipOptions struct {
	URLs   []string
	Open   func(ctx context.Context, url string) (store.Store, error)
	Key    []byte // of the cluster's token for archives
	Adopt  bool   // take what is another cluster's
	Logger *slog.Logger
}

type ownedPlace struct {
	store store.Store
	owner owner.Owner
	none  bool // it is nobody's
}

// FindOwnership finds out whose the archive is. A place that can't be read is done without if another one is
// this cluster's: it is brought up to date once it is back. If none is, that one may be, and it is an
// error. So is a place of another cluster that is not to be adopted, a [*owner.ForeignError].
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

// owns tells whether a place is the cluster's that the key proves.
func (p *Ownership) owns(at ownedPlace) bool {
	return !at.none && at.owner.Cluster == p.Cluster && at.owner.ProvedBy(p.o.Key)
}

// URLs names the places that can be read.
func (p *Ownership) URLs() string {
	var all []string
	for _, at := range p.places {
		all = append(all, at.store.URL())
	}
	return strings.Join(all, ", ")
}

// Places returns those from which databases are restored: beside one that is somebody's, what is in
// nobody's may be anything.
func (p *Ownership) Places() (all []restore.Place) {
	for _, at := range p.places {
		if !at.none || len(p.Owned) == 0 {
			all = append(all, restore.Place{URL: at.store.URL(),
				Open: func(context.Context) (store.Store, error) { return at.store, nil }})
		}
	}
	return all
}

// Take makes all places the cluster's that are not, and returns that cluster's ID. save makes the token
// durable, before an archive becomes a new cluster's.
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

// Known returns the highest epoch that the cluster's places tell of; 0: none is its.
func (p *Ownership) Known() (epoch uint64) {
	for _, at := range p.places {
		if p.owns(at) {
			epoch = max(epoch, at.owner.Known())
		}
	}
	return epoch
}

// Renew records in the archive that the cluster goes on in a new life above an epoch, so that what is left of
// the former one stops.
func (p *Ownership) Renew(ctx context.Context, floor uint64) error {
	return p.each(func(at ownedPlace) error {
		if !p.owns(at) {
			return nil
		}
		return at.owner.Renew(ctx, at.store, floor)
	})
}

// each writes to all places. One that takes nothing is done without if another one does, but not one
// that somebody else has changed: two clusters would begin.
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
