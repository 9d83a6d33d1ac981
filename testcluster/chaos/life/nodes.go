package life

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/ports"
)

// stopTimeout is how long the test waits for a node to exit after SIGTERM. It then kills the node, as a service
// manager would.
const stopTimeout = 30 * time.Second

func (l *life) stopNode(ctx context.Context) error {
	n, err := l.pickNode(ctx)
	if err != nil {
		return err
	}
	if err := n.Terminate(stopTimeout); err != nil {
		return err
	}
	return l.start(n)
}

func (l *life) killNode(ctx context.Context) error {
	n, err := l.pickNode(ctx)
	if err != nil {
		return err
	}
	l.kill(n)
	return l.start(n)
}

// kill kills a node's lsnode process. Half of the time it also kills the node's guard process and any other
// descendants, as a host failure would.
func (l *life) kill(n *testcluster.Node) {
	if l.rng.IntN(2) == 0 {
		n.Crash()
	} else {
		n.Kill()
	}
}

// stopAll stops all nodes one at a time and restarts them in random order.
func (l *life) stopAll(context.Context) error {
	for _, i := range l.rng.Perm(len(l.Nodes)) {
		if err := l.Nodes[i].Terminate(stopTimeout); errors.Is(err, testcluster.ErrKilled) {
			// Fail only if the node did not stop in time. Other shutdown errors are expected: the followers may
			// already be stopped, so a primary may fail to replicate its last commits.
			return err
		}
	}
	return l.startAll()
}

func (l *life) killAll(context.Context) error {
	for _, i := range l.rng.Perm(len(l.Nodes)) {
		l.kill(l.Nodes[i])
	}
	return l.startAll()
}

func (l *life) startAll() error {
	for _, i := range l.rng.Perm(len(l.Nodes)) {
		if err := l.start(l.Nodes[i]); err != nil {
			return err
		}
	}
	return nil
}

// goAway kills a random node and leaves it down during the following actions, until comeBack restarts it.
func (l *life) goAway(ctx context.Context) error {
	n, err := l.pickNode(ctx)
	if err != nil {
		return err
	}
	l.kill(n)
	l.away = n
	l.Nodes = slices.DeleteFunc(slices.Clone(l.Nodes), func(m *testcluster.Node) bool { return m == n })
	return nil
}

func (l *life) comeBack(context.Context) error {
	n := l.away
	l.Nodes, l.away = append(slices.Clone(l.Nodes), n), nil
	for _, b := range l.ledgers {
		for k, f := range b.fates {
			if f == fateOffline {
				delete(b.fates, k)
			}
		}
	}
	return l.start(n)
}

// stall suspends a random node for up to 1.5 s. The node's guard process may kill the node as hung during that
// time. If so, stall restarts the node.
func (l *life) stall(ctx context.Context) error {
	n, err := l.pickNode(ctx)
	if err != nil {
		return err
	}
	if err := n.Stop(); err != nil {
		return err
	}
	time.Sleep(time.Duration(l.rng.Int64N(int64(1500 * time.Millisecond))))
	if err := n.Cont(); err != nil && !n.Running() {
		return l.start(n)
	}
	return nil
}

// readdress restarts a node at a different address.
func (l *life) readdress(ctx context.Context) error {
	n, err := l.pickNode(ctx)
	if err != nil {
		return err
	}
	if err := n.Terminate(stopTimeout); err != nil {
		return err
	}
	if n.Listen, err = ports.Address(); err != nil {
		return err
	}
	return l.start(n)
}

func (l *life) switchover(ctx context.Context) error {
	primary, err := l.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	var to []string
	if l.rng.IntN(2) == 0 {
		to = []string{"--to", l.pickOther(primary).Name}
	}
	_, err = l.runOnPrimary(ctx, "switchover", to...)
	return err
}

// drill runs "lsnode drill --kill" and restarts the killed primary.
func (l *life) drill(ctx context.Context) error {
	primary, err := l.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	if _, err := l.pickOther(primary).Run(ctx, "drill", "--kill", "--yes"); err != nil {
		return err
	}
	primary.WaitExit(ctx)
	return l.start(primary)
}

func (l *life) pause(ctx context.Context) error {
	l.paused = true
	_, err := l.runOnPrimary(ctx, "pause")
	return err
}

func (l *life) resume(ctx context.Context) error {
	l.paused = false
	_, err := l.runOnPrimary(ctx, "resume")
	return err
}

func (l *life) rotate(ctx context.Context) error {
	n, err := l.pickNode(ctx)
	if err != nil {
		return err
	}
	if _, err := n.Exec(ctx, "token", "rotate", "--data-dir", n.DataDir); err != nil {
		return err
	}
	return l.saveToken()
}

// reload rewrites the configuration file and sends SIGHUP to a random node.
func (l *life) reload(ctx context.Context) error {
	n, err := l.pickNode(ctx)
	if err != nil {
		return err
	}
	if err := l.configure([]string{"info", "warn"}[l.rng.IntN(2)]); err != nil {
		return err
	}
	return n.Signal(syscall.SIGHUP)
}

// configure writes the configuration file that all nodes share.
func (l *life) configure(logLevel string) error {
	return os.WriteFile(l.config(), []byte("log-level: "+logLevel+"\n"), 0o600)
}

func (l *life) config() string { return filepath.Join(l.dir, "lsnode.yml") }

func (l *life) reseed(ctx context.Context) error {
	primary, err := l.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	_, err = l.runOnPrimary(ctx, "reseed", l.pickOther(primary).Name)
	return err
}

func (l *life) verify(ctx context.Context) error {
	_, err := l.runOnPrimary(ctx, "verify", "--deep")
	return err
}
