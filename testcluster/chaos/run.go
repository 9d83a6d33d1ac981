package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/chaos/history"
)

// historyName is the name of the history file in a run's directory.
const historyName = "history.jsonl"

// These timeouts only abort a run that hangs. They are generous so that a busy machine does not cause
// failures.
const (
	startTimeout    = 5 * time.Minute // for the cluster to start
	faultTimeout    = 5 * time.Minute // for one injection, including the wait for its effects
	healTimeout     = 5 * time.Minute // for the cluster to recover
	convergeTimeout = 5 * time.Minute // for the replicas to converge after writes stop
)

// Result is the outcome of running a plan.
type Result struct {
	Plan     Plan            `json:"plan"`
	Dir      string          `json:"dir"` // directory that contains the history
	Took     time.Duration   `json:"took"`
	Problems []string        `json:"problems"`
	Figures  history.Figures `json:"figures"`
}

// Run executes a plan and checks its history file. The result lists the violations, and also failures to start
// the cluster or to inject a fault. An error means that the run could not be set up, checked or cleaned up. Run
// requires root.
func Run(ctx context.Context, o Options, p Plan) (result Result, err error) {
	if o.Span == 0 {
		o.Span = 6 * time.Second
	}
	began := time.Now()
	result = Result{Plan: p, Dir: filepath.Join(o.Dir, fmt.Sprintf("%s-%s-%s-%x", p.Workload, p.Fault, p.Topology, p.Seed))}
	defer func() { result.Took = time.Since(began) }()
	work, workErr := find(workloads, p.Workload)
	fault, faultErr := find(faults, p.Fault)
	if err := errors.Join(workErr, faultErr); err != nil {
		return result, fmt.Errorf("run %s: %w", p, err)
	}
	s, err := newScenario(o, p, result.Dir, work, fault)
	if err != nil {
		return result, fmt.Errorf("run %s: %w", p, err)
	}
	if err := s.run(ctx, fault); err != nil {
		s.file.Problem(err.Error())
	}
	if err := errors.Join(s.close(), s.file.Close()); err != nil {
		return result, fmt.Errorf("run %s: %w", p, err)
	}
	verdict, err := Check(filepath.Join(result.Dir, historyName))
	if err != nil {
		return result, fmt.Errorf("run %s: %w", p, err)
	}
	result.Problems, result.Figures = verdict.Problems, verdict.Figures
	if len(result.Problems) == 0 && !o.Keep {
		err = s.remove()
	}
	return result, err
}

// Check checks the history file at path, appends the verdict to the file, and returns the verdict.
func Check(path string) (history.Verdict, error) {
	h, err := history.Read(path)
	if err != nil {
		return history.Verdict{}, err
	}
	v := history.Verdict{Problems: history.Check(h), Figures: history.Measure(h)}
	return v, history.Append(path, v)
}

// CheckAll rechecks the history in every subdirectory of dir and returns the results.
func CheckAll(dir string) (results []Result, err error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*", historyName))
	if err != nil {
		return nil, fmt.Errorf("find histories in %s: %w", dir, err)
	}
	for _, path := range paths {
		h, err := history.Read(path)
		if err != nil {
			return nil, err
		}
		v, err := Check(path)
		if err != nil {
			return nil, err
		}
		results = append(results, Result{
			Plan: Plan{Seed: h.Run.Seed, Workload: h.Run.Workload, Fault: h.Run.Fault, Topology: h.Run.Topology},
			Dir:  filepath.Dir(path), Problems: v.Problems, Figures: v.Figures,
		})
	}
	return results, nil
}

