package life

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

// whileOff crashes the hosts together with their applications, calls change for each directory that holds their data,
// and starts them again. The log files stay as they are.
func (l *life) whileOff(nodes []*testcluster.Node, change func(dir string) error) (err error) {
	for _, n := range nodes {
		n.Crash()
		l.writers[n].Kill()
		err = errors.Join(err, n.KillGuards())
	}
	for _, n := range nodes {
		err = errors.Join(err, change(n.DataDir), change(filepath.Dir(n.DB(testcluster.DatabaseName))))
	}
	for _, n := range nodes {
		if err == nil {
			err = errors.Join(l.start(n), l.startWriter(n))
		}
	}
	return err
}

// takeImage copies a directory, so that every file gets a new inode.
func takeImage(dir string) error {
	if out, err := exec.Command("cp", "-a", dir, dir+".image").CombinedOutput(); err != nil {
		return fmt.Errorf("copy %s: %w: %s", dir, err, out)
	}
	return nil
}

// useImage replaces a directory with the copy that takeImage made.
func useImage(dir string) error { return errors.Join(os.RemoveAll(dir), os.Rename(dir+".image", dir)) }

func (l *life) moveToNewDisk(ctx context.Context) error {
	n, err := l.pickNode(ctx)
	if err != nil {
		return err
	}
	return l.whileOff([]*testcluster.Node{n}, func(dir string) error { return errors.Join(takeImage(dir), useImage(dir)) })
}

// resetToImages takes an image of every host, lets the cluster work, and then resets every host to its image. The
// commits in between must vanish from the cluster and from a plain restore, but stay restorable by time.
func (l *life) resetToImages(ctx context.Context) error {
	var taken, reset int64
	began := app.Clock()
	err := l.whileOff(l.Nodes, func(dir string) error { taken = app.Clock(); return takeImage(dir) })
	if err == nil && l.rng.IntN(2) == 0 {
		err = errors.Join(l.check(ctx), l.killAll(ctx))
	}
	if err = errors.Join(err, l.check(ctx)); err != nil {
		return err
	}
	main := l.ledgers[0]
	abandoned := main.moments[len(main.moments)-1]
	if err := l.whileOff(l.Nodes, func(dir string) error { reset = app.Clock(); return useImage(dir) }); err != nil {
		return err
	}
	for _, b := range l.ledgers {
		_, notes, err := l.recordedCommits(b)
		if err != nil {
			return err
		}
		b.moments = slices.DeleteFunc(b.moments, func(m moment) bool { return m.from > began })
		for k, n := range notes {
			if n.Intended > taken && n.Intended < reset {
				b.fates[k] = fateRolledBack
			} else if n.Done >= b.moments[len(b.moments)-1].from {
				delete(b.fates, k) // not synced before the image, so this election may decide differently
			}
		}
	}
	if l.setting != archived {
		return nil
	}
	if err := l.awaitArchived(ctx); err != nil || abandoned.ambiguous {
		return err
	}
	rows, err := l.restoreRows(ctx, main, "--timestamp", abandoned.at.UTC().Format(time.RFC3339Nano))
	_, notes, notesErr := l.recordedCommits(main)
	if err = errors.Join(err, notesErr, abandoned.checkRows(rows, notes, maxRestoreLag)); err != nil && !l.mayHaveExpired(abandoned) {
		return fmt.Errorf("restore the abandoned history: %w", err)
	}
	return nil
}

// awaitArchived repeats an archived sync of each database until it succeeds. It does not wait for a healthy cluster,
// because a sync is most likely to succeed wrongly before that.
func (l *life) awaitArchived(ctx context.Context) error {
	err := poll(ctx, checkTimeout, func() error {
		if err := l.restartExited(ctx); err != nil || l.brokenSync != nil {
			return err
		}
		primary, err := l.WaitPrimary(ctx)
		for _, b := range l.ledgers {
			if err == nil {
				_, err = l.syncArchived(ctx, primary, b)
			}
		}
		return err
	})
	return errors.Join(l.brokenSync, err)
}

