package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/testcluster"
)

// siteKind is one way in which an application connects to its database.
type siteKind struct {
	name      string
	mode      string // the --mode of the "site" test application
	extension bool   // it loads lsnode.so
	auto      bool   // it runs with --exec-restart auto
	restarts  bool   // a promotion restarts it
}

var siteKinds = []siteKind{
	{name: "default settings", mode: "pool", restarts: true},
	{name: "connects per request", mode: "request", auto: true},
	{name: "loads lsnode.so", mode: "pool", extension: true, auto: true},
	{name: "keeps plain connections", mode: "pool", auto: true, restarts: true},
}

// primaryChange is an event that moves the primary role.
type primaryChange struct {
	name      string
	stopsHost bool // the old primary's proxy goes away, so no client writes or reads through it
	planned   bool // no request may fail
	do        func(context.Context, *testcluster.Cluster, *testcluster.Node) error
}

// primaryChanges run in this order on one cluster. The lost host comes last, because it does not return.
var primaryChanges = []primaryChange{
	{"switchover", false, true, func(ctx context.Context, _ *testcluster.Cluster, n *testcluster.Node) error {
		_, err := n.Run(ctx, "switchover")
		return err
	}},
	{"reboot", true, true, func(_ context.Context, c *testcluster.Cluster, n *testcluster.Node) error {
		// A node that had to kill its application exits with that status, and its host reboots all the same.
		err := n.Terminate(time.Minute)
		if _, exited := errors.AsType[*exec.ExitError](err); exited {
			logf("application: %v", err)
		} else if err != nil {
			return err
		}
		return c.StartNode(n)
	}},
	// The link goes down first, so that the other hosts get no TCP resets.
	{"host lost", true, false, func(_ context.Context, c *testcluster.Cluster, n *testcluster.Node) error {
		err := c.Network.Unplug(1 + slices.Index(c.Nodes, n))
		n.Crash()
		return err
	}},
}

// writeAim returns the limit for the longest wait for a write.
func (c primaryChange) writeAim(k siteKind, startTime time.Duration) time.Duration {
	limit := 500 * time.Millisecond
	if k.restarts {
		limit = startTime + time.Second
	}
	if !c.planned {
		limit += 2 * time.Second
	}
	return limit
}

// application measures how long the users of a supervised application wait when the primary changes. It covers the
// binary's defaults, and each kind of connection under --exec-restart auto.
func (b *bench) application(ctx context.Context) error {
	changes, noNetwork := primaryChanges, testcluster.NetworkMissing()
	if noNetwork != "" {
		b.skip("host lost", noNetwork)
		changes = changes[:len(changes)-1]
	}
	results := make([][][]waits, len(siteKinds)) // by kind, round and change
	err := b.rounds(len(siteKinds), func(_, i int) error {
		got, err := b.changePrimaries(ctx, siteKinds[i], changes, noNetwork == "")
		if err != nil {
			return fmt.Errorf("%s: %w", siteKinds[i].name, err)
		}
		results[i] = append(results[i], got)
		return nil
	})
	for i, k := range siteKinds {
		if len(results[i]) == 0 {
			continue
		}
		for j, c := range changes {
			add := func(what, unit string, value func(waits) float64, aims ...aim) {
				rounds := each(results[i], func(round []waits) float64 { return value(round[j]) })
				b.add(medianFigure(fmt.Sprintf("%s, %s: %s", k.name, c.name, what), unit, rounds, aims...))
			}
			add("longest wait for a write", "s", func(w waits) float64 { return w.write.Seconds() },
				atMost("max", c.writeAim(k, b.AppStart).Seconds()))
			add("longest wait for a read", "s", func(w waits) float64 { return w.read.Seconds() }, atMost("max", 1))
			var noFailure []aim
			if c.planned {
				noFailure = []aim{atMost("max", 0)}
			}
			add("failed", "requests", func(w waits) float64 { return float64(w.failed) }, noFailure...)
		}
	}
	return err
}

// siteCluster is a cluster whose nodes each supervise the "site" test application behind their proxy.
type siteCluster struct {
	*testcluster.Cluster
	proxies, sites map[*testcluster.Node]string // addresses in the nodes' network namespaces
}

