//go:build linux && cgo

package cli

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/archive/livecopy"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/cmd/lsnode/internal/standby"
	"github.com/lsnode/lsnode/internal/core/metrics"
	"github.com/lsnode/lsnode/walstream"
)

// follow implements "lsnode restore --follow". It keeps a read-only replica up to date with the archive
// until it is interrupted. With --promote, it instead updates the replica once more, makes it writable, and
// returns.
func (c *restoreCmd) follow(a *app) error {
	if c.FollowInterval < 10*time.Millisecond || c.FollowInterval > time.Hour {
		return usagef("--follow-interval %s: must be between 10ms and 1h", c.FollowInterval)
	}
	c.defaultToInstalled(a, c.URL)
	keys, err := c.keys()
	if err != nil {
		return err
	}
	requests := metrics.NewRequests()
	name, places, err := c.followSources(a, open.Options{Keys: keys, Observer: requests.Count, Logger: a.logger()})
	if err != nil {
		return err
	}
	bar := newBar(a.err)
	shown := func(p restore.Progress) {
		if bar.show(p); p.Objects == p.AllObjects {
			bar.finish()
		}
	}
	f := livecopy.New(livecopy.Config{Path: c.Out, Destinations: places, Interval: c.FollowInterval, Progress: shown,
		Logger: a.logger()})
	switch {
	case c.Promote:
		return c.promote(a, f)
	case c.HTTP == "":
		return f.Run(a.ctx)
	}
	return standby.New(a.version(), name, f, requests).Run(a.ctx, c.HTTP, a.logger())
}

// promote brings the replica up to date with the archive and turns it into an ordinary, writable database.
func (c *restoreCmd) promote(a *app, f *livecopy.Follower) error {
	if err := f.Promote(a.ctx); err != nil {
		return err
	}
	_, err := fmt.Fprintf(a.out,
		"%s is now an ordinary database at transaction %d. New connections can write.\n", printable(c.Out),
		f.Status().Position.TXID)
	return err
}

// followSources returns the name of the database to follow and the archive destinations to read it from.
//
// A two-host cluster can use the archive's object store as a third voter. This archive voter keeps a log of
// commits that may not be archived yet. The returned sources include that log only with --promote, which turns
// the restored file into a writable database.
func (c *restoreCmd) followSources(a *app, options open.Options) (name string, all []livecopy.Destination, err error) {
	urls := nonEmptyURLs(c.Archive)
	held := voted{Dir: filepath.Dir(c.Out), Warn: func(why error) { a.messagef("%v\n", why) }}
	if c.URL != "" && !walstream.ValidName(c.URL) {
		at, err := open.Parse(c.URL)
		if err != nil {
			return "", nil, usagef("%w", err) // Omit the URL: it may contain a secret.
		}
		_, name := at.Split()
		return cmp.Or(name, "replica"), []livecopy.Destination{{URL: at.String(),
			Open: func(ctx context.Context) (*restore.Source, error) {
				p, err := resolveLocation(ctx, c.URL, options)
				if err == nil {
					err = p.checkNotSuperseded(ctx)
				}
				if err == nil && c.Promote && p.name != "" {
					p.store, err = held.Open(ctx, p.store, p.name)
				}
				if err != nil {
					return nil, err
				}
				return p.source()
			}}}, nil
	}
	if c.URL == "" {
		return "", nil,
			usagef("--follow needs a database; pass its URL, or its name and --archive")
	}
	if len(urls) == 0 {
		return "", nil, noArchiveError(c.URL)
	}
	places, err := parseDestinations(urls, options)
	if c.Promote {
		places = held.Wrap(places, c.URL)
	}
	for _, p := range places {
		all = append(all, livecopy.Destination{URL: p.URL, Open: func(ctx context.Context) (*restore.Source, error) {
			st, err := p.Open(ctx)
			if err != nil {
				return nil, err
			}
			return restore.NewSource(st, c.URL), nil
		}})
	}
	return c.URL, all, err
}
