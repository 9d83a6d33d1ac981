package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/sys/shellword"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/ports"
)

// postgresName is the name of PostgreSQL in figures.
const postgresName = "PostgreSQL"

// shop is the application of testcluster/shop on one database system.
type shop struct {
	name    string
	argv    []string // the binary, the kind of database and its source; a command follows
	address string   // of the proxy in front of the application
	load    shopLoad
}

// run runs a command of the application to completion, and returns its output.
func (s *shop) run(ctx context.Context, command string) (string, error) {
	return commandOutput(ctx, slices.Concat(s.argv, []string{command})...)
}

// checkOrders compares the orders that the clients saw confirmed with those that a new process finds in the database.
func (s *shop) checkOrders(ctx context.Context) error {
	list, err := s.run(ctx, "orders")
	if err == nil {
		err = s.load.check(list)
	}
	if err != nil {
		return fmt.Errorf("check the orders on %s: %w", s.name, err)
	}
	return nil
}

// shops runs the shop on each available system. It is not safe for concurrent use.
type shops struct {
	b       *bench
	program string
	all     []*shop // lsnode is first
	cluster *testcluster.Cluster
	routes  []pageRoute
	cleanups
}

// start starts all systems, and waits until they serve the shop. It reports a missing peer as skipped. Call close even if
// start fails.
func (s *shops) start(ctx context.Context) error {
	if err := s.install(ctx); err != nil {
		return err
	}
	// lsnode comes first, because dropPrivileges changes the owner of every file.
	for _, start := range []func(context.Context) error{s.startLsnode, s.startPostgres, s.startRqlite, s.startPlain} {
		if err := start(ctx); err != nil {
			return err
		}
	}
	return nil
}

// install builds the shop, and copies it to where an unprivileged node can run it.
func (s *shops) install(ctx context.Context) error {
	built, err := s.b.build(ctx, "", "testcluster/shop", "github.com/lsnode/lsnode/testcluster/shop")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(s.b.partPath(""), 0o755); err != nil {
		return err
	}
	s.program = s.b.partPath("shop")
	_, err = commandOutput(ctx, "cp", built, s.program)
	return err
}

// add creates the shop's tables in a database, and adds that shop to the comparison.
func (s *shops) add(ctx context.Context, name, kind, source string) (*shop, error) {
	one := &shop{name: name, argv: []string{s.program, kind, source}}
	s.all = append(s.all, one)
	_, err := one.run(ctx, "create")
	return one, err
}

// startLsnode starts three nodes with their defaults: the shop runs on the primary, and the proxy confirms each response.
func (s *shops) startLsnode(ctx context.Context) error {
	c, err := s.b.cluster("cluster", testcluster.Options{Args: []string{"--exec-supervise"}})
	if err != nil {
		return err
	}
	s.cluster = c
	s.onClose(func() error { return closeSites(c) })
	one, err := s.add(ctx, "lsnode", "sqlite", firstDB(c))
	if err != nil {
		return err
	}
	addresses, err := freeAddresses(2 * len(c.Nodes))
	if err != nil {
		return err
	}
	proxies, applications := addresses[:len(c.Nodes)], addresses[len(c.Nodes):]
	for i, n := range c.Nodes {
		script := fmt.Sprintf("exec %s sqlite %s serve %s",
			shellword.Quote(s.program), shellword.Quote(n.DB(testcluster.DatabaseName)), applications[i])
		n.Args = append(n.Args, "--proxy", proxies[i]+"="+applications[i], "--exec", script)
	}
	if err := s.b.dropPrivileges(c); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	if err := c.Start(ctx); err != nil {
		return err
	}
	primary, follower := c.Nodes[0], c.Nodes[1]
	one.address = proxies[0]
	s.routes = append(s.routes,
		pageRoute{"lsnode on the primary", proxies[0], []int{primary.PID()}},
		pageRoute{"lsnode on a follower and the primary", proxies[1], []int{follower.PID(), primary.PID()}})
	for !servesShop(proxies[0]) || !servesShop(proxies[1]) {
		if pause(ctx, 10*time.Millisecond); ctx.Err() != nil {
			return fmt.Errorf("wait for the shop on lsnode: %w\n%s", ctx.Err(), c.Logs(2000))
		}
	}
	return nil
}

