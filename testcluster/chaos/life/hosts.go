package life

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/ports"
)

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// newHost starts a node and a writer on a new host.
func (l *life) newHost(name string) error {
	n, err := l.emptyHost(name)
	if err != nil {
		return err
	}
	l.Nodes = append(slices.Clone(l.Nodes), n)
	l.randomArchiveSettings(n)
	if err := l.start(n); err != nil {
		return err
	}
	return l.startWriter(n)
}

// emptyHost returns a node that has no files and is not running.
func (l *life) emptyHost(name string) (*testcluster.Node, error) {
	free, err := ports.Free(2)
	if err != nil {
		return nil, err
	}
	l.hostsCreated++
	dir := filepath.Join(l.dir, fmt.Sprintf("host%d", l.hostsCreated))
	return testcluster.NewNode(testcluster.NodeConfig{
		Name: name, Binary: l.Binary, DataDir: filepath.Join(dir, "data"), LogFile: filepath.Join(dir, "lsnode.log"),
		Listen: loopback(free[0]), HTTP: loopback(free[1]),
		Databases: []string{testcluster.DatabaseName + "=" + filepath.Join(dir, "app", "app.db")},
		Args:      l.Args, Nice: l.Nice,
	}), nil
}

// newName returns a node name that has not been used before.
func (l *life) newName() string { return fmt.Sprintf("n%d", l.hostsCreated+1) }

func (l *life) join(context.Context) error { return l.newHost(l.newName()) }

// loseHost kills a host permanently and moves its files to the lostHosts directory. Later checks search
// those files for commits that the cluster lacks.
func (l *life) loseHost(n *testcluster.Node) error {
	n.Crash()
	l.writers[n].Kill()
	delete(l.writers, n)
	l.Nodes = slices.DeleteFunc(slices.Clone(l.Nodes), func(m *testcluster.Node) bool { return m == n })
	l.membersChanged()
	if err := n.KillGuards(); err != nil {
		return err
	}
	dir := filepath.Dir(n.DataDir)
	if err := os.MkdirAll(l.lostHosts(), 0o755); err != nil {
		return err
	}
	return os.Rename(dir, filepath.Join(l.lostHosts(), filepath.Base(dir)))
}

// leave makes a random node leave the cluster. It then runs "lsnode release" on that node's replica and
// checks that the file has become an ordinary writable database.
func (l *life) leave(ctx context.Context) error {
	n, err := l.pickNode(ctx)
	if err != nil {
		return err
	}
	err = l.retryOnFailover(ctx, func(*testcluster.Node) error {
		_, err := n.Run(ctx, "leave")
		return err
	})
	if err != nil {
		return err
	}
	if err := n.WaitExit(ctx); err != nil {
		return err
	}
	path := n.DB(testcluster.DatabaseName)
	l.writers[n].Kill()
	if _, err := n.Exec(ctx, "release", path); err != nil {
		return err
	}
	c, err := app.Open(path, app.Settings{Busy: 5 * time.Second})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.Exec("INSERT INTO item(n) VALUES(1)"); err != nil {
		return fmt.Errorf("write to the copy of %s, which was released: %w", n, err)
	}
	return l.loseHost(n)
}

// remove kills a host permanently and removes its node from the cluster.
func (l *life) remove(ctx context.Context) error {
	n, err := l.pickNode(ctx)
	if err != nil {
		return err
	}
	if err := l.loseHost(n); err != nil {
		return err
	}
	return l.removeDeadNode(ctx, n)
}

// removeDeadNode retries "lsnode remove" until the dead node is no longer a member.
func (l *life) removeDeadNode(ctx context.Context, n *testcluster.Node) error {
	for {
		primary, err := l.WaitPrimary(ctx)
		if err != nil {
			return err
		}
		_, err = primary.Run(ctx, "remove", n.Name)
		if s, statusErr := primary.Status(ctx); err == nil || statusErr == nil && s.Peer(n.Name).Name == "" {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("remove %s: %w", n, err)
		case <-time.After(4 * pollInterval):
		}
	}
}

// replace kills a host permanently and adds a new one. It picks one of three procedures at random:
//   - Join under the dead node's name.
//   - Remove the dead node, then join under its name.
//   - Join under a new name, then remove the dead node.
func (l *life) replace(ctx context.Context) error {
	n, err := l.pickNode(ctx)
	if err != nil {
		return err
	}
	if err := l.loseHost(n); err != nil {
		return err
	}
	switch l.rng.IntN(3) {
	case 0:
		return l.newHost(n.Name)
	case 1:
		if err := l.removeDeadNode(ctx, n); err != nil {
			return err
		}
		return l.newHost(n.Name)
	}
	if err := l.newHost(l.newName()); err != nil {
		return err
	}
	return l.removeDeadNode(ctx, n)
}

// recover kills all hosts but one, recovers that one as a single-node cluster, and adds new hosts.
func (l *life) recover(ctx context.Context) error {
	n, err := l.pickNode(ctx)
	if err != nil {
		return err
	}
	for _, m := range slices.Clone(l.Nodes) {
		if m != n {
			if err := l.loseHost(m); err != nil {
				return err
			}
		}
	}
	if err := n.Terminate(stopTimeout); errors.Is(err, testcluster.ErrKilled) {
		// The node did not stop in time and had to be killed, which fails the test. Any other shutdown error is
		// ignored: the other nodes are dead, so a stopping primary may report that it cannot replicate its last
		// commits.
		return err
	}
	if _, err := n.Run(ctx, "recover", "--yes"); err != nil {
		return err
	}
	if err := l.start(n); err != nil {
		return err
	}
	return l.growToThree(ctx)
}

// rebuildFromArchive kills all hosts and starts a new cluster from the archive.
func (l *life) rebuildFromArchive(ctx context.Context) error {
	if err := l.loseAllHosts(ctx); err != nil {
		return err
	}
	if err := l.newHost(l.newName()); err != nil {
		return err
	}
	return l.growToThree(ctx)
}

// loseAllHosts archives all databases and then kills all hosts permanently.
func (l *life) loseAllHosts(ctx context.Context) error {
	kept := map[*ledger]int64{}
	for _, b := range l.ledgers {
		kept[b] = app.Clock()
		primary, err := l.WaitPrimary(ctx)
		if err != nil {
			return err
		}
		if _, err := l.syncArchived(ctx, primary, b); err != nil {
			return err
		}
	}
	for _, n := range l.Nodes {
		if err := l.loseHost(n); err != nil {
			return err
		}
	}
	for _, b := range l.ledgers {
		_, notes, err := l.recordedCommits(b)
		if err != nil {
			return err
		}
		for k, n := range notes {
			if b.fates[k] == 0 && n.Done > kept[b] {
				b.fates[k] = fateOptional
			}
		}
	}
	return nil
}

// growToThree waits for a primary and adds hosts until the cluster has three nodes.
func (l *life) growToThree(ctx context.Context) error {
	if _, err := l.WaitPrimary(ctx); err != nil {
		return err
	}
	for len(l.Nodes) < 3 {
		if err := l.newHost(l.newName()); err != nil {
			return err
		}
	}
	return nil
}
