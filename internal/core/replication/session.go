package replication

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/stream"
)

// raftReplayGrace gives Raft time to replay its log after a restart. During the replay, the cluster state may
// still list a database that has since been removed. Replicating that database would take over a file that
// applications now use directly.
const raftReplayGrace = 300 * time.Millisecond

// run receives the primary's live stream of transactions and maintains one worker goroutine per replicated
// database, until ctx is done.
func (l *FollowerSession) run(ctx context.Context) error {
	var workers sync.WaitGroup
	defer workers.Wait()
	workers.Go(func() { l.receive(ctx) })
	running := map[string]*catalog.Worker{}
	started := time.Now()
	for {
		changed, passStart := l.follower.Cluster.Changed(), time.Now()
		names := l.follower.Config.Taken(l.follower.Cluster.State().Databases)
		l.reselect.Notify()
		deleted := l.follower.Databases.PendingDeletions()
		if len(deleted) > 0 {
			names = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
				_, found := slices.BinarySearch(deleted, name)
				return found
			})
		}
		var retry <-chan time.Time
		if reregistered := l.follower.Databases.Reregistered(); len(reregistered) > 0 && time.Since(started) < raftReplayGrace {
			names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(reregistered, name) })
			retry = time.After(raftReplayGrace)
		} else {
			l.follower.Databases.Reclaim()
		}
		l.follower.fetchFileNames(ctx, l.upstream.Primary, names)
		l.follower.Databases.Registry.AssignPaths(names)
		added := map[string]*database.Follower{}
		for _, name := range names {
			f, err := l.addWorker(name)
			// Retry later instead of returning the error. A return would hang in the deferred workers.Wait,
			// because the other databases' goroutines run until ctx is done.
			if err != nil {
				l.follower.Shared.Logger.Error("cannot replicate a database yet", "database", name, "error", err)
				retry = time.After(backoff.MaxDelay)
				continue
			}
			if f != nil {
				added[name] = f
			}
		}
		// A worker that has yet to start queues its live transactions, but cannot confirm a sync.
		shared := l.follower.Shared
		for i, name := range catalog.InUseFirst(slices.Sorted(maps.Keys(added)), shared.TXLog.LastHeader, shared.Clock.Now()) {
			shared.PaceWorkers(ctx, i)
			f := added[name]
			w, ctx := catalog.NewWorker(ctx, f.Database)
			running[name] = w
			workers.Go(func() {
				defer close(w.Done)
				f.Run(ctx)
			})
		}
		l.follower.Databases.KeepOnly(ctx, names, running, l.removeWorker)
		if ctx.Err() != nil { // KeepOnly may have left workers running
			return nil
		}
		if purged, err := l.follower.Databases.Purge(ctx, deleted); purged {
			continue // the names may be in use again
		} else if err != nil {
			retry = time.After(backoff.MaxDelay)
		}
		backoff.Throttle(ctx, time.Since(passStart))
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-retry:
		}
	}
}

// addWorker creates the worker for a database, without starting it. It returns nil if the database already
// has one.
func (l *FollowerSession) addWorker(name string) (*database.Follower, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.workers[name] != nil {
		return nil, nil
	}
	d, err := l.follower.Databases.Get(name)
	if err != nil {
		return nil, err
	}
	f := database.NewFollower(d, l.upstream)
	l.workers[name] = f
	return f, nil
}

// removeWorker removes the worker of a database that is no longer replicated.
func (l *FollowerSession) removeWorker(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.workers, name)
}

// Each calls do for every database's worker.
func (l *FollowerSession) Each(do func(*database.Follower)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.workers {
		do(f)
	}
}

// receive stays subscribed to the primary's live stream of transactions until ctx is done, and reconnects with
// backoff. Replication continues without a subscription: the primary's heartbeats show which databases are
// behind, and this node then fetches their missing transactions.
func (l *FollowerSession) receive(ctx context.Context) {
	troubles, end := l.follower.link.TrackErrors()
	defer end()
	var retry backoff.Backoff
	for ctx.Err() == nil {
		started := time.Now()
		err := l.subscribe(ctx, troubles)
		if ctx.Err() != nil {
			return
		}
		if time.Since(started) > backoff.MaxDelay {
			retry.Reset()
		}
		l.follower.Shared.Logger.Debug("live stream ended", "primary", l.upstream.Primary, "error", err, "retry_in", retry.Peek())
		retry.Wait(ctx)
	}
}

// minSubscription is how long a subscription lasts at least before it is replaced to discard its backlog. Many
// databases may ask for that in quick succession.
const minSubscription = time.Second

// subscribe receives the live stream until the connection fails, ctx is done or a database is paused.
func (l *FollowerSession) subscribe(ctx context.Context, troubles *stream.Troubles) error {
	live := &l.upstream.Live
	defer live.SetDown(true)
	ctx, cancel := context.WithCancel(ctx)
	var helpers sync.WaitGroup
	defer helpers.Wait()
	defer cancel()
	paused := live.NextPause()
	helpers.Go(func() {
		defer cancel()
		if backoff.Sleep(ctx, minSubscription) {
			select {
			case <-paused:
			case <-ctx.Done():
			}
		}
	})
	config := stream.SubscriberConfig{
		Handle: func(_ context.Context, m *stream.Message) error { l.deliver(m); return nil },
		Ready: func() {
			live.SetDown(false)
			helpers.Go(func() { l.onSubscribed(ctx) })
		},
	}
	if l.follower.Config.Nonvoter || len(live.Paused()) > 0 {
		config.Select = l.selection
	}
	s, err := l.follower.link.Subscriber(config, func(ctx context.Context) (net.Conn, error) {
		conn, err := l.follower.StreamDialer(l.upstream.Primary)(ctx)
		if err != nil {
			return nil, err
		}
		return live.Watch(conn), nil
	}, troubles)
	if err != nil {
		return err
	}
	return s.Run(ctx)
}

// deliver passes a message from the primary's live stream to the worker that replicates the message's database.
// It drops the message if there is no such worker.
func (l *FollowerSession) deliver(m *stream.Message) {
	l.mu.Lock()
	f := l.workers[m.Header.Database]
	l.mu.Unlock()
	if m.Header.Post.Epoch == l.upstream.Epoch {
		l.follower.Cluster.Heard(l.upstream.Primary)
		if m.Kind != stream.Standing {
			l.upstream.Live.Delivered(m.Header.Time, time.Now())
		}
	}
	if f != nil {
		f.Offer(m)
	}
}

// onSubscribed makes this follower fetch the transactions that the primary published before the subscription to
// its live stream started. If the primary does not report its positions in time, its heartbeats reveal them.
func (l *FollowerSession) onSubscribed(ctx context.Context) {
	l.heads.refresh(ctx)
	l.Each(func(f *database.Follower) {
		if last, at, ok := l.heads.get(ctx, f.Database.Name); ok {
			if f.Observe(last, at); last != l.follower.Shared.TXLog.Last(f.Database.Name) {
				f.Nudge()
			}
		}
	})
}

// Primary returns the ID of the primary that this session follows.
func (l *FollowerSession) Primary() string { return l.upstream.Primary }

// Epoch returns the epoch of the primary that this session follows.
func (l *FollowerSession) Epoch() walstream.Epoch { return l.upstream.Epoch }
