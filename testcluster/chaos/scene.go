package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/chaos/history"
)

// scenario is a cluster under load, together with the test applications of one run. Its methods may be called
// concurrently, provided that only one goroutine operates on each node.
type scenario struct {
	*testcluster.Cluster
	opts     Options
	plan     Plan
	dir      string // directory for this run's files
	work     workload
	topology topology
	extras   []*testcluster.Node // the topology's extras; the cluster's Nodes are only its hosts
	file     *history.File
	hosts    map[*testcluster.Node]*host
	services []*testcluster.Service
	store    *store   // nil if there is no archive
	standby  *standby // nil if no replica follows the archive
	watched  *watch
	mirrors  *mirrors
	visitors *visitors // nil unless the workload uses the proxy
	// baselineReaders read a database that lsnode does not manage, to measure the read delays that the machine
	// itself causes. The key is the kind of client: "go", "shell" or "python".
	baselineReaders map[string]*app.Child
	baselineWriter  *app.Child // writer of the database that baselineReaders read
	writerFlags     []string   // extra flags for the writers
}

// host holds the applications that run alongside one node.
type host struct {
	writers    []*app.Child          // the workload's writers, grouped by database
	unrecorded []*app.Child          // applications that keep no commit log, such as the checkpointer
	probers    map[string]*app.Child // applications that record when the node accepts writes, by database
	readers    map[string]*app.Child // applications that read the node's databases, by database name
	// strays counts the writers that the test has started on this host to write directly to a follower's
	// replica.
	strays int
}

// setup holds the settings that a fault may adjust before the cluster is created.
type setup struct {
	testcluster.Options
	dir         string                // directory for the run's files
	err         error                 // set if the requested setup failed
	services    []testcluster.Service // external services, such as NATS or S3
	store       *store                // the archive's S3 server, if any
	writerFlags []string              // extra flags for the writers
	bytes       int64                 // bytes to add to each database before the start, to slow down its first download
	idle        []string              // databases that no application uses
}

// worker returns the numeric ID of a writer application. The ID encodes the writer's node, the index of its
// database, and its index k among that database's writers.
func (s *scenario) worker(n *testcluster.Node, database, k int) int64 {
	return int64(s.index(n)+1)*1000 + int64(database)*100 + int64(k) + 1
}

// nodeOf returns the node that runs the writer with the given ID.
func (s *scenario) nodeOf(worker int64) *testcluster.Node { return s.Nodes[worker/1000-1] }

// hostNumber returns the number of a node's host in the network.
func (s *scenario) hostNumber(n *testcluster.Node) int { return s.index(n) + 1 }

func (s *scenario) index(n *testcluster.Node) int { return slices.Index(s.members(), n) }

// sendsSQL reports whether the writer with the given ID sends its SQL to the cluster instead of writing to
// the local file.
func (s *scenario) sendsSQL(worker int64) bool {
	k := int(worker%100) - 1
	return k < len(s.work.writers) && s.work.writers[k].sendsSQL
}

// library returns the path of lsnode.so, the SQLite extension that some writers load.
func (s *scenario) library() string   { return filepath.Join(s.dir, "lsnode.so") }
func (s *scenario) tokenFile() string { return filepath.Join(s.dir, "cluster.token") }

// httpAddresses returns the comma-separated HTTP addresses of all nodes, as reachable from other hosts.
func (s *scenario) httpAddresses() string {
	var all []string
	for _, n := range s.Nodes {
		all = append(all, s.Network.Address(s.hostNumber(n))+":7480")
	}
	return strings.Join(all, ",")
}

func (s *scenario) recordPath(database string, worker int64) string {
	return filepath.Join(s.dir, fmt.Sprintf("commits-%s-%d", database, worker))
}

func (s *scenario) observationsPath(kind, database string, n *testcluster.Node) string {
	if n == nil {
		return filepath.Join(s.dir, fmt.Sprintf("%s-bare-%s", kind, database))
	}
	return filepath.Join(s.dir, fmt.Sprintf("%s-%s-%s", kind, database, n.Name))
}

