package replication

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/database/catalog"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/stream"
)

// raftReplayGrace is how long a follower session waits before it takes back a database that was released
// and appears registered again. After a start, Raft replays its log, so a database may briefly appear
// registered although it was unregistered later and applications now use its file directly.
const replaying = 300 * time.Millisecond

// run receives the live stream and maintains one worker per replicated database until ctx is done.
func (l *Replication) run(ctx context.Context) error {
	var workers sync.WaitGroup
	defer workers.Wait()
	workers.Go(func() { l.receive(ctx) })
	begun := map[string]*catalog.Worker{}
	known := time.Now()
	for {
		changed, looked := l.role.Cluster.Changed(), time.Now()
		names := l.role.Config.Taken(l.role.Cluster.State().Databases)
		var again <-chan time.Time
		if back := l.role.Databases.Reregistered(); len(back) > 0 && time.Since(known) < replaying {
			names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(back, name) })
			again = time.After(replaying)
		} else {
			l.role.Databases.Reclaim()
		}
		l.role.learnNames(ctx, l.upstream.Primary, names)
		for _, name := range names {
			f, err := l.begin(name)
			if err != nil { // do not return: that would block until the other workers have stopped
				l.role.Shared.Logger.Error("a database can't be followed yet", "database", name, "error", err)
				again = time.After(backoff.MaxDelay)
				continue
			}
			if f != nil {
				w, ctx := catalog.NewWorker(ctx, f.Database)
				begun[name] = w
				workers.Go(func() {
					defer close(w.Done)
					f.Run(ctx)
				})
			}
		}
		l.role.Databases.KeepOnly(ctx, names, begun, l.end)
		backoff.Throttle(ctx, time.Since(looked))
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-again:
		}
	}
}

// addWorker creates the worker for a database, without starting it. It returns nil if the database already
// has one.
func (l *Replication) begin(name string) (*database.Follower, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.followings[name] != nil {
		return nil, nil
	}
	d, err := l.role.Databases.Get(name)
	if err != nil {
		return nil, err
	}
	f := database.NewFollower(d, l.upstream)
	l.followings[name] = f
	return f, nil
}

// removeWorker removes the worker of a database that is no longer replicated.
func (l *Replication) end(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.followings, name)
}

// Each calls do for every database's worker.
func (l *Replication) Each(do func(*database.Follower)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.followings {
		do(f)
	}
}

// receive stays subscribed to the live stream, reconnecting with backoff. While there is no subscription,
// heartbeats make the workers pull.
func (l *Replication) receive(ctx context.Context) {
	troubles, end := l.role.stream.Listen()
	defer end()
	wait := backoff.MinDelay
	for ctx.Err() == nil {
		started := time.Now()
		err := l.subscribe(ctx, troubles)
		if ctx.Err() != nil {
			return
		}
		if time.Since(started) > backoff.MaxDelay {
			wait = backoff.MinDelay
		}
		l.role.Shared.Logger.Debug("live stream ended", "primary", l.upstream.Primary, "error", err, "retry_in", wait)
		wait = backoff.Wait(ctx, wait)
	}
}

func (l *Replication) subscribe(ctx context.Context, troubles *stream.Troubles) error {
	ctx, cancel := context.WithCancel(ctx)
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	config := stream.SubscriberConfig{
		Handle: func(_ context.Context, m *stream.Message) error { l.deliver(m); return nil },
		Ready:  func() { asking.Go(func() { l.subscribed(ctx) }) },
	}
	s, err := l.role.stream.Subscriber(config, l.role.Messages(l.upstream.Primary), troubles)
	if err != nil {
		return err
	}
	return s.Run(ctx)
}

// deliver hands a message to its database's worker.
func (l *Replication) deliver(m *stream.Message) {
	l.mu.Lock()
	f := l.followings[m.Header.Database]
	l.mu.Unlock()
	if m.Header.Post.Epoch == l.upstream.Epoch {
		l.role.Cluster.Heard(l.upstream.Primary)
	}
	if f != nil {
		f.Offer(m)
	}
}

// onSubscribed makes the workers pull any transactions published before the subscription started.
func (l *Replication) subscribed(ctx context.Context) {
	l.heads.refresh(ctx)
	l.Each(func(f *database.Follower) {
		if last, ok := l.heads.of(ctx, f.Database.Name); !ok || last != l.role.Shared.TXLog.Last(f.Database.Name) {
			f.Nudge()
		}
	})
}

// Primary returns the ID of the primary that this session follows.
func (l *Replication) Primary() string { return l.upstream.Primary }

// Epoch returns that primary's epoch.
func (l *Replication) Epoch() walstream.Epoch { return l.upstream.Epoch }
