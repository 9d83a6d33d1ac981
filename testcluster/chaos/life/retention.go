package life

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

const (
	// A node asks for one of these retentions, or for none. History expires within a scenario only under the first.
	shortRetention = 40 * time.Second
	longRetention  = time.Hour
	// expiryMargin keeps the scenario from using a restore point that may expire during the restore.
	expiryMargin = 8 * time.Second
	// archiveDiskSize limits the tmpfs that holds the archive. Only the used part takes memory.
	archiveDiskSize = 1 << 30
)

// retained is the scenario's own account of which restore points the archive must still have. It never consults
// the nodes.
type retained struct {
	asks map[*testcluster.Node]time.Duration // each node's --archive-retention; 0 if not set
	// floor is the shortest retention that may be in force. It falls as soon as the members' settings allow it,
	// but rises only once a check has seen the primary apply the longer setting.
	floor    time.Duration
	horizon  time.Time // earlier restore points may have expired under a floor that has since risen
	restored int       // number of restore points that checkRetained has verified
}

// members returns the running nodes and the one that is kept down.
func (l *life) members() []*testcluster.Node {
	if l.away == nil {
		return l.Nodes
	}
	return append(slices.Clone(l.Nodes), l.away)
}

// longestAsk returns the longest retention that a member asks for, or 0.
func (l *life) longestAsk() (longest time.Duration) {
	for _, n := range l.members() {
		longest = max(longest, l.retained.asks[n])
	}
	return longest
}

// membersChanged must be called after each change of the members or their settings. Unless every member asks for a
// retention, the recorded one must stay.
func (l *life) membersChanged() {
	unset := slices.ContainsFunc(l.members(), func(n *testcluster.Node) bool { return l.retained.asks[n] == 0 })
	if longest := l.longestAsk(); longest != 0 && !unset {
		l.retained.floor = min(l.retained.floor, longest)
	}
}

// mayHaveExpired reports whether the restore point of m is, or will shortly be, outside the retention.
func (l *life) mayHaveExpired(m moment) bool {
	return m.at.Before(l.retained.horizon) || time.Since(m.at) > l.retained.floor-expiryMargin
}

// randomArchiveSettings gives a node its own archive settings, which apply from its next start.
func (l *life) randomArchiveSettings(n *testcluster.Node) {
	if l.setting == archived {
		l.setArchiveSettings(n, []time.Duration{0, 0, shortRetention, shortRetention, longRetention}[l.rng.IntN(5)])
	}
}

func (l *life) setArchiveSettings(n *testcluster.Node, retention time.Duration) {
	n.Args = append(slices.Clone(l.Args), "--archive-snapshot-interval", []string{"8s", "15s"}[l.rng.IntN(2)])
	if l.rng.IntN(2) == 0 {
		n.Args = append(n.Args, "--archive-detail", "2h,3h")
	}
	if retention != 0 {
		n.Args = append(n.Args, "--archive-retention", retention.String())
	}
	l.retained.asks[n] = retention
	l.membersChanged()
}

// changeRetention restarts a node with other archive settings.
func (l *life) changeRetention(ctx context.Context) error {
	n, err := l.pickNode(ctx)
	if err != nil {
		return err
	}
	if err := n.Terminate(stopTimeout); err != nil {
		return err
	}
	l.randomArchiveSettings(n)
	return l.start(n)
}

// poll calls problem until it returns nil, and returns its last error after the timeout.
func poll(ctx context.Context, timeout time.Duration, problem func() error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return testenv.Retry(ctx, problem)
}

// primaryStatus returns the status of the current primary.
func (l *life) primaryStatus(ctx context.Context) (api.Status, error) {
	primary, err := l.WaitPrimary(ctx)
	if err != nil {
		return api.Status{}, err
	}
	return client(primary).Status(ctx)
}

// awaitRetention waits until the primary applies at least the longest retention that a member asks for, and
// reports whether the running nodes' settings differ. It then raises the floor.
func (l *life) awaitRetention(ctx context.Context) error {
	r, longest := &l.retained, l.longestAsk()
	differ := slices.ContainsFunc(l.Nodes, func(n *testcluster.Node) bool { return r.asks[n] != r.asks[l.Nodes[0]] })
	err := poll(ctx, checkTimeout, func() error {
		s, err := l.primaryStatus(ctx)
		if err != nil {
			return err
		}
		if got := s.Archive.Retention; got == nil || got.Held || got.Seconds < max(longest, r.floor).Seconds() {
			return fmt.Errorf("the retention is %+v, want at least %s", got, max(longest, r.floor))
		}
		named := s.Settings != nil && slices.ContainsFunc(s.Settings.Differences,
			func(d api.SettingDifference) bool { return d.Setting == "archive-retention" })
		if named != differ && (differ || l.away == nil) {
			return fmt.Errorf("the retentions differ: %t, but the status has %+v", differ, s.Settings)
		}
		return nil
	})
	if err == nil && longest > r.floor {
		if expired := time.Now().Add(-r.floor); expired.After(r.horizon) {
			r.horizon = expired
		}
		r.floor = longest
	}
	return err
}

