package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/shellword"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/ports"
)

// releaseKind is one way in which a release differs from the previous one.
type releaseKind struct {
	name     string
	migrates bool // it adds a column
	exits    bool // it exits at the end of its start
}

// releaseKinds are deployed in this order on one host.
var releaseKinds = []releaseKind{{name: "new code"}, {name: "migration", migrates: true}, {name: "broken release", exits: true}}

// deploys measures how long the users of a supervised application wait in a deploy, with one port and with two.
func (b *bench) deploys(ctx context.Context) error {
	setups := []string{"one port", "two ports"}
	results := make([][][]waits, len(setups)) // by setup, round and kind of release
	err := b.rounds(len(setups), func(_, i int) error {
		got, err := b.deployReleases(ctx, i == 1)
		if err != nil {
			return fmt.Errorf("%s: %w", setups[i], err)
		}
		results[i] = append(results[i], got)
		return nil
	})
	for i, setup := range setups {
		if len(results[i]) == 0 {
			continue
		}
		for j, k := range releaseKinds {
			add := func(what, unit string, value func(waits) float64, aims ...aim) {
				rounds := each(results[i], func(round []waits) float64 { return value(round[j]) })
				b.add(medianFigure(fmt.Sprintf("%s, %s: %s", setup, k.name, what), unit, rounds, aims...))
			}
			var prompt, promptWrite, noFailure []aim
			if i == 1 {
				prompt, noFailure = []aim{atMost("max", 1)}, []aim{atMost("max", 0)}
			}
			if !k.migrates {
				promptWrite = prompt
			}
			add("longest wait for a write", "s", func(w waits) float64 { return w.write.Seconds() }, promptWrite...)
			add("longest wait for a read", "s", func(w waits) float64 { return w.read.Seconds() }, prompt...)
			add("failed", "requests", func(w waits) float64 { return float64(w.failed) }, noFailure...)
		}
	}
	return err
}

// deployedSite is one host that supervises the "site" test application. Its --exec runs a script, which each deploy replaces.
type deployedSite struct {
	b        *bench
	node     *testcluster.Node
	script   string // the script's path
	proxy    string // the proxy's address
	port     int    // the application's first port
	twoPorts bool
}

// deployReleases starts a host, and measures the deploy of each kind of release once.
func (b *bench) deployReleases(ctx context.Context, twoPorts bool) (all []waits, err error) {
	c, err := b.cluster("cluster", testcluster.Options{Size: 1})
	if err != nil {
		return nil, err
	}
	defer func() {
		if err = errors.Join(err, closeSites(c)); err == nil {
			err = os.RemoveAll(c.Dir)
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, 4*(runTimeout+2*b.AppStart))
	defer cancel()
	s := &deployedSite{b: b, node: c.Nodes[0], script: filepath.Join(c.Dir, "release.sh"), twoPorts: twoPorts}
	if err := s.configure(); err != nil {
		return nil, err
	}
	if err := c.Start(ctx); err != nil {
		return nil, err
	}
	load := newSiteLoad(ctx)
	defer load.stop()
	load.repeat(newBrowser(s.node.Dial, s.proxy), "POST")
	load.repeat(newBrowser(s.node.Dial, s.proxy), "GET")
	for _, k := range releaseKinds {
		w, err := s.measure(ctx, load, k)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", k.name, err)
		}
		logf("%s: two ports %t, %s: %v", b.part, twoPorts, k.name, w)
		all = append(all, w)
	}
	return all, nil
}

// configure sets the node's flags, and installs a working release.
func (s *deployedSite) configure() (err error) {
	if s.proxy, err = ports.Address(); err != nil {
		return err
	}
	if s.port, err = ports.Pair(); err != nil {
		return err
	}
	target := fmt.Sprint("127.0.0.1:", s.port)
	if s.twoPorts {
		target += fmt.Sprint("-", s.port+1)
	}
	s.node.Args = slices.Concat(s.node.Args,
		[]string{"--exec-supervise", "--proxy", s.proxy + "=" + target, "--exec", ". " + shellword.Quote(s.script)})
	return s.install(releaseKind{})
}

// install writes a release's script. Every release calls "lsnode once", as the manual's recipes do.
func (s *deployedSite) install(k releaseKind) error {
	b, dataDir := s.b, []string{"--data-dir", s.node.DataDir}
	migration := []string{"true"}
	if k.migrates {
		migration = slices.Concat([]string{b.binary, "sql"}, dataDir, []string{testcluster.DatabaseName, "ALTER TABLE item ADD author"})
	}
	once := quoteAll([]string{b.binary, "once", "--every-deploy"}, dataDir, []string{"--"}, migration)
	start := "exec env " + quoteAll(b.apps.Env, []string{b.apps.Path}, b.apps.Args, []string{"site", "--mode", "request",
		"--start-time", b.AppStart.String(), "--db", s.node.DB(testcluster.DatabaseName)}) + fmt.Sprintf(" --listen 127.0.0.1:${PORT:-%d}", s.port)
	if k.exits {
		start = fmt.Sprintf("sleep %f && exit 1", b.AppStart.Seconds())
	}
	return os.WriteFile(s.script, []byte(once+" && "+start+"\n"), 0o644)
}

// quoteAll joins lists of words to a shell command.
func quoteAll(lists ...[]string) string {
	words := slices.Concat(lists...)
	for i, word := range words {
		words[i] = shellword.Quote(word)
	}
	return strings.Join(words, " ")
}

// measure deploys one release under load, and returns the waits until the site serves again.
func (s *deployedSite) measure(ctx context.Context, load *siteLoad, k releaseKind) (waits, error) {
	if err := load.awaitSuccess(); err != nil {
		return waits{}, fmt.Errorf("before the deploy: %w", err)
	}
	backoff.Sleep(ctx, siteCalm)
	load.take()
	if err := s.deploy(ctx, k); err != nil {
		return waits{}, err
	}
	if err := load.awaitSuccess(); err != nil {
		return waits{}, err
	}
	return load.take(), nil
}

// deploy deploys a release. After a failure it takes the way back of "lsnode setup", which restarts nothing with two ports.
func (s *deployedSite) deploy(ctx context.Context, k releaseKind) error {
	if err := s.install(k); err != nil {
		return err
	}
	_, err := s.node.Run(ctx, "restart-app")
	switch {
	case !k.exits:
		return err
	case err == nil:
		return errors.New("the deploy of a release that exits has succeeded")
	case s.twoPorts:
		return s.install(releaseKind{})
	}
	return s.deploy(ctx, releaseKind{})
}