// startLoad starts all applications and waits until every reader has read and a writer has committed.
func (s *scenario) startLoad(ctx context.Context) error {
	s.hosts = map[*testcluster.Node]*host{}
	if s.work.sendsSQL() {
		if _, err := s.Nodes[0].Exec(ctx, "extension", "-o", s.library()); err != nil {
			return err
		}
	}
	if err := s.startBaseline(); err != nil {
		return err
	}
	for _, n := range s.Nodes {
		s.hosts[n] = &host{probers: map[string]*app.Child{}, readers: map[string]*app.Child{}}
		if err := errors.Join(s.startWriters(n), s.startProbers(n), s.startReaders(n)); err != nil {
			return err
		}
	}
	for _, n := range s.extras {
		s.hosts[n] = &host{readers: map[string]*app.Child{}}
		if err := s.startReaders(n); err != nil {
			return err
		}
	}
	for _, n := range s.members() {
		for name, reader := range s.hosts[n].readers {
			if _, err := reader.WaitFor(ctx, "the first read of "+name,
				func(r app.Report) bool { return r.Count > 0 }); err != nil {
				return err
			}
		}
	}
	return s.awaitWrites(ctx)
}

// rate divides a rate in operations per second by Options.RateDivisor, and formats the result as a flag value.
// The result is at least 1.
func (s *scenario) rate(most int) string { return fmt.Sprint(max(1, most/max(1, s.opts.RateDivisor))) }

// startWriters starts or restarts a node's writers.
func (s *scenario) startWriters(n *testcluster.Node) error {
	h := s.hosts[n]
	h.writers, h.unrecorded = nil, nil
	if s.work.startServer != nil {
		c, err := s.work.startServer(s, n)
		if err != nil {
			return err
		}
		h.unrecorded = append(h.unrecorded, c)
	}
	for d, name := range s.Databases {
		for k, w := range s.work.writers {
			worker := s.worker(n, d, k)
			args := append([]string{"--db", n.DB(name), "--reopen", "--retry", "15ms", "--every", "10ms",
				"--rate", s.rate(w.rate), "--worker", fmt.Sprint(worker), "--seed", fmt.Sprint(s.plan.Seed), "--oracle",
				s.recordPath(name, worker)}, slices.Concat(w.args, s.writerFlags)...)
			switch {
			case w.sync:
				args = append(args, "--ack", fmt.Sprintf("http://%s/v1/databases/%s/sync?timeout=1s", n.HTTP, name))
			case w.sendsSQL && w.app == "exec":
				args = append(args, "--extension", s.library())
			case w.sendsSQL:
				args = append(args, "--url", s.httpAddresses(), "--token-file", s.tokenFile())
			}
			c, err := n.Space.Launcher(s.Apps).Start(w.app, args...)
			if err != nil {
				return err
			}
			h.writers = append(h.writers, c)
		}
		for _, w := range s.work.unrecorded {
			c, err := s.Apps.Start(w.app, append([]string{"--db", n.DB(name), "--reopen", "--rate", s.rate(w.rate)},
				slices.Concat(w.args, s.writerFlags)...)...)
			if err != nil {
				return err
			}
			h.unrecorded = append(h.unrecorded, c)
		}
	}
	return nil
}

// startProbers starts or restarts a node's probers, which record when the node accepts writes.
func (s *scenario) startProbers(n *testcluster.Node) error {
	for _, name := range s.Databases {
		c, err := s.Apps.Start("prober", "--db", n.DB(name), "--intervals", s.observationsPath("windows", name, n),
			"--rate", fmt.Sprint(cmp.Or(s.work.probeRate, 120)/len(s.Databases)), "--every", "10ms")
		if err != nil {
			return err
		}
		s.hosts[n].probers[name] = c
	}
	return nil
}

// startReaders starts a node's readers. If a replica does not exist yet, its reader waits for it.
func (s *scenario) startReaders(n *testcluster.Node) error {
	for _, name := range s.Databases {
		if !s.stores(n, name) {
			continue
		}
		c, err := s.Apps.Start("reader", "--db", n.DB(name), "--looks", s.observationsPath("looks", name, n), "--forward=false",
			"--reopen", "--client", s.client(n), "--rate", s.rate(75/len(s.Databases)), "--fresh", "50")
		if err != nil {
			return err
		}
		s.hosts[n].readers[name] = c
	}
	return nil
}

