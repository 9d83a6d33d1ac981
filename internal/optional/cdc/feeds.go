// Package cdc implements change data capture on a node. It maintains a change log for each database that
// the operator selected and, while the node is primary, delivers the changes to the configured sinks.
package cdc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/core/replication/fate"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
)

// Feeds manages a node's change logs, one per database. It is safe for concurrent use.
type Feeds struct {
	*role.Roles
	*Logs
	*senders
	confirmer *replication.Syncer
}

// New returns the Feeds of a node. Call Run to maintain the change logs and Send to deliver them.
func New(r *role.Roles, logs *Logs, c *replication.Syncer) *Feeds {
	f := &Feeds{Roles: r, Logs: logs, confirmer: c}
	f.senders = &senders{feeds: f}
	f.SetReceivers(r.Config.ChangesTo)
	return f
}

// runningFeed is the writer of one database's change log, together with the goroutines that run it.
type runningFeed struct {
	*changelog.Feed
	ctx  context.Context // canceled when the feed is stopped
	stop context.CancelCauseFunc
	done sync.WaitGroup
}

// FollowFilter is like [changelog.Feed.FollowFilter], but also returns when the feed is stopped.
func (k *runningFeed) FollowFilter(ctx context.Context, since string, filter changelog.Filter,
	send func(changelog.Event) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(k.ctx, cancel)()
	return k.Feed.FollowFilter(ctx, since, filter, send)
}

// errUnregistered is the context cause when a feed stops because its database was unregistered.
var errUnregistered = fmt.Errorf("%w: it was unregistered; register it again to stream its changes", api.ErrUnknownDatabase)

// followClient streams a database's row changes to a client. If the stream stops because the database was
// unregistered, it returns [errUnregistered]. If the node shuts down, the result is a plain cancellation, and
// the client can resume later or on another node.
func (k *runningFeed) followClient(ctx context.Context, since string, filter changelog.Filter,
	send func(changelog.Event) error) error {
	err := k.FollowFilter(ctx, since, filter, send)
	if errors.Is(context.Cause(k.ctx), errUnregistered) {
		return errUnregistered
	}
	return err
}

// enabled reports whether change data capture is configured for the named database.
func (f *Feeds) enabled(name string) bool { return walstream.NameFits(name, f.Config.Changes) }

// Run records the row changes of each database that has change data capture enabled, until ctx is canceled. It
// returns early if no database is configured for that.
//
// At startup, Run deletes the recorded changes of databases that are no longer configured.
func (f *Feeds) Run(ctx context.Context) error {
	f.removeDisabled()
	if len(f.Config.Changes) == 0 {
		return nil
	}
	defer func() {
		f.changing.Lock()
		defer f.changing.Unlock()
		for name := range f.all {
			f.stopFeed(name, context.Canceled)
		}
	}()
	for {
		changed, checkedAt := f.Cluster.Changed(), time.Now()
		f.changing.Lock()
		ours := f.Databases.ClusterDatabases()
		for name := range ours {
			if f.enabled(name) && f.all[name] == nil && f.Databases.Known(name) != nil {
				f.startFeed(ctx, name)
			}
		}
		for name := range f.all {
			if !ours[name] {
				f.stopFeed(name, errUnregistered)
				if err := changelog.Remove(f.dir(name)); err != nil {
					f.Shared.Logger.Warn("cannot remove the change log of a database that is no longer replicated",
						"database", name,
						"error", err)
				}
			}
		}
		f.changing.Unlock()
		backoff.Throttle(ctx, time.Since(checkedAt))
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		// Also poll, because a database can be opened without a change in the cluster state.
		case <-time.After(time.Second):
		}
	}
}

// removeDisabled deletes the change logs of databases for which capture is no longer configured.
func (f *Feeds) removeDisabled() {
	kept, err := os.ReadDir(f.dir(""))
	for _, entry := range kept {
		if !f.enabled(entry.Name()) {
			err = errors.Join(err, changelog.Remove(f.dir(entry.Name())))
		}
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		f.Shared.Logger.Warn("cannot remove change logs that are no longer configured", "error", err)
	}
}

func (f *Feeds) startFeed(ctx context.Context, name string) {
	ctx, stop := context.WithCancelCause(ctx)
	k := &runningFeed{ctx: ctx, stop: stop, Feed: changelog.New(changelog.Config{
		Dir: f.dir(name), Name: name, Log: f.Shared.TXLog, Database: feedSource{f, name}, Logger: f.Shared.Logger,
		KeepFor: f.Config.ChangesKeep, KeepBytes: f.Config.ChangesBytes,
	})}
	k.done.Go(func() { k.Run(ctx) })
	k.done.Go(func() { f.confirmer.WatchCommitted(ctx, name, k.HasReaders) })
	f.Logs.mu.Lock()
	defer f.Logs.mu.Unlock()
	f.all[name] = k
}

// Status fills in the Changes field of each given database that has a running feed.
func (f *Feeds) Status(all []api.Database) {
	for i := range all {
		if k := f.lookup(all[i].Name); k != nil {
			s := k.State()
			all[i].Changes = &api.ChangesList{Error: s.Err, Bytes: s.Bytes, Receivers: f.receiversOf(all[i].Name)}
			if !s.At.IsZero() {
				all[i].Changes.Bookmark, all[i].Changes.TXID, all[i].Changes.Since = s.At.Bookmark(), s.At.TXID.String(),
					s.Since.UTC().Truncate(time.Second)
			}
		}
	}
}

