// Package cdc keeps, on a node, the lists of changed rows that its operator wants, and sends them to receivers while
// the node is primary.
package cdc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/cdc/changelog"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/node/internal/replication"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
)

// Feeds are the lists of changes that a node keeps, each of a database. Its methods may be called at once.
type Feeds struct {
	*role.Roles
	*senders
	confirmer *replication.Confirmer

	mu  sync.Mutex
	all map[string]*keptFeed // guarded by mu
}

// New returns a node's.
func New(r *role.Roles, c *replication.Confirmer) *Feeds {
	f := &Feeds{Roles: r, confirmer: c, all: map[string]*keptFeed{}}
	f.senders = &senders{feeds: f}
	f.Adopt(r.Config.ChangesTo)
	return f
}

// keptFeed is one that is kept at the moment.
type keptFeed struct {
	*changelog.Feed
	life context.Context // ends when it is kept no more
	stop context.CancelFunc
	done sync.WaitGroup
}

// Follow is [feed.Feed.Follow], which also ends when the list is kept no more.
func (k *keptFeed) Follow(ctx context.Context, since string, tables []string, send func(changelog.Event) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(k.life, cancel)()
	return k.Feed.Follow(ctx, since, tables, send)
}

// wanted tells whether the node's operator wants to know what changes in a database.
func (f *Feeds) wanted(name string) bool { return walstream.NameFits(name, f.Config.Changes) }

func (f *Feeds) dir(name string) string { return filepath.Join(f.Config.DataDir, "changes", name) }

// Run keeps the lists of the databases that there are, until ctx ends.
func (f *Feeds) Run(ctx context.Context) error {
	f.sweep()
	if len(f.Config.Changes) == 0 {
		return nil
	}
	defer func() {
		for name := range f.all { // only this goroutine changes it
			f.end(name)
		}
	}()
	for {
		changed, looked := f.Cluster.Changed(), time.Now()
		ours := f.Databases.Ours()
		for name := range ours {
			if f.wanted(name) && f.all[name] == nil && f.Databases.Known(name) != nil {
				f.begin(ctx, name)
			}
		}
		for name := range f.all {
			if !ours[name] {
				f.end(name)
				if err := changelog.Remove(f.dir(name)); err != nil {
					f.Shared.Logger.Warn("remove the list of changes of a database that is replicated no more", "database", name,
						"error", err)
				}
			}
		}
		backoff.Rest(ctx, time.Since(looked))
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-time.After(time.Second): // a database is opened without a change of the cluster
		}
	}
}

// sweep removes the lists that nobody wants any more.
func (f *Feeds) sweep() {
	kept, err := os.ReadDir(f.dir(""))
	for _, entry := range kept {
		if !f.wanted(entry.Name()) {
			err = errors.Join(err, changelog.Remove(f.dir(entry.Name())))
		}
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		f.Shared.Logger.Warn("remove lists of changes that are not wanted any more", "error", err)
	}
}

func (f *Feeds) begin(ctx context.Context, name string) {
	ctx, stop := context.WithCancel(ctx)
	k := &keptFeed{life: ctx, stop: stop, Feed: changelog.New(changelog.Config{
		Dir: f.dir(name), Name: name, Log: f.Shared.TXLog, Database: fed{f, name}, Logger: f.Shared.Logger,
		KeepFor: f.Config.ChangesKeep, KeepBytes: f.Config.ChangesBytes,
	})}
	k.done.Go(func() { k.Run(ctx) })
	k.done.Go(func() { f.confirmer.Hear(ctx, name, k.Read) })
	f.mu.Lock()
	defer f.mu.Unlock()
	f.all[name] = k
}

func (f *Feeds) end(name string) {
	f.mu.Lock()
	k := f.all[name]
	delete(f.all, name)
	f.mu.Unlock()
	k.stop()
	k.done.Wait()
	if err := k.Close(); err != nil {
		f.Shared.Logger.Warn("close a list of changes", "database", name, "error", err)
	}
}

// of returns the feed of a database; nil: none is kept.
func (f *Feeds) of(name string) *keptFeed {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.all[name]
}

// names returns the databases of which lists are kept.
func (f *Feeds) names() map[string]bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := map[string]bool{}
	for name := range f.all {
		all[name] = true
	}
	return all
}

// Status adds to databases how their lists are.
func (f *Feeds) Status(all []api.Database) {
	for i := range all {
		if k := f.of(all[i].Name); k != nil {
			s := k.State()
			all[i].Changes = &api.ChangesList{Error: s.Err, Bytes: s.Bytes, Receivers: f.receiversOf(all[i].Name)}
			if !s.At.IsZero() {
				all[i].Changes.Bookmark, all[i].Changes.TXID, all[i].Changes.Since = s.At.Bookmark(), s.At.TXID.String(),
					s.Since.UTC().Truncate(time.Second)
			}
		}
	}
}

// Changes implements [api.Changes].
func (f *Feeds) Changes(ctx context.Context, db, since string, tables []string, send func(api.Change) error) error {
	k := f.of(db)
	if k == nil && !f.Databases.Ours()[db] {
		return fmt.Errorf("changes of %s: %w", db, api.ErrUnknownDatabase)
	}
	if k == nil {
		return fmt.Errorf("changes of %s: %w: this node keeps no list of them: start it with --changes %s, or ask a node that was",
			db, api.ErrRefused, db)
	}
	err := k.Follow(ctx, since, tables, func(e changelog.Event) error { return send(api.Change(e)) })
	switch {
	case errors.Is(err, changelog.ErrNoList):
		err = fmt.Errorf("%w: %w", api.ErrNotServed, err)
	case errors.Is(err, changelog.ErrSince):
		err = fmt.Errorf("%w: %w", api.ErrInvalid, err)
	}
	return err
}

// fed is a database as its feed needs it. It implements [feed.Database].
type fed struct {
	feeds *Feeds
	name  string
}

// Final implements [feed.Database].
func (f fed) Final() (walstream.Position, <-chan struct{}) {
	d := f.feeds.Databases.Known(f.name)
	if d == nil {
		return walstream.Position{}, nil
	}
	return d.Progress.Committed()
}

// Rests implements [feed.Database]. On the primary the writer comes first, while other nodes keep lists as well. What
// is missing is made up for as soon as somebody reads here, the node follows, or the log has grown by a quarter of its
// bound.
func (f fed) Rests(at walstream.Position) bool {
	n := f.feeds
	return n.Session() != nil && len(n.Copying()) > 0 && n.Shared.TXLog.Grown(f.name, at) < n.Config.LogBytes/4
}

// Snapshot implements [feed.Database].
func (f fed) Snapshot(ctx context.Context) (*pull.Snapshot, error) {
	d := f.feeds.Databases.Known(f.name)
	if d == nil {
		return nil, pull.ErrUnknownDatabase
	}
	return d.Snapshot(ctx)
}

// Clone implements [feed.Database].
func (f fed) Clone(to *os.File) error {
	d := f.feeds.Databases.Known(f.name)
	if d == nil {
		return pull.ErrUnknownDatabase
	}
	return d.CloneTo(to)
}