// clients lists the SQLite clients that readers use.
var clients = []string{"go", "shell", "python"}

// client returns the SQLite client for a node's readers. Nodes are assigned the clients in turn.
func (s *scenario) client(n *testcluster.Node) string { return clients[s.index(n)%len(clients)] }

// startBaseline starts readers and a writer on a database that lsnode does not manage. Their delays show
// how much latency the machine itself causes.
func (s *scenario) startBaseline() (err error) {
	s.baselineReaders = map[string]*app.Child{}
	path := filepath.Join(s.dir, "bare.db")
	if err := app.Prepare(path, s.Accounts); err != nil {
		return err
	}
	if s.baselineWriter, err = s.Apps.Start("bank", "--db", path, "--rate", s.rate(100)); err != nil {
		return err
	}
	for _, client := range clients {
		s.baselineReaders[client], err = s.Apps.Start("reader", "--db", path, "--looks", s.observationsPath("looks", client, nil),
			"--client", client, "--rate", s.rate(50), "--fresh", "50")
		if err != nil {
			return err
		}
	}
	return nil
}

// firstWriters returns writers[0] of each node. Every workload starts its list with an application that commits
// directly to the local file. A commit by that application therefore shows that the node accepts writes.
func (s *scenario) firstWriters() map[*testcluster.Node]*app.Child {
	all := map[*testcluster.Node]*app.Child{}
	for _, n := range s.Nodes {
		all[n] = s.hosts[n].writers[0]
	}
	return all
}

// awaitWrites waits until an application makes a new commit on any node. After every five seconds without a
// commit, it restarts nodes that have exited and waits until the followers stream from a primary. Nodes can
// exit on a busy machine, because the guard process kills an lsnode that appears stalled.
func (s *scenario) awaitWrites(ctx context.Context) error {
	since := app.Clock()
	for {
		part, cancel := context.WithTimeout(ctx, 5*time.Second)
		_, _, err := testcluster.Heir(part, s.firstWriters(), nil, since)
		cancel()
		if err == nil {
			return nil
		}
		if err := errors.Join(ctx.Err(), s.settle(ctx)); err != nil {
			return fmt.Errorf("nobody can write: %w", err)
		}
	}
}

// killHost kills lsnode, its child processes and the applications on a node's host, as a power failure would.
// Only the test's readers survive and keep reading the host's databases.
func (s *scenario) killHost(n *testcluster.Node) {
	h := s.hosts[n]
	for _, prober := range h.probers { // first, or a busy machine lets them write on a dead host beside the next primary
		prober.Kill()
	}
	n.Crash()
	for _, c := range slices.Concat(h.writers, h.unrecorded) {
		c.Kill()
	}
}

// startHost restarts lsnode on a host and waits until it serves the workload's databases. Only then does it
// start the applications that write, like a supervisor with ordered startup.
func (s *scenario) startHost(ctx context.Context, n *testcluster.Node) error {
	if err := s.StartNode(n); err != nil {
		return err
	}
	if err := s.awaitServing(ctx, n); err != nil {
		return err
	}
	return errors.Join(s.startWriters(n), s.startProbers(n))
}

// awaitServing waits until a node reports each of the workload's databases in state "primary" or "streaming".
// It returns an error if the node exits first.
func (s *scenario) awaitServing(ctx context.Context, n *testcluster.Node) error {
	_, err := n.WaitFor(ctx, "its databases in hand", func(st testcluster.Status) bool {
		for _, name := range s.Databases {
			if state := st.Database(name).State; state != "primary" && state != "streaming" {
				return false
			}
		}
		return true
	})
	return err
}

// pauseWriters suspends a node's writers with SIGSTOP until resumeWriters is called.
func (s *scenario) pauseWriters(n *testcluster.Node) {
	for _, c := range append(s.hosts[n].writers, s.hosts[n].unrecorded...) {
		c.Pause()
	}
}

