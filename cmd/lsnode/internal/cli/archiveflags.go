package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/archive/store/storeurl"
	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// archiveURL is the URL of an archive destination. In an environment variable, commas separate several URLs.
// Only a comma that is followed by "scheme://" is a separator, so a URL may contain commas.
type archiveURL string

var nextURL = lazyregexp.New(`,[a-z][a-z0-9+.-]*://`)

// splitURLs splits the value of an environment variable into archive URLs.
func splitURLs(value string) (all []string) {
	for {
		next := nextURL.FindStringIndex(value)
		if next == nil {
			return append(all, value)
		}
		all, value = append(all, value[:next[0]]), value[next[0]+1:]
	}
}

// nonEmptyURLs converts urls to strings and drops those that mean no archive: "--archive off" and "--archive=".
func nonEmptyURLs(urls []archiveURL) (all []string) {
	for _, url := range urls {
		if url != "" && url != "off" {
			all = append(all, string(url))
		}
	}
	return all
}

// archiveDestinations returns the status of each store that the archive is written to. If a.Places is empty,
// there is a single store, and its status is built from the archive's overall status.
func archiveDestinations(a api.Archive) []api.ArchivePlace {
	if len(a.Places) > 0 {
		return a.Places
	}
	return []api.ArchivePlace{{URL: a.URL, State: a.State, Reason: a.Reason, Databases: a.Databases, Retention: a.Retention}}
}

// archiveFlags specify the archive to use when a command is not given a URL, and the keys to decrypt it.
type archiveFlags struct {
	Archive []archiveURL `help:"Archive to use if no URL is passed, as for lsnode run. If repeated, the readable destination with the newest state is used." placeholder:"URL" sep:"none"`
	identityFlag
	spool  string   // directory for temporary files while a restore reads commits that are not archived yet
	silent []string // URLs of the archive destinations that timed out; later searches for a database skip them
	latest bool     // the command restores the latest state, so a superseded Litestream replica is an error
	// current is set if the command fails instead of using a destination that may be outdated. It then skips none.
	current bool
	// installed is set if the destinations and their credentials are those of the installed service.
	installed bool
	// outdated is the result of [restore.Point.RequireCurrent] for the last state that "changes" or "undo" has read.
	outdated error
}

// checkCurrent returns an error if a command's output may miss commits of an unreadable destination. Call it after
// printing, because the output may be all that the operator can get during that outage.
func (f *archiveFlags) checkCurrent() error {
	if f.outdated == nil {
		return nil
	}
	return fmt.Errorf("%w; the output ignores any later transactions, so retry when both are readable", f.outdated)
}

