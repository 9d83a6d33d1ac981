package cli

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// archiveURL is where a place of the archive is. In the environment several are separated by commas; a
// comma within one, which is not followed by the next, belongs to it.
type archiveURL string

var nextURL = regexp.MustCompile(`,[a-z][a-z0-9+.-]*://`)

// splitURLs splits what stands in the environment.
func splitURLs(value string) (all []string) {
	for {
		next := nextURL.FindStringIndex(value)
		if next == nil {
			return append(all, value)
		}
		all, value = append(all, value[:next[0]]), value[next[0]+1:]
	}
}

// texts returns the URLs that are not empty, as those are that stand for none.
func texts(urls []archiveURL) (all []string) {
	for _, url := range urls {
		if url != "" {
			all = append(all, string(url))
		}
	}
	return all
}

// archivePlaces returns the places of an archive that has one or more.
func archivePlaces(a api.Archive) []api.ArchivePlace {
	if len(a.Places) > 0 {
		return a.Places
	}
	return []api.ArchivePlace{{URL: a.URL, State: a.State, Reason: a.Reason, Databases: a.Databases}}
}

// archiveFlags say where the archive is for commands to which no URL is given.
type archiveFlags struct {
	Archive []archiveURL `help:"Where the archive is if no URL is given, as for lsnode run; repeat for its other places: the one that has the newest state and can be read is taken." placeholder:"URL" sep:"none"`
	identityFlag
	spool string // where a restore keeps what does not fit into memory
}

// find returns the databases that are meant by a URL or by a name in the archive, or all of the archive
// if nothing is named. Each is where its newest point is that is not after a target. look is for who only
// looks at the archive, also at what can't be restored; else what its vote holds counts as well.
func (f *archiveFlags) find(a *app, named string, target restore.Target, look bool) ([]*place, error) {
	urls := texts(f.Archive)
	keys, err := f.keys()
	if err != nil {
		return nil, err
	}
	held := voted{Dir: f.spool, Warn: func(why error) { a.tell("%v\n", why) }}
	if named != "" && (len(urls) == 0 || !walstream.ValidName(named)) {
		p, err := findPlace(a.ctx, named, open.Options{Keys: keys})
		if err == nil && !look && p.name != "" {
			p.store, err = held.Open(a.ctx, p.store, p.name)
		}
		return []*place{p}, err
	}
	if len(urls) == 0 {
		return nil, usagef("no archive is named: give its URL, or --archive as for lsnode run")
	}
	places, err := placesAt(urls, open.Options{Keys: keys})
	if err != nil {
		return nil, err
	}
	names := []string{named}
	if named == "" {
		var err error
		if names, err = restore.DatabasesIn(a.ctx, places); err != nil {
			return nil, err
		}
		if len(names) == 0 {
			return nil, fmt.Errorf("look at %s: %w", strings.Join(urls, ", "), restore.ErrNoDatabase)
		}
	}
	var all []*place
	for _, name := range names {
		in := places
		if !look {
			in = held.Places(places, name)
		}
		p, err := a.newest(in, name, target)
		if err != nil && look {
			p, err = a.holding(places, name, err)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, nil
}

// placesAt returns the places at URLs. None is asked for anything yet.
func placesAt(urls []string, options open.Options) (places []restore.Place, err error) {
	for _, url := range urls {
		at, err := open.Parse(url)
		if err != nil {
			return nil, usagef("read URL %s: %w", url, err)
		}
		places = append(places, restore.Place{URL: at.String(),
			Open: func(ctx context.Context) (store.Store, error) { return at.Open(ctx, options) }})
	}
	return places, nil
}

// newest returns the place that has the newest point, and tells why if others do not serve.
func (a *app) newest(places []restore.Place, name string, target restore.Target) (*place, error) {
	point, rest, err := restore.Newest(a.ctx, places, name, target, restore.Patience)
	if err != nil {
		return nil, err
	}
	for _, why := range rest {
		a.tell("%s is read from %s, since another place does not serve: %v\n", name, point.Store.URL(), why)
	}
	return &place{url: point.Store.URL(), store: point.Store, name: name, point: point}, nil
}

// holding returns the first place that has anything of a database which can't be restored, or why not.
func (a *app) holding(places []restore.Place, name string, why error) (*place, error) {
	for _, p := range places {
		st, err := p.Open(a.ctx)
		if err != nil {
			continue
		}
		if epochs, err := restore.NewSource(st, name).Epochs(a.ctx); err == nil && len(epochs) > 0 {
			return &place{url: p.URL, store: st, name: name}, nil
		}
	}
	return nil, why
}

// findOne is find where one database is wanted.
func (f *archiveFlags) findOne(a *app, named string, target restore.Target) (*place, error) {
	all, err := f.find(a, named, target, false)
	if err != nil {
		return nil, err
	}
	if len(all) > 1 {
		var names []string
		for _, p := range all {
			names = append(names, p.name)
		}
		return nil, usagef("the archive holds several databases: name one: %s", strings.Join(names, ", "))
	}
	return all[0], nil
}