// checkCluster returns an error unless the first node is still the primary, and the followers have all its data. After a
// failover, the figures would be those of another route.
func (s *shops) checkCluster(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	if primary, states := s.cluster.PrimaryNow(ctx); primary != s.cluster.Nodes[0] {
		return fmt.Errorf("check the cluster: the primary has changed to %s; repeat on an idle machine. %s", primary, states)
	}
	_, err := s.cluster.Compare(ctx)
	return err
}

// startPostgres starts the shop on PostgreSQL, if that is installed.
func (s *shops) startPostgres(ctx context.Context) error {
	p, err := s.b.startPostgres(ctx)
	if missing, ok := errors.AsType[*skipError](err); ok {
		s.b.skip("the shop on PostgreSQL", missing.reason)
		return nil
	} else if err != nil {
		return err
	}
	s.onClose(func() error { p.stop(); return nil })
	one, err := s.add(ctx, postgresName, "postgresql", p.source)
	if err != nil {
		return err
	}
	// Autovacuum would provide the statistics and the visibility map only after a minute.
	if _, err := p.query(ctx, "VACUUM ANALYZE"); err != nil {
		return err
	}
	_, err = s.serveBehindNginx(ctx, one)
	return err
}

// startRqlite starts the shop on the leader of three rqlite nodes, if -rqlited is set.
func (s *shops) startRqlite(ctx context.Context) error {
	if s.b.Rqlited == "" {
		s.b.skip("the shop on rqlite", "no rqlited binary: pass -rqlited PATH")
		return nil
	}
	r, err := s.b.startRqlite(ctx, 3)
	if err != nil {
		return err
	}
	s.onClose(func() error { r.stop(); return nil })
	one, err := s.add(ctx, "rqlite", "rqlite", r.url)
	if err != nil {
		return err
	}
	_, err = s.serveBehindNginx(ctx, one)
	return err
}

// startPlain starts the shop on SQLite without replication.
func (s *shops) startPlain(ctx context.Context) error {
	one, err := s.add(ctx, "plain SQLite", "sqlite", s.b.partPath("plain.db"))
	if err != nil {
		return err
	}
	nginx, err := s.serveBehindNginx(ctx, one)
	if err != nil {
		return err
	}
	s.routes = append(s.routes, pageRoute{"nginx", one.address, []int{nginx.cmd.Process.Pid}})
	return nil
}

// serveBehindNginx starts a shop's application, and an nginx that keeps its connections to it. It returns that nginx.
func (s *shops) serveBehindNginx(ctx context.Context, one *shop) (*server, error) {
	address, err := ports.Address()
	if err != nil {
		return nil, err
	}
	name := one.argv[1] + "-shop"
	application, err := s.b.serve(name, nil, slices.Concat(one.argv, []string{"serve", address})...)
	if err != nil {
		return nil, err
	}
	s.stopOnClose(application)
	if err := application.until(ctx, "the shop on "+one.name, func() bool { return servesShop(address) }); err != nil {
		return nil, err
	}
	nginx, front, err := s.b.startNginx(name, "env", balancerConfig, "server "+address+";")
	if err != nil {
		return nil, err
	}
	s.stopOnClose(nginx)
	one.address = front
	return nginx, nginx.until(ctx, "nginx in front of the shop on "+one.name, func() bool { return servesShop(front) })
}

// servesShop reports whether the server at address responds with a page.
func servesShop(address string) bool {
	client := http.Client{Timeout: 30 * time.Second}
	_, ok := readResponse(client.Get("http://" + address))
	return ok
}