// startWithRun starts a node with "lsnode run" and a flag that applies to this start only.
func (l *life) startWithRun(n *testcluster.Node, flag string) error {
	args := n.Args
	defer func() { n.Args = args }()
	n.TokenFile, n.Peers, n.Args = l.token, nil, append(slices.Clone(args), flag)
	return l.StartNode(n)
}

// restartWithoutVolume restarts one host or all like containers without a volume: with their names and addresses,
// with no files, and with the same command.
func (l *life) restartWithoutVolume(ctx context.Context) error {
	one, err := l.pickNode(ctx)
	if err != nil {
		return err
	}
	lost := l.Nodes
	if l.rng.IntN(2) == 0 {
		lost, err = []*testcluster.Node{one}, l.loseHost(one)
	} else {
		err = l.loseAllHosts(ctx)
	}
	if err != nil {
		return err
	}
	for _, old := range lost {
		n, err := l.emptyHost(old.Name)
		if err != nil {
			return err
		}
		n.Listen, l.Nodes = old.Listen, append(slices.Clone(l.Nodes), n)
		l.setArchiveSettings(n, l.retained.asks[old])
		if err := errors.Join(l.startWithRun(n, "--or-join"), l.startWriter(n), l.awaitArchived(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// isolated returns a command that runs in a network namespace of its own, which has only a loopback interface.
func isolated(ctx context.Context, argv ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "unshare", append([]string{"-n", "sh", "-c", `ip link set lo up && exec "$@"`, "sh"}, argv...)...)
}

var canIsolate = sync.OnceValue(func() bool { return isolated(context.Background(), "true").Run() == nil })

// rehearse starts a disaster recovery on a host that reaches the archive but no node, while the applications write.
func (l *life) rehearse(ctx context.Context) error {
	spare, err := l.emptyHost("spare")
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	cmd := isolated(ctx, append([]string{l.Binary, "run", "--name", spare.Name, "--data-dir", spare.DataDir, "--listen",
		spare.Listen, "--http", spare.HTTP, "--token-file", l.token}, l.Args...)...)
	cmd.WaitDelay = time.Second
	if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "still uploading") {
		return fmt.Errorf("the rehearsal was not refused: %v: %s", err, out)
	}
	return nil
}

// takeArchiveBack lets a spare host adopt the archive and write to it. A random node then takes the archive back.
func (l *life) takeArchiveBack(ctx context.Context) error {
	spare, err := l.emptyHost("spare")
	if err != nil {
		return err
	}
	if err := errors.Join(l.awaitArchived(ctx), l.startWithRun(spare, "--adopt-archive")); err != nil {
		spare.Crash()
		return err
	}
	err = poll(ctx, checkTimeout, func() error {
		_, err := spare.Run(ctx, "snapshot", testcluster.DatabaseName)
		return err
	})
	if spare.Crash(); err != nil {
		return fmt.Errorf("%w\n%s", err, spare.LogTail(2<<10))
	}
	if _, err := l.WaitPrimary(ctx); err != nil {
		return err
	}
	for _, n := range l.Nodes {
		if _, err := client(n).SyncArchived(ctx, testcluster.DatabaseName, checkTimeout); err == nil {
			return fmt.Errorf("sync --archived succeeds on %s although the cluster has lost the archive", n)
		}
	}
	n, err := l.pickNode(ctx)
	if err != nil {
		return err
	}
	if err := n.Terminate(stopTimeout); errors.Is(err, testcluster.ErrKilled) { // it may fail to archive its last commits
		return err
	}
	if err := errors.Join(l.startWithRun(n, "--adopt-archive"), l.awaitArchived(ctx)); err != nil {
		return err
	}
	// The flag works again only after a start without it.
	return errors.Join(n.Terminate(stopTimeout), l.start(n))
}