// newScenario sets up the cluster and history file for a run, without starting any node.
func newScenario(o Options, p Plan, dir string, work workload, f fault) (*scenario, error) {
	t, topologyErr := find(topologies, p.Topology)
	if err := errors.Join(topologyErr, os.MkdirAll(dir, 0o755)); err != nil {
		return nil, err
	}
	up := &setup{dir: dir, Options: testcluster.Options{Binary: o.Binary, Dir: dir, Apps: o.Apps, Namespace: true,
		Size: t.hosts + len(t.extras), Databases: work.databases}}
	for _, prepare := range []func(*setup, Options){t.prepare, f.prepare} {
		if prepare != nil {
			prepare(up, o)
		}
		if up.err != nil {
			return nil, up.err
		}
	}
	work.databases = up.Databases // the topology may have added one
	s := &scenario{opts: o, plan: p, dir: dir, work: work, topology: t, store: up.store, writerFlags: up.writerFlags}
	run := history.Run{
		Seed: p.Seed, Workload: p.Workload, Fault: p.Fault, Topology: p.Topology, Databases: work.databases,
		Replicas: map[string]int{}, Archived: up.store != nil, Crowded: o.RateDivisor > 1, Began: time.Now(),
	}
	up.Databases = slices.Concat(work.databases, up.idle)
	var err error
	if s.Cluster, err = testcluster.New(up.Options); err != nil {
		return nil, err
	}
	// Some faults add idle databases to the cluster. Leave them out of s.Databases, so that the test neither
	// writes to them nor checks them.
	s.Databases = work.databases
	if err := s.separateExtras(); err != nil {
		return nil, errors.Join(err, s.close())
	}
	for _, name := range s.Databases {
		run.Replicas[name] = len(s.holders(name)) - len(s.Nodes)
	}
	for _, n := range s.Nodes {
		run.Nodes = append(run.Nodes, n.Name)
		if work.sendsSQL() {
			n.Args = append(n.Args, "--extension")
			n.HTTP = "0.0.0.0:7480" // listen on all interfaces, because writers on other hosts send SQL to this node
		}
		if work.proxied {
			err = errors.Join(err, prepareTenants(n))
		}
	}
	for i, service := range up.services {
		service.LogFile = filepath.Join(dir, fmt.Sprintf("service-%d.log", i+1))
		if s.store == nil || !s.store.onLoopback {
			service.Space = s.Network.Hub()
		}
		s.services = append(s.services, &service)
	}
	err = errors.Join(err, s.startProxies(), s.grow(up.bytes))
	if err == nil {
		s.file, err = history.Create(filepath.Join(dir, historyName), run)
	}
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

// grow adds about the given number of bytes to each database before the cluster starts.
func (s *scenario) grow(bytes int64) error {
	for _, name := range s.Databases {
		if bytes == 0 {
			return nil
		}
		c, err := app.Open(s.Nodes[0].DB(name), app.Settings{Create: true})
		if err != nil {
			return err
		}
		err = c.Exec(`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<?)
			INSERT INTO item(n, body) SELECT i, hex(randomblob(50000)) FROM n`, max(1, bytes/100_000))
		if err := errors.Join(err, c.Close()); err != nil {
			return fmt.Errorf("grow %s: %w", name, err)
		}
	}
	return nil
}

// run starts the cluster and the load, and injects the fault repeatedly. It then adds the final state of the
// databases to the run's history file.
func (s *scenario) run(ctx context.Context, f fault) error {
	up, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for _, n := range s.Nodes {
		n.Args = append(n.Args, "--changes", s.Databases[0]) // for the mirrors
	}
	if err := s.startCluster(up); err != nil {
		return err
	}
	s.watched = startWatch(ctx, s.members(), s.file)
	defer s.watched.end()
	if err := s.startLoad(up); err != nil {
		return fmt.Errorf("start load: %w", err)
	}
	s.mirrors = s.startMirrors(ctx)
	defer s.mirrors.end()
	if err := s.startStandby(up); err != nil {
		return err
	}
	s.visitors = s.startVisitors(ctx)
	defer s.visitors.end()
	if err := s.visitors.observeCalm(ctx); err != nil {
		return err
	}
	rng := rand.New(rand.NewPCG(s.plan.Seed, 2))
	if s.work.proxied {
		if err := s.injectOnce(ctx, fault{name: "failed-signup", inject: (*injector).failSignup}, rng); err != nil {
			return errors.Join(err, s.collect(ctx))
		}
	}
	for end := time.Now().Add(s.opts.Span); time.Now().Before(end); {
		if err := s.injectOnce(ctx, f, rng); err != nil {
			return errors.Join(err, s.collect(ctx))
		}
	}
	return errors.Join(s.visitors.observeCalm(ctx), s.collect(ctx))
}

// startCluster starts the external services and all members.
func (s *scenario) startCluster(ctx context.Context) error {
	for _, service := range s.services {
		if err := service.Start(); err != nil {
			return err
		}
	}
	if err := s.awaitStore(ctx); err != nil {
		return err
	}
	if err := s.Start(ctx); err != nil {
		return fmt.Errorf("start: %w", err)
	}
	if err := s.configurePeers(); err != nil {
		return err
	}
	if err := s.startExtras(ctx); err != nil {
		return fmt.Errorf("start: %w", err)
	}
	return nil
}

// configurePeers gives every node the cluster token and the addresses of all other hosts, so that any node,
// including the first, can rejoin after losing its disk.
func (s *scenario) configurePeers() error {
	token, err := os.ReadFile(filepath.Join(s.Nodes[0].DataDir, "cluster.token"))
	if err != nil {
		return fmt.Errorf("keep token: %w", err)
	}
	if err := os.WriteFile(s.tokenFile(), token, 0o600); err != nil {
		return fmt.Errorf("keep token: %w", err)
	}
	for _, n := range s.members() {
		n.TokenFile, n.Peers = s.tokenFile(), nil
		for _, m := range s.Nodes {
			if m != n {
				n.Peers = append(n.Peers, m.Listen)
			}
		}
	}
	return nil
}

// injectOnce injects the fault once, then waits until the cluster has recovered and an application commits.
func (s *scenario) injectOnce(ctx context.Context, f fault, rng *rand.Rand) (err error) {
	part, cancel := context.WithTimeout(ctx, faultTimeout)
	defer cancel()
	a := &injector{scenario: s, ctx: part, rng: rng}
	if err := a.pause(0, 300*time.Millisecond); err != nil {
		return err
	}
	if s.topology.ready != nil {
		if err := s.topology.ready(a); err != nil {
			return fmt.Errorf("before the fault: %w", err)
		}
	}
	if s.topology.beside != nil {
		beside, ended := a.fork(part), make(chan error, 1)
		go func() { ended <- s.topology.beside(beside) }()
		defer func() { err = errors.Join(err, <-ended) }()
	}
	if err := f.inject(a); err != nil {
		return fmt.Errorf("fault %s: %w", f.name, err)
	}
	over := time.Now()
	after, cancel := context.WithTimeout(ctx, healTimeout)
	defer cancel()
	if err := s.settle(after); err != nil {
		return fmt.Errorf("after the fault: %w", err)
	}
	a.closeExceptions()
	s.file.Healed(history.Healed{Took: time.Since(over)})
	return s.awaitWrites(after)
}
