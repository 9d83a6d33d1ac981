// Package app has the proxies in front of a node's applications, and tells them where the primary
// is and what readers here see.
package app

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/walstream"
)

// Protocol is what proxies of applications speak on the node-to-node port.
const Protocol = "lsnode-http/1"

// Proxies is those of one node.
type Proxies struct {
	*role.Roles
	Sync   func(ctx context.Context, database string) (api.Synced, error)
	Writes func(epoch uint64) bool // the application here can write in this node's term of an epoch

	all    []*proxy.Proxy
	ending atomic.Bool // the application here is about to be ended, and gets no more writes
}

// writesWait bounds how long a switchover waits for the writes that proxies have
// handed to the application here.
const writesWait = 2 * time.Second

// New returns the proxies of a node, none of which listens yet. sync makes a database's commits safe;
// writes tells whether the application here can write in this node's term of an epoch.
func NewProxies(r *role.Roles, sync func(context.Context, string) (api.Synced, error), writes func(uint64) bool) *Proxies {
	return &Proxies{Roles: r, Sync: sync, Writes: writes}
}

// Open listens in front of the applications here and for the proxies of
// other nodes, and returns what serves each until its context ends.
func (p *Proxies) Open(ctx context.Context) (serve []func(context.Context) error, err error) {
	var listeners []net.Listener
	defer func() {
		for i := 0; err != nil && i < len(listeners); i++ {
			err = errors.Join(err, listeners[i].Close())
		}
	}()
	router := &router{p}
	for i, route := range p.Config.Proxies {
		listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", route.Listen)
		if err != nil {
			return nil, fmt.Errorf("listen for the clients of %s on %s: %w", route.Target, route.Listen, config.Denied(err))
		}
		listeners = append(listeners, listener)
		one := proxy.New(proxy.Config{
			Cluster: router, Route: route, Number: i, Rules: p.Config.ProxyRules, Logger: p.Shared.Logger,
			Count: func(o proxy.Outcome) { p.Databases.Metrics.ProxyRequests.WithLabelValues(string(o)).Inc() },
		})
		p.all = append(p.all, one)
		serve = append(serve, func(ctx context.Context) error { return one.Run(ctx, listener) })
		p.Shared.Logger.Info("proxy", "listen", listener.Addr().String(), "target", route.Target)
	}
	for _, o := range proxy.Outcomes() { // present before the first request, so that a rate sees it
		p.Databases.Metrics.ProxyRequests.WithLabelValues(string(o))
	}
	// Without proxies of its own this node says so to those of others.
	peers := proxy.NewPeers(p.all, p.Shared.Logger)
	p.Cluster.Handle(Protocol, func(conn net.Conn, _ string) { peers.Offer(conn) })
	return append(serve, peers.Run), nil
}

// Halt lets no write to an application here begin any more and waits,
// within bounds, for those that are under way, so that a handover breaks none off.
func (p *Proxies) Halt(ctx context.Context) (resume func()) {
	r := p.Roles.Session()
	if r == nil {
		return func() {}
	}
	r.Leaving.Store(true)
	p.settle(ctx)
	return func() { r.Leaving.Store(false) }
}

// Spare is Halt for good, before the application here is ended. It holds back only what comes
// through the proxies: the application may want to write while it ends.
func (p *Proxies) Spare(ctx context.Context) {
	p.ending.Store(true)
	p.settle(ctx)
}

// settle waits, within bounds, until no write is under way at an application here.
func (p *Proxies) settle(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, writesWait)
	defer cancel()
	for _, one := range p.all {
		one.Settle(ctx)
	}
}

// router tells proxies what they ask of this node.
type router struct{ *Proxies }

var _ proxy.Cluster = (*router)(nil)

// Self implements [proxy.Cluster].
func (r *router) Self() (id, name string) { return r.Cluster.Self(), r.Config.Name }

// Alive implements [proxy.Cluster].
func (r *router) Alive(node string) bool { return r.Cluster.Alive(node) }

