package life

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/oracle"
)

// These are the cluster configurations, called settings, in which a scenario can run.
const (
	bare     = "bare"
	archived = "archive" // with an archive in a directory
)

var settings = []string{bare, archived}

// Options configures how scenarios are run.
type Options struct {
	Binary     string       // path of the lsnode binary
	Apps       app.Launcher // starts the test applications
	Dir        string       // existing directory for the scenarios' files
	Timing     string       // value of the nodes' --timing flag; empty means auto
	Keep       bool         // Keep the files of scenarios that pass. Those of failed scenarios are always kept.
	OnProgress func(string) // if not nil, receives a progress line after each action has been checked
}

// These timeouts only abort steps that hang. They are generous so that a busy machine does not cause
// failures.
const (
	startTimeout  = 2 * time.Minute
	actionTimeout = 2 * time.Minute
	checkTimeout  = time.Minute
)

// life is one scenario run: a cluster and its expected state.
type life struct {
	*testcluster.Cluster
	opts    Options
	plan    Plan
	dir     string
	setting string
	// rng chooses the next action. While an action runs, rng is a separate generator with that action's own
	// seed. The action's random choices therefore do not depend on earlier actions.
	rng   *rand.Rand
	token string // path of the cluster token file

	writers      map[*testcluster.Node]*app.Child
	workers      int64 // number of writers started so far
	hostsCreated int   // number of hosts created so far
	// ledgers holds the expected commits of each registered database. ledgers[0] always exists and belongs to
	// the main test database, which has a writer process on every node.
	ledgers      []*ledger
	unregistered []*ledger
	deleted      []string              // names that are free because their database was deleted
	backupRows   map[oracle.Key]uint32 // rows in the backup; nil if there is no backup
	migrations   int                   // number of migrations run so far
	registered   int                   // number of additional databases created so far
	paused       bool
	replica      *replica             // replica that is fed from the archive; nil without an archive
	away         *testcluster.Node    // the member that the scenario keeps down on purpose; nil if none
	logs         map[string]*logWatch // warnings seen in each node's log, by log file path
	retained     retained
	brokenSync   error                  // a restore lacked an archived commit, which no failover or retry excuses
	disk         *testcluster.SmallDisk // holds the archive; nil if there is none, or without root
	notes        []string               // unexpected events that are not failures
}

// Result is the outcome of one scenario run.
type Result struct {
	Life    string // The cluster configuration and the actions attempted, in the syntax of [ParseLife].
	Seed    uint64
	Dir     string // directory of the run's files; removed after a passing run unless Options.Keep is set
	Acts    int
	Commits int
	Points  int // number of restores that checked the retention
	Took    time.Duration
	Notes   []string // unexpected events that are not failures
	Fault   error    // why the run or its cleanup failed; nil on success
	Logs    string   // excerpts from the nodes' logs, if the run failed
}

// Run executes one scenario. On failure, Result.Fault describes the error, and Result.Life lists the actions
// attempted until then.
func Run(ctx context.Context, o Options, p Plan) Result {
	began := time.Now()
	l := &life{opts: o, plan: p, rng: rand.New(rand.NewPCG(p.Seed, 1)), setting: p.Setting,
		writers: map[*testcluster.Node]*app.Child{}, logs: map[string]*logWatch{},
		retained: retained{asks: map[*testcluster.Node]time.Duration{}, floor: longRetention}}
	if l.setting == "" {
		l.setting = settings[l.rng.IntN(len(settings))]
	}
	var steps []Step
	var err error
	if l.dir, err = os.MkdirTemp(o.Dir, fmt.Sprintf("life-%d-", p.Seed)); err == nil {
		steps, err = l.run(ctx)
	}
	r := Result{Life: formatLife(l.setting, steps), Seed: p.Seed, Dir: l.dir, Acts: len(steps), Notes: l.notes,
		Points: l.retained.restored}
	for _, b := range l.ledgers {
		r.Commits += len(b.fates)
	}
	if err != nil && l.Cluster != nil {
		r.Logs = l.Logs(4 << 10)
	}
	if l.replica != nil {
		if violation := l.replica.close(); err == nil {
			err = violation
		}
	}
	r.Fault = errors.Join(err, l.close(), l.unmountArchiveDisk(err != nil || o.Keep))
	if r.Fault == nil && !o.Keep {
		r.Fault = os.RemoveAll(l.dir)
	}
	r.Took = time.Since(began)
	return r
}

// run executes the scenario until it ends or first fails, and returns the steps attempted.
func (l *life) run(ctx context.Context) (done []Step, err error) {
	if err := l.setUp(ctx); err != nil {
		return nil, fmt.Errorf("begin: %w", err)
	}
	for i := 0; ctx.Err() == nil; i++ {
		a, step, more := l.next(i)
		if !more {
			break
		}
		if !a.possible(l) {
			l.note("%s is not possible here, and left out", step)
			continue
		}
		done = append(done, step)
		began := time.Now()
		if err := l.step(ctx, a, step); err != nil {
			return done, err
		}
		if l.opts.OnProgress != nil {
			l.opts.OnProgress(fmt.Sprintf("%d %s %.1f s", l.plan.Seed, step, time.Since(began).Seconds()))
		}
	}
	if err := l.finish(ctx); err != nil {
		return done, fmt.Errorf("at the end: %w", err)
	}
	return done, nil
}