func (s *scenario) resumeWriters(n *testcluster.Node) {
	for _, c := range append(s.hosts[n].writers, s.hosts[n].unrecorded...) {
		c.Resume()
	}
}

// awaitFenced waits until a node has rejected a new test write to each of the workload's databases. It returns
// the current [app.Clock] time.
func (s *scenario) awaitFenced(ctx context.Context, n *testcluster.Node) (int64, error) {
	for name, p := range s.hosts[n].probers {
		before := p.Last().Refused
		if _, err := p.WaitFor(ctx, "a refusal of "+name+" on "+n.Name,
			func(r app.Report) bool { return r.Refused > before }); err != nil {
			return 0, err
		}
	}
	return app.Clock(), nil
}

// settle waits until one node is primary and the others stream from it. Meanwhile it restarts nodes that have
// exited, as a supervisor would, and records each restart in the run's history file.
func (s *scenario) settle(ctx context.Context) error {
	for {
		for _, n := range s.Nodes {
			if n.Running() {
				continue
			}
			why := fmt.Sprint(n.WaitExit(ctx))
			s.file.Restart(history.Restart{Node: n.Name, At: app.Clock(), Why: why + ": " + lastLine(n.LogTail(2000))})
			if err := s.StartNode(n); err != nil {
				return err
			}
		}
		part, cancel := context.WithTimeout(ctx, 3*time.Second)
		err := s.WaitSettled(part)
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
	}
}

func lastLine(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return lines[len(lines)-1]
}

// stopWriters stops all writers. It records a problem in the history for each writer that failed or exited
// abnormally.
func (s *scenario) stopWriters() {
	for n, h := range s.hosts {
		for _, c := range append(h.writers, h.unrecorded...) {
			c.Resume()
			if r, err := c.Finish(); err != nil {
				s.file.Problem(fmt.Sprintf("the application %s on %s: %v", r.App, n.Name, err))
			}
		}
	}
}

// stopObservers stops the test processes that read the databases or test whether they are writable. It returns
// the readers' errors by node and database.
//
// The entry for the nil node holds errors from the baseline readers, which read a database without lsnode.
// Those errors are keyed by SQLite client.
func (s *scenario) stopObservers() map[*testcluster.Node]map[string]string {
	readErrors := map[*testcluster.Node]map[string]string{nil: {}}
	for client, c := range s.baselineReaders {
		if _, err := c.Finish(); err != nil {
			readErrors[nil][client] = err.Error()
		}
	}
	for n, h := range s.hosts {
		readErrors[n] = map[string]string{}
		for name, c := range h.probers {
			c.Resume()
			if _, err := c.Finish(); err != nil {
				s.file.Problem(fmt.Sprintf("the prober of %s on %s: %v", name, n.Name, err))
			}
		}
		for name, c := range h.readers {
			if _, err := c.Finish(); err != nil {
				readErrors[n][name] = err.Error()
			}
		}
	}
	return readErrors
}

// close stops all remaining processes and proxies.
func (s *scenario) close() error {
	for _, h := range s.hosts {
		for _, c := range slices.Concat(h.writers, h.unrecorded, slices.Collect(maps.Values(h.probers)),
			slices.Collect(maps.Values(h.readers))) {
			c.Kill()
		}
	}
	for _, c := range s.baselineReaders {
		c.Kill()
	}
	if s.baselineWriter != nil {
		s.baselineWriter.Kill()
	}
	s.killStandby()
	s.Nodes, s.extras = s.members(), nil
	err := s.Cluster.Close()
	if s.store != nil {
		for _, p := range s.store.proxies {
			err = errors.Join(err, p.Close())
		}
	}
	for _, service := range s.services {
		service.Kill()
	}
	return err
}

// remove deletes all of the run's files except its history.
func (s *scenario) remove() error {
	entries, err := os.ReadDir(s.dir)
	for _, e := range entries {
		if e.Name() != historyName {
			err = errors.Join(err, os.RemoveAll(filepath.Join(s.dir, e.Name())))
		}
	}
	return err
}