// Dial implements [proxy.Cluster].
func (r *router) Dial(ctx context.Context, node string) (net.Conn, error) {
	return r.Cluster.Dial(ctx, node, Protocol)
}

// View implements [proxy.Cluster].
func (r *router) View() proxy.View {
	v := proxy.View{Changed: r.Cluster.Changed(), Primary: r.Roles.Primary()}
	term := r.Roles.Session()
	if term != nil && r.Roles.Current() == cluster.RolePrimary && !term.Leaving.Load() && term.Valid() && r.Roles.Opened() &&
		!r.ending.Load() && r.Writes(uint64(term.Epoch)) {
		v.Writable = uint64(term.Epoch)
	}
	v.Readable = r.readable()
	return v
}

// names returns the databases behind the proxies.
func (r *router) names() []string {
	all := r.Cluster.State().Databases
	if len(r.Config.ProxyDatabases) == 0 {
		return all
	}
	var names []string
	for _, name := range all {
		if slices.Contains(r.Config.ProxyDatabases, name) {
			names = append(names, name)
		}
	}
	return names
}

// readable tells whether every database has a copy here that readers can use.
func (r *router) readable() bool {
	now := time.Now()
	return !slices.ContainsFunc(r.names(), func(name string) bool {
		d := r.Databases.Known(name)
		if d == nil {
			return true
		}
		s := d.Progress.Status(name, d.Path, now)
		return s.TXID == "" || s.State == api.StateSeeding || !s.State.Replicated()
	})
}

// Reach implements [proxy.Cluster].
func (r *router) Reach(ctx context.Context, marks proxy.Marks) error {
	for name, pos := range marks.At {
		if only := r.Config.ProxyDatabases; len(only) > 0 && !slices.Contains(only, name) {
			continue
		}
		err := r.Databases.Wait(ctx, name, pos)
		if errors.Is(err, api.ErrLineLost) || errors.Is(err, api.ErrUnknownDatabase) {
			// One that is not known here may be new, or gone: the primary knows.
			err = fmt.Errorf("%w: %w", proxy.ErrLost, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Seen implements [proxy.Cluster].
func (r *router) Seen() proxy.Marks {
	// What applications commit here is seen before it has a position.
	marks := proxy.Marks{At: map[string]walstream.Position{}, Unknown: r.Roles.Session() != nil}
	for _, name := range r.names() {
		if d := r.Databases.Known(name); d != nil {
			if pos := d.Progress.MaxVisible(); !pos.IsZero() {
				marks.At[name] = pos
			}
		}
	}
	return marks
}

// Committed implements [proxy.Cluster].
func (r *router) Committed(ctx context.Context, epoch uint64) (proxy.Marks, error) {
	marks := proxy.Marks{At: map[string]walstream.Position{}}
	term := r.Roles.Session()
	if term == nil || uint64(term.Epoch) != epoch {
		return marks, proxy.ErrDeposed
	}
	for _, name := range r.names() {
		d := r.Databases.Known(name)
		if d == nil {
			return marks, fmt.Errorf("capture %s: %w", name, api.ErrUnknownDatabase)
		}
		pos, err := d.Flush(ctx)
		if err != nil && (!term.Valid() || term.Ctx.Err() != nil) {
			err = fmt.Errorf("%w: %w", proxy.ErrDeposed, err)
		}
		if err != nil {
			return marks, fmt.Errorf("capture %s: %w", name, err)
		}
		marks.At[name] = pos
	}
	if !term.Valid() || r.Roles.Session() != term {
		return marks, proxy.ErrDeposed
	}
	return marks, nil
}

// Sync implements [proxy.Cluster].
func (r *router) Sync(ctx context.Context, database string) error {
	_, err := r.Proxies.Sync(ctx, database)
	return err
}

// CloseIdle closes proxies' connections to other nodes that have nothing to do.
func (p *Proxies) CloseIdle() {
	for _, one := range p.all {
		one.CloseIdle()
	}
}