// Changes implements [httpapi.Changes].
func (f *Feeds) Changes(ctx context.Context, db, since string, tables []string, send func(api.Change) error) error {
	k := f.lookup(db)
	if k == nil && !f.Databases.ClusterDatabases()[db] {
		return fmt.Errorf("follow changes of %s: %w", db, api.ErrUnknownDatabase)
	}
	if k == nil && f.enabled(db) { // Run has not started the feed yet.
		return fmt.Errorf("follow changes of %s: %w: %w", db, api.ErrNotServed, changelog.ErrNoLog)
	}
	if k == nil {
		return fmt.Errorf("follow changes of %s: %w: change data capture is not enabled on this node; start it with --changes %s, "+
			"or use a node that has this setting",
			db, api.ErrRefused, db)
	}
	filter := changelog.Filter{Tables: k.SplitLists(tables), WarnUnknown: true, FailStalled: true}
	err := k.followClient(ctx, since, filter, func(e changelog.Event) error {
		return send(api.Change{ID: e.ID, Type: e.Type, Data: e.Data})
	})
	switch {
	case errors.Is(err, changelog.ErrNoLog), errors.Is(err, changelog.ErrStalled):
		err = fmt.Errorf("%w: %w", api.ErrNotServed, err)
	case errors.Is(err, changelog.ErrSince):
		err = fmt.Errorf("%w: %w", api.ErrInvalid, err)
	}
	return err
}

// feedSource implements [changelog.Database] for one of the node's databases.
type feedSource struct {
	feeds *Feeds
	name  string
}

// Final implements [changelog.Database].
func (f feedSource) Final() (walstream.Position, <-chan struct{}) {
	d := f.feeds.Databases.Known(f.name)
	if d == nil {
		return walstream.Position{}, nil
	}
	return d.Progress.Committed()
}

// Fate implements [changelog.Database].
func (f feedSource) Fate(at walstream.Position, asked time.Time) fate.Fate {
	n := f.feeds
	view := fate.View{Database: f.name}
	if d := n.Databases.Known(f.name); d != nil {
		view.Current = d.Progress.CurrentSince(asked) || d.Progress.State() == api.StatePrimary && n.HoldsLease()
	}
	view.Timeline, view.Has = n.Cluster.State().Timeline(), n.Shared.TXLog.Last(f.name)
	return view.Of(at)
}

// CanPause implements [changelog.Database]. It reports whether this node may postpone recording row changes, to
// give priority to the application's writes.
//
// Only a primary with a live follower may pause. If the primary fails during the pause, the follower can record
// the changes instead.
//
// Row changes are computed from the transaction log, which drops old commits. So that no unrecorded commit is
// dropped, the pause ends once that log has grown by a quarter of its size limit, or sooner on a small disk.
func (f feedSource) CanPause(at walstream.Position) bool {
	n := f.feeds
	if n.Session() == nil || len(n.LivePermanentPeers()) == 0 {
		return false
	}
	behind := n.Shared.TXLog.Grown(f.name, at)
	return behind < n.Config.LogBytes/4 && !space.NearTrim(n.Config.DataDir, behind)
}

// Snapshot implements [changelog.Database].
func (f feedSource) Snapshot(ctx context.Context) (*pull.Snapshot, error) {
	d := f.feeds.Databases.Known(f.name)
	if d == nil {
		return nil, pull.ErrUnknownDatabase
	}
	return d.Snapshot(ctx)
}

// Clone implements [changelog.Database].
func (f feedSource) Clone(to *os.File) error {
	d := f.feeds.Databases.Known(f.name)
	if d == nil {
		return pull.ErrUnknownDatabase
	}
	return d.CloneTo(to)
}

// Logs holds a node's running change logs, which [Feeds] starts. It needs no cluster, so it can be created before the
// catalog, which removes the log of a deleted database. It is safe for concurrent use.
type Logs struct {
	dataDir string
	logger  *slog.Logger

	changing vtime.Mutex // held while feeds are started or stopped

	mu  sync.Mutex
	all map[string]*runningFeed // guarded by mu
}

// NewLogs returns a Logs in which no change log is running.
func NewLogs(dataDir string, logger *slog.Logger) *Logs {
	return &Logs{dataDir: dataDir, logger: logger, all: map[string]*runningFeed{}}
}

func (l *Logs) dir(name string) string { return filepath.Join(l.dataDir, "changes", name) }

// Remove stops the feed of a deleted database, if it is running, and deletes its change log.
func (l *Logs) Remove(name string) error {
	l.changing.Lock()
	defer l.changing.Unlock()
	if l.all[name] != nil {
		l.stopFeed(name, errUnregistered)
	}
	return changelog.Remove(l.dir(name))
}

func (l *Logs) stopFeed(name string, cause error) {
	l.mu.Lock()
	k := l.all[name]
	delete(l.all, name)
	l.mu.Unlock()
	k.stop(cause)
	k.done.Wait()
	if err := k.Close(); err != nil {
		l.logger.Warn("cannot close a change log", "database", name, "error", err)
	}
}

// lookup returns the running feed of a database, or nil.
func (l *Logs) lookup(name string) *runningFeed {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all[name]
}

// names returns the set of databases that have a running feed.
func (l *Logs) names() map[string]bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := map[string]bool{}
	for name := range l.all {
		all[name] = true
	}
	return all
}