// checkRetained restores the recorded states of a database that are within the retention, oldest first, up to the
// given number. It skips the newest state, which may not be archived yet.
func (l *life) checkRetained(ctx context.Context, b *ledger, most int) error {
	synced := false
	for _, m := range b.moments[:max(0, len(b.moments)-1)] {
		if most == 0 || m.ambiguous || l.mayHaveExpired(m) {
			continue
		}
		if most--; !synced {
			if err := l.retryOnFailover(ctx, func(primary *testcluster.Node) error {
				_, err := l.syncArchived(ctx, primary, b)
				return err
			}); err != nil {
				return err
			}
			synced = true
		}
		rows, err := l.restoreRows(ctx, b, "--timestamp", m.at.UTC().Format(time.RFC3339Nano))
		if err != nil && !l.mayHaveExpired(m) {
			return fmt.Errorf("restore a point of %s within the retention of %s: %w", b.name, l.retained.floor, err)
		}
		if err != nil {
			continue
		}
		_, notes, err := l.recordedCommits(b)
		if err == nil {
			err = m.checkRows(rows, notes, maxRestoreLag)
		}
		if err != nil {
			return fmt.Errorf("restore a point of %s within the retention: %w", b.name, err)
		}
		l.retained.restored++
	}
	return nil
}

// archiveDisk returns the directory that contains the archive's directory.
func (l *life) archiveDisk() string { return filepath.Join(l.dir, "store") }

// mountArchiveDisk creates the archive's directory, on a tmpfs if this process may mount one.
func (l *life) mountArchiveDisk() error {
	if disk, err := testcluster.NewSmallDisk(l.archiveDisk(), archiveDiskSize); err == nil {
		l.disk = disk
	} else {
		l.note("the archive cannot be filled: %v", err)
	}
	return os.MkdirAll(l.archive(), 0o755)
}

// unmountArchiveDisk unmounts the archive's tmpfs. If keep is true, it first copies the archive next to it.
func (l *life) unmountArchiveDisk(keep bool) (err error) {
	if l.disk == nil {
		return nil
	}
	if keep {
		err = linkTree(l.archive(), filepath.Join(l.dir, "archive"))
	}
	return errors.Join(err, l.disk.Close())
}

// fillArchive fills the archive's disk until the primary reports failure. Half of the time, it then restarts all
// nodes with the short retention, under which old objects must be deleted although nothing can be written.
func (l *life) fillArchive(ctx context.Context) (err error) {
	// The snapshot supersedes this segment, which therefore expires shortRetention later.
	superseded, err := l.newestSegment()
	if err != nil {
		return err
	}
	if _, err := l.runOnPrimary(ctx, "snapshot", l.ledgers[0].name); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.disk.Free(), l.disk.Resize(archiveDiskSize)) }()
	err = poll(ctx, checkTimeout, func() error {
		// Expiry may make room at any time, so fill the disk again.
		s, err := l.primaryStatus(ctx)
		if err = errors.Join(err, l.disk.Shrink(), l.disk.Fill(0)); err == nil && s.Archive.State != api.ArchiveFailing {
			err = fmt.Errorf("the full archive is %s", s.Archive.State)
		}
		return err
	})
	if err != nil || superseded == "" || !allMembersUp(l) || l.rng.IntN(2) == 0 {
		return err
	}
	for _, n := range l.Nodes {
		l.setArchiveSettings(n, shortRetention)
	}
	if err := l.stopAll(ctx); err != nil {
		return err
	}
	return poll(ctx, shortRetention+checkTimeout, func() error {
		if _, err := os.Stat(superseded); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return errors.Join(fmt.Errorf("%s has not expired in the full archive", superseded), l.disk.Fill(0), l.restartExited(ctx))
	})
}

// newestSegment returns the path of the main database's last uploaded segment, or "" if there is none.
func (l *life) newestSegment() (string, error) {
	paths, err := filepath.Glob(filepath.Join(l.archive(), l.ledgers[0].name, "*", "ltx", "0", "*.ltx"))
	if len(paths) == 0 {
		return "", err
	}
	return paths[len(paths)-1], nil
}
