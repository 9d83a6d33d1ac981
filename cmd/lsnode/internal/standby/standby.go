// Package standby serves the HTTP API for a replica that follows an archive. It uses the same endpoints and
// formats as a node, so load balancers, Prometheus and lsnode's commands can query both alike. A standby is
// not a cluster member: it accepts no changes and knows no primary.
package standby

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/archive/livecopy"
	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/core/metrics"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// Standby serves the status of one database replica that follows an archive. It is safe for concurrent use.
type Standby struct {
	// Backend is always nil. It is embedded so that Standby satisfies httpapi.Backend without defining every
	// method. The missing methods are never called: their API endpoints require a token, and this server
	// accepts no tokens.
	httpapi.Backend

	name, version, database string
	requests                *metrics.Requests
	follower                *livecopy.Follower
}

// New returns a Standby for the database that f follows. requests holds the counters of f's requests to the
// archive.
func New(version, database string, f *livecopy.Follower, requests *metrics.Requests) *Standby {
	name, _ := os.Hostname() // the name is only displayed, so an error does not matter
	return &Standby{name: name, version: version, database: database, requests: requests, follower: f}
}

// Run calls [livecopy.Follower.Run] and serves HTTP on address until ctx is done or either of them stops.
func (s *Standby) Run(ctx context.Context, address string, log *slog.Logger) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return fmt.Errorf("listen for HTTP on %s: %w", address, err)
	}
	log.Info("answering HTTP", "address", listener.Addr().String())
	group, ctx := errgroup.WithContext(ctx)
	ctx, end := context.WithCancel(ctx)
	defer end()
	group.Go(func() error {
		return httpapi.New(httpapi.Config{Backend: s, Metrics: s.Metrics(), HostNames: []string{address}, Logger: log}).Run(ctx, listener)
	})
	group.Go(func() error {
		defer end()
		return s.follower.Run(ctx)
	})
	return group.Wait()
}

// Status implements [httpapi.Backend].
func (s *Standby) Status(context.Context) api.Status {
	f := s.follower.Status()
	p := f.Position
	db := api.Database{
		Name: s.database, Path: f.Path, Epoch: uint64(p.Epoch), TXID: p.TXID.String(), Checksum: p.Checksum.String(),
		Bookmark: p.Bookmark(),
		State:    api.StateStreaming, LagMS: float64(time.Since(f.Current)) / float64(time.Millisecond),
	}
	switch {
	case p.IsZero():
		db.State, db.LagMS, db.LagUnknown = api.StateSeeding, 0, true
	case f.Current.IsZero(): // the lag is not known yet
		db.State, db.LagMS, db.LagUnknown = api.StateCatchingUp, 0, true
	}
	archive := api.Archive{State: api.ArchiveOK}
	for _, place := range f.Destinations {
		in := api.ArchiveDatabase{Name: s.database, TXID: db.TXID}
		if !f.Time.IsZero() {
			in.At = f.Time.UTC().Format(time.RFC3339Nano)
		}
		state := api.ArchiveOK
		switch {
		case !place.Polled:
			if state = api.ArchiveUnknown; archive.State == api.ArchiveOK {
				archive.State = state
			}
		case place.Err != nil:
			state, in.Error = api.ArchiveFailing, place.Err.Error()
			archive.State, db.Error = state, in.Error
		}
		archive.Places = append(archive.Places, api.ArchivePlace{URL: place.URL, State: state,
			Databases: []api.ArchiveDatabase{in}})
	}
	archive.URL, archive.Databases = archive.Places[0].URL, archive.Places[0].Databases
	if len(archive.Places) == 1 {
		archive.Places = nil
	}
	return api.Status{
		Node: s.name, Role: api.RoleFollower, Epoch: uint64(p.Epoch), Databases: []api.Database{db}, Archive: archive,
		Nodes: []api.Node{{Name: s.name, Role: api.RoleFollower, Alive: true, Version: s.version}},
	}
}

// Ready implements [httpapi.Backend]. It returns nil once the replica exists.
func (s *Standby) Ready() error {
	if s.follower.Status().Position.IsZero() {
		return fmt.Errorf("database %s is being restored from the archive", s.database)
	}
	return nil
}

// Wait implements [httpapi.Backend]. It always fails: a replica fed only from the archive cannot tell whether the
// awaited commit was lost in a failover.
func (s *Standby) Wait(context.Context, string, walstream.Position) error {
	return fmt.Errorf("%w: a replica that follows an archive cannot check bookmarks because it does not "+
		"know the cluster's timeline; "+
		"send the request to a cluster node", api.ErrRefused)
}

// Sync implements [httpapi.Backend]. It always returns [api.ErrNotPrimary].
func (s *Standby) Sync(context.Context, string) (api.Synced, error) {
	return api.Synced{}, fmt.Errorf("%w: this replica follows an archive", api.ErrNotPrimary)
}

// Overview implements [httpapi.Backend].
func (s *Standby) Overview(ctx context.Context) api.Overview {
	return api.Overview{Status: s.Status(ctx)}
}

// History implements [httpapi.Backend].
func (s *Standby) History(context.Context) api.History {
	return api.History{Failovers: []api.Failover{}}
}