// step performs an action and checks the invariants.
func (l *life) step(ctx context.Context, a action, s Step) error {
	rng := l.rng
	defer func() { l.rng = rng }()
	l.rng = stepRand(s)
	part, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	if l.replica != nil {
		if err := l.replica.disturb(s); err != nil {
			return fmt.Errorf("before %s: %w", s, err)
		}
	}
	if err := a.do(l, part); err != nil {
		return fmt.Errorf("%s: %w", s, err)
	}
	if err := l.check(ctx); err != nil {
		return fmt.Errorf("after %s: %w", s, err)
	}
	return nil
}

// setUp creates and starts the cluster and its writers.
func (l *life) setUp(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := l.configure("info"); err != nil {
		return err
	}
	args := []string{"--config", l.config()}
	if l.opts.Timing != "" {
		args = append(args, "--timing", l.opts.Timing)
	}
	if l.setting == archived {
		if err := l.mountArchiveDisk(); err != nil {
			return err
		}
		args = append(args, "--archive", "file://"+l.archive(), "--archive-interval", "100ms", "--archive-compaction",
			"2s,10s,1h", "--archive-grace", "5s")
	}
	l.Cluster, err = testcluster.New(testcluster.Options{Binary: l.opts.Binary, Dir: l.dir, Apps: l.opts.Apps,
		Accounts: 20, Args: args, Nice: -10})
	if err != nil {
		return err
	}
	l.hostsCreated = len(l.Nodes)
	for _, n := range l.Nodes {
		l.randomArchiveSettings(n)
	}
	l.retained.floor = cmp.Or(l.retained.asks[l.Nodes[0]], longRetention) // the first node starts alone
	l.ledgers = []*ledger{newLedger(testcluster.DatabaseName)}
	if l.setting == archived {
		if err := l.startReplica(ctx); err != nil {
			return err
		}
	}
	if err := l.Start(ctx); err != nil {
		return err
	}
	if err := l.saveToken(); err != nil {
		return err
	}
	for _, n := range l.Nodes {
		if err := l.startWriter(n); err != nil {
			return err
		}
	}
	return l.check(ctx)
}

// archive returns the archive's directory.
func (l *life) archive() string { return filepath.Join(l.archiveDisk(), "archive") }

func (l *life) note(format string, args ...any) {
	l.notes = append(l.notes, fmt.Sprintf(format, args...))
}

// saveToken copies the cluster token to a file for joining nodes.
func (l *life) saveToken() error {
	text, err := os.ReadFile(filepath.Join(l.Nodes[0].DataDir, "cluster.token"))
	if err != nil {
		return fmt.Errorf("keep token: %w", err)
	}
	l.token = filepath.Join(l.dir, "cluster.token")
	return os.WriteFile(l.token, text, 0o600)
}

// startWriter starts an application that writes on a node whenever the node accepts writes.
func (l *life) startWriter(n *testcluster.Node) (err error) {
	l.workers++
	b := l.ledgers[0]
	l.writers[n], err = l.Apps.Start("bank", "--db", n.DB(b.name), "--reopen", "--retry", "50ms", "--every", "20ms",
		"--rate", "20",
		"--worker", fmt.Sprint(l.workers), "--seed", fmt.Sprint(l.plan.Seed), "--oracle", l.recordPath(b.name, l.workers))
	return err
}

// recordPath returns the file in which a writer records its commits.
func (l *life) recordPath(database string, worker int64) string {
	return filepath.Join(l.dir, fmt.Sprintf("commits-%s-%d", database, worker))
}

// start starts an existing or joining node, with all other members as its peers.
func (l *life) start(n *testcluster.Node) error {
	n.TokenFile, n.Peers = l.token, nil
	for _, m := range l.Nodes {
		if m != n {
			n.Peers = append(n.Peers, m.Listen)
		}
	}
	if l.away != nil {
		n.Peers = append(n.Peers, l.away.Listen)
	}
	return l.StartNode(n)
}

// restartExited restarts nodes that have exited, as a supervisor would. Nodes can exit unexpectedly on a busy
// machine, because lsnode's watchdog process (the guard) kills a node that appears to hang.
func (l *life) restartExited(ctx context.Context) error {
	for _, n := range l.Nodes {
		if n.Running() {
			continue
		}
		l.note("%s had ended: %v", n, n.WaitExit(ctx))
		if err := l.start(n); err != nil {
			return err
		}
	}
	return nil
}

// finish stops the writers and waits until all replicas are equal. It also restores every recorded state that
// is within the retention.
func (l *life) finish(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	for n, c := range l.writers {
		if _, err := c.Finish(); err != nil {
			return fmt.Errorf("the application on %s: %w", n, err)
		}
	}
	clear(l.writers)
	for _, b := range l.ledgers {
		if err := l.awaitEqual(ctx, b); err != nil {
			return err
		}
		if l.setting == archived {
			if err := l.checkRetained(ctx, b, len(b.moments)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (l *life) close() error {
	for _, c := range l.writers {
		c.Kill()
	}
	if l.Cluster == nil {
		return nil
	}
	return l.Cluster.Close()
}

// RunAll executes the plans and yields each result as soon as it is available. The last argument limits how
// many plans run concurrently.
func RunAll(ctx context.Context, o Options, plans []Plan, parallel int) iter.Seq[Result] {
	return func(yield func(Result) bool) {
		ctx, cancel := context.WithCancel(ctx)
		results := make(chan Result)
		var group errgroup.Group
		group.SetLimit(parallel)
		go func() { // This goroutine exits after the last plan has run. The loop below drains results until then.
			for _, p := range plans {
				if ctx.Err() == nil {
					group.Go(func() error { results <- Run(ctx, o, p); return nil })
				}
			}
			group.Wait()
			close(results)
		}()
		more := true
		for r := range results {
			if more = more && yield(r); !more {
				cancel()
			}
		}
		cancel()
	}
}