// The find method locates databases in an archive. The string argument is a URL, the name of a database in
// --archive, or "" for all databases there. If --archive lists several destinations, each database comes from
// the destination with the newest suitable restore point.
//
// A two-host cluster may keep its most recent commits in a separate log, that of the archive voter. The
// returned locations also read that log, except in client-only builds.
//
// If the inspect argument is true, that log is ignored, and the result also includes databases that cannot be
// restored.
func (f *archiveFlags) find(a *app, named string, target restore.Target, inspect bool) ([]*archiveLocation, error) {
	f.defaultToInstalled(a, named)
	urls := nonEmptyURLs(f.Archive)
	keys, err := f.keys()
	if err != nil {
		return nil, err
	}
	held := voted{Dir: f.spool, Warn: func(why error) { a.messagef("%v\n", why) }}
	if named != "" && !walstream.ValidName(named) {
		p, err := a.resolveWithNotice(named, open.Options{Keys: keys})
		if err != nil && len(urls) > 0 && !strings.Contains(named, ":") {
			err = fmt.Errorf("%w; for a database, pass its name instead of its path (see lsnode archive list)", err)
		}
		if !inspect && errors.Is(err, errEmptyArchive) {
			err = a.withSiblingNames(err, named, open.Options{Keys: keys})
		}
		if err != nil {
			return nil, err
		}
		a.warnOfSharedPrefix(p)
		if p.litestream && f.latest {
			return []*archiveLocation{p}, p.checkNotSuperseded(a.ctx)
		}
		a.warnOfLitestream03(p)
		if !inspect && p.name != "" {
			p.store, err = held.Open(a.ctx, p.store, p.name)
		}
		return []*archiveLocation{p}, err
	}
	if len(urls) == 0 {
		return nil, noArchiveError(named)
	}
	places, err := parseDestinations(urls, open.Options{Keys: keys})
	if err != nil {
		return nil, err
	}
	search := restore.Search{Timeout: restore.ShortPatience, OnWait: a.noteWaiting}
	if !f.current {
		search.OnTimeout = func(url string) {
			f.silent = append(f.silent, url)
			a.messagef("warning: archive destination %s does not respond and is skipped; it may hold newer commits. "+
				"To wait for it, pass only that destination\n", url)
		}
	}
	names := []string{named}
	if named == "" {
		var err error
		if names, err = search.Databases(a.ctx, places); err != nil {
			return nil, err
		}
		if len(names) == 0 {
			return nil, cmp.Or(a.findLitestream03(places), fmt.Errorf("read %s: %w", strings.Join(urls, ", "), errEmptyArchive))
		}
	}
	var all []*archiveLocation
	for _, name := range names {
		places = slices.DeleteFunc(places, func(p restore.Destination) bool { return slices.Contains(f.silent, p.URL) })
		in := places
		if !inspect {
			in = held.Wrap(places, name)
		}
		p, err := a.newestLocation(search, in, name, target)
		if err != nil && inspect {
			p, err = a.firstWithData(places, name, err)
		}
		if named != "" && errors.Is(err, restore.ErrNoDatabase) {
			err = errors.Join(a.withDatabaseNames(err, name, places), a.findLitestream03(places))
		}
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	a.warnOfLitestream03(all[0])
	return all, nil
}

// noArchiveError returns the usage error for a command that has no archive to read. The database name may be empty.
func noArchiveError(name string) error {
	if name == "" {
		return usagef("no archive specified; pass its URL or --archive")
	}
	return usagef("no archive specified for database %s; pass --archive URL, the node's --config, or a URL such as "+
		"%s. Backups exist only if the nodes run with --archive", name, databaseURLs(name))
}

// databaseURLs lists the URL of an archived database for each kind of store.
func databaseURLs(name string) string {
	return storeurl.ListKinds(func(k storeurl.Kind) string { return k.URL + "/" + name })
}

// errEmptyArchive indicates that an archive URL is readable but holds no backups. This is harmless for a new
// archive, but it could also mean that the backups were lost.
var errEmptyArchive = errors.New("the location is readable but has no backups; this is normal until a node has archived there")

// nameHintTimeout limits the time spent listing an archive's databases for a "database not found" error
// message.
const nameHintTimeout = 5 * time.Second

// withDatabaseNames extends err, a "database not found" error, with a list of the databases in the given
// archive destinations. It returns err unchanged if it cannot list any database, or if the list includes the
// requested name.
func (a *app) withDatabaseNames(err error, name string, places []restore.Destination) error {
	ctx, cancel := context.WithTimeout(a.ctx, nameHintTimeout)
	defer cancel()
	search := restore.Search{Timeout: restore.ShortPatience}
	// Listing the databases only serves to improve the error message, so ignore a failure.
	names, _ := search.Databases(ctx, places)
	if len(names) == 0 || slices.Contains(names, name) {
		return err
	}
	return fmt.Errorf("%w; the archive contains: %s", err, strings.Join(names, ", "))
}

// withSiblingNames extends err for a URL whose last path element may be a mistyped database name. It appends
// the names of the databases that are archived under the parent URL, if there are any.
func (a *app) withSiblingNames(err error, url string, options open.Options) error {
	at, parseErr := open.Parse(url)
	if parseErr != nil {
		return err
	}
	above, name := at.Split()
	if !walstream.ValidName(name) {
		return err
	}
	return a.withDatabaseNames(err, name, []restore.Destination{{URL: above.String(),
		Open: func(ctx context.Context) (store.Store, error) { return above.Open(ctx, options) }}})
}

// noteWaiting tells the operator that the archive destination at url is slow to respond.
func (a *app) noteWaiting(url string) { a.messagef("waiting for archive destination %s\n", url) }

// resolveWithNotice determines whether url refers to an archived database, a Litestream replica or an entire
// archive. It prints a notice if the store is slow to respond.
func (a *app) resolveWithNotice(url string, options open.Options) (*archiveLocation, error) {
	places, err := parseDestinations([]string{url}, options)
	if err != nil {
		return nil, err
	}
	found, errs := restore.Query(a.ctx, restore.Search{OnWait: a.noteWaiting}, places,
		func(ctx context.Context, _ restore.Destination) (*archiveLocation, bool, error) {
			p, err := resolveLocation(ctx, url, options)
			return p, false, err
		})
	return found[0], errs[0]
}

// parseDestinations parses urls into archive destinations without contacting them.
func parseDestinations(urls []string, options open.Options) (places []restore.Destination, err error) {
	for _, url := range urls {
		at, err := open.Parse(url)
		if err != nil {
			return nil, usagef("%w", err) // Omit the URL: it may contain a secret.
		}
		places = append(places, restore.Destination{URL: at.String(),
			Open: func(ctx context.Context) (store.Store, error) { return at.Open(ctx, options) }})
	}
	return places, nil
}

// newestLocation picks the archive destination that can restore the database closest to the requested point in
// its history. If some destinations fail, it tells the user and picks among the rest.
func (a *app) newestLocation(search restore.Search, places []restore.Destination, name string,
	target restore.Target) (*archiveLocation, error) {
	point, rest, err := search.Newest(a.ctx, places, name, target)
	if err != nil {
		return nil, err
	}
	for _, why := range rest {
		if reported := errors.Is(why, restore.ErrNoResponse) && search.OnTimeout != nil; !reported {
			a.messagef("reading %s from %s because another destination failed: %v\n", name, point.Store.URL(), why)
		}
	}
	return &archiveLocation{url: point.Store.URL(), store: point.Store, name: name, point: point}, nil
}

// firstWithData returns the first readable destination that holds any epoch of the database, so that a
// database that cannot be restored can still be inspected. If there is none, it returns restoreErr.
func (a *app) firstWithData(places []restore.Destination, name string, restoreErr error) (*archiveLocation, error) {
	for _, p := range places {
		st, err := p.Open(a.ctx)
		if err != nil {
			continue
		}
		if epochs, err := restore.NewSource(st, name).Epochs(a.ctx); err == nil && len(epochs) > 0 {
			return &archiveLocation{url: p.URL, store: st, name: name}, nil
		}
	}
	return nil, restoreErr
}

// findOne locates a database to restore, by URL or by its name in --archive. If neither is given, it selects
// the only database in --archive, and returns a usage error if there are several.
func (f *archiveFlags) findOne(a *app, named string, target restore.Target) (*archiveLocation, error) {
	all, err := f.find(a, named, target, false)
	if err != nil {
		return nil, err
	}
	if len(all) > 1 {
		var names []string
		for _, p := range all {
			names = append(names, p.name)
		}
		return nil, usagef("the archive contains several databases; specify one of: %s", strings.Join(names, ", "))
	}
	return all[0], nil
}