// changePrimaries starts a cluster for one kind of application, and measures each change once.
func (b *bench) changePrimaries(ctx context.Context, k siteKind, changes []primaryChange, namespace bool) (all []waits, err error) {
	c, err := b.cluster("cluster", testcluster.Options{Namespace: namespace})
	if err != nil {
		return nil, err
	}
	defer func() {
		if err = errors.Join(err, closeSites(c)); err == nil {
			err = os.RemoveAll(c.Dir)
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, time.Duration(1+len(changes))*(runTimeout+2*b.AppStart))
	defer cancel()
	s, err := b.startSites(ctx, c, k)
	if err != nil {
		return nil, err
	}
	for _, change := range changes {
		w, err := s.measure(ctx, change)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", change.name, err)
		}
		logf("%s: %s, %s: %v", b.part, k.name, change.name, w)
		all = append(all, w)
	}
	return all, nil
}

// closeSites ends a cluster with its applications.
func closeSites(c *testcluster.Cluster) error {
	for _, n := range c.Nodes {
		n.Crash() // Close would leave the applications to their guards, which it kills.
	}
	return c.Close()
}

// startSites configures the nodes to run the application, and starts them.
func (b *bench) startSites(ctx context.Context, c *testcluster.Cluster, k siteKind) (*siteCluster, error) {
	s := &siteCluster{c, map[*testcluster.Node]string{}, map[*testcluster.Node]string{}}
	command := slices.Concat([]string{"env"}, b.apps.Env, []string{b.apps.Path}, b.apps.Args,
		[]string{"site", "--mode", k.mode, "--start-time", b.AppStart.String()})
	flags := []string{"--exec-supervise", "--exec-on", "always"}
	if k.auto {
		flags = append(flags, "--exec-restart", "auto")
	}
	if k.extension {
		library, err := b.extension(ctx, c)
		if err != nil {
			return nil, err
		}
		command, flags = append(command, "--extension", library), append(flags, "--extension")
	}
	for _, n := range c.Nodes {
		addresses, err := freeAddresses(2)
		if err != nil {
			return nil, err
		}
		s.proxies[n], s.sites[n] = addresses[0], addresses[1]
		script := "exec"
		for _, word := range slices.Concat(command, []string{"--db", n.DB(testcluster.DatabaseName), "--listen", s.sites[n]}) {
			script += " '" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
		n.Args = slices.Concat(n.Args, flags, []string{"--proxy", s.proxies[n] + "=" + s.sites[n], "--exec", script})
	}
	if err := c.Start(ctx); err != nil {
		return nil, err
	}
	return s, s.awaitSites(ctx)
}

// awaitSites waits until the cluster has settled and the application responds on every running node.
func (s *siteCluster) awaitSites(ctx context.Context) error {
	if err := s.WaitSettled(ctx); err != nil {
		return err
	}
	for _, n := range s.Nodes {
		direct := newBrowser(n.Dial, s.sites[n])
		for n.Running() {
			err := direct.send(ctx, "GET")
			if err == nil {
				break
			}
			if !backoff.Sleep(ctx, 100*time.Millisecond) {
				return fmt.Errorf("wait for the application on %s: %w", n, err)
			}
		}
		direct.client.CloseIdleConnections()
	}
	return nil
}

// siteCalm is how long the clients run before a change, and after the cluster has recovered from it. It exceeds the
// second that nodes take to announce the state of their applications.
const siteCalm = 2 * time.Second

// measure causes one change of primary under load, and returns the waits until all applications serve again.
func (s *siteCluster) measure(ctx context.Context, change primaryChange) (waits, error) {
	primary, err := s.WaitPrimary(ctx)
	if err != nil {
		return waits{}, err
	}
	load := newSiteLoad(ctx)
	defer load.stop()
	for _, n := range s.Nodes {
		if err := load.openStream(newBrowser(n.Dial, s.proxies[n])); err != nil {
			return waits{}, fmt.Errorf("open an event stream on %s: %w", n, err)
		}
		if n != primary || !change.stopsHost {
			load.repeat(newBrowser(n.Dial, s.proxies[n]), "POST")
			load.repeat(newBrowser(n.Dial, s.proxies[n]), "GET")
		}
	}
	backoff.Sleep(ctx, siteCalm)
	if err := load.awaitSuccess(); err != nil {
		return waits{}, fmt.Errorf("before the change: %w", err)
	}
	load.take()
	if err := change.do(ctx, s.Cluster, primary); err != nil {
		return waits{}, err
	}
	if err := errors.Join(s.awaitSites(ctx), load.awaitSuccess()); err != nil {
		return waits{}, err
	}
	backoff.Sleep(ctx, siteCalm) // A restart may begin after the first write has succeeded.
	if err := errors.Join(s.awaitSites(ctx), load.awaitSuccess()); err != nil {
		return waits{}, err
	}
	if now, err := s.WaitPrimary(ctx); err != nil || now == primary {
		return waits{}, errors.Join(fmt.Errorf("no other node has replaced %s as primary", primary), err)
	}
	return load.take(), nil
}
