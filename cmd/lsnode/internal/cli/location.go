package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/lsnode/lsnode/archive/litestream03"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/walstream"
)

// archiveLocation is a resolved archive URL. It refers to an entire archive, one database in an archive, or
// a Litestream replica.
type archiveLocation struct {
	url        string
	store      store.Store // root of the archive or of the Litestream replica
	name       string      // name of the database, if the URL names one
	litestream bool
	databases  []string // names of all databases in the archive; set only if the URL refers to the entire archive

	point *restore.Point // restore point already chosen among the --archive destinations, or nil
}

// The plan method decides how to restore the database at this location to the given target. If p.point is
// already set, the method returns that restore point. The location must refer to a single database.
func (p *archiveLocation) plan(ctx context.Context, target restore.Target) (*restore.Point, error) {
	if p.point != nil {
		return p.point, nil
	}
	source, err := p.source()
	if err != nil {
		return nil, err
	}
	plan, err := source.Plan(ctx, target)
	return &restore.Point{Store: p.store, Plan: plan}, err
}

// resolveLocation determines what a URL refers to. It tries, in order, a database named by the last path
// element, a Litestream replica, and an entire archive.
func resolveLocation(ctx context.Context, raw string, options open.Options) (*archiveLocation, error) {
	at, err := open.Parse(raw)
	if err != nil {
		return nil, usagef("%w", err) // Omit the URL: it may contain a secret.
	}
	p, err := identifyLocation(ctx, at, options)
	if err != nil {
		return nil, explainLeadingSlash(ctx, err, raw, at, options)
	}
	return p, nil
}

// identifyLocation is resolveLocation for a parsed URL.
func identifyLocation(ctx context.Context, at open.Location, options open.Options) (_ *archiveLocation, err error) {
	p := &archiveLocation{url: at.String()}
	var deniedAbove error // ignored for a Litestream replica, whose key may be limited to its own prefix
	if above, name := at.Split(); walstream.ValidName(name) {
		if p.store, err = above.Open(ctx, options); err != nil {
			return nil, fmt.Errorf("open archive: %w", err)
		}
		epochs, err := restore.NewSource(p.store, name).Epochs(ctx)
		if err != nil {
			return nil, err
		}
		held := false
		// A new database may not have been archived yet. But a two-host cluster can also write recent commits
		// to a separate log in the same object store, the archive voter's log. Look for the database there too.
		if len(epochs) == 0 {
			if held, err = (voted{}).Holds(ctx, p.store, name); errors.Is(err, store.ErrDenied) {
				deniedAbove = err
			} else if err != nil {
				return nil, err
			}
		}
		if len(epochs) > 0 || held {
			p.name = name
			return p, nil
		}
	}
	if p.store, err = at.Open(ctx, options); err != nil {
		return nil, fmt.Errorf("open archive: %w", err)
	}
	if p.litestream, err = restore.IsReplica(ctx, p.store); err != nil || p.litestream {
		return p, err
	}
	if p.databases, err = restore.Databases(ctx, p.store); err != nil {
		return nil, err
	}
	if len(p.databases) > 0 {
		return p, deniedAbove
	}
	switch exists, err := litestream03.Exists(ctx, p.store); {
	case exists:
		return nil, litestream03Error(p.url)
	case deniedAbove != nil || err != nil:
		return nil, cmp.Or(deniedAbove, err)
	}
	return nil, fmt.Errorf("read %s: %w. Otherwise the URL is not an archive, an archived database or a Litestream replica",
		p.url, errEmptyArchive)
}

// source returns the database that p refers to, or a usage error if p is an entire archive.
func (p *archiveLocation) source() (*restore.Source, error) {
	switch {
	case p.litestream:
		return restore.NewReplica(p.store), nil
	case p.name == "":
		return nil, usagef("%s can contain several databases; append one of these names to the URL's path: %s", p.url,
			strings.Join(p.databases, ", "))
	}
	return restore.NewSource(p.store, p.name), nil
}

// inspected is one database to list or check.
type inspected struct {
	name   string
	store  store.Store
	source *restore.Source
}

// sourcesOf returns all databases at the given locations. Each incarnation of a name counts as a database. It is
// read from the store that view returns.
func sourcesOf(ctx context.Context, locations []*archiveLocation,
	view func(st store.Store, name string) store.Store) (all []inspected, err error) {
	for _, p := range locations {
		names := p.databases
		if p.litestream {
			all = append(all, inspected{p.url, p.store, restore.NewReplica(p.store)})
		} else if p.name != "" {
			names = []string{p.name}
		}
		for _, name := range names {
			sources, err := restore.NewSource(view(p.store, name), name).Incarnations(ctx)
			if err != nil {
				return nil, err
			}
			for _, source := range sources {
				all = append(all, inspected{name, p.store, source})
			}
		}
	}
	return all, nil
}
