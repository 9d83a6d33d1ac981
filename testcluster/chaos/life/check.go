package life

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/oracle"
)

// pollInterval is the pause between attempts when polling the nodes for a condition.
const pollInterval = 25 * time.Millisecond

// client returns an API client for a node.
func client(n *testcluster.Node) *api.Client { return &api.Client{Address: n.HTTP} }

// check verifies the invariants that must hold after every action. It repeats a failed check if a failover
// occurred during it, as can happen on a busy machine.
func (l *life) check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	for {
		epoch, err := l.awaitHealthy(ctx)
		if err != nil {
			return err
		}
		if err := l.markLogs(); err != nil {
			return err
		}
		err = errors.Join(l.checkOnce(ctx), l.checkLogs())
		now, healthErr := l.awaitHealthy(ctx)
		if err == nil || healthErr != nil || now == epoch {
			return errors.Join(cmp.Or(l.brokenSync, err), healthErr)
		}
		l.note("looked again after a failover: %v", err)
	}
}

func (l *life) checkOnce(ctx context.Context) error {
	if err := l.awaitWrites(ctx); err != nil {
		return err
	}
	if l.setting == archived {
		if err := l.awaitRetention(ctx); err != nil {
			return err
		}
	}
	for _, b := range l.ledgers {
		if err := l.checkLedger(ctx, b); err != nil {
			return err
		}
		if l.setting == archived {
			if err := l.checkRetained(ctx, b, 1); err != nil {
				return err
			}
		}
		if l.setting == archived && l.rng.IntN(3) == 0 {
			if err := l.checkRestores(ctx, b); err != nil {
				return fmt.Errorf("restore %s: %w", b.name, err)
			}
		}
	}
	if l.replica == nil {
		return nil
	}
	return l.checkArchiveReplica(ctx)
}

// awaitWrites waits until an application makes a new commit.
func (l *life) awaitWrites(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	_, _, err := testcluster.Heir(ctx, l.writers, nil, app.Clock())
	return err
}

// awaitHealthy waits until every node is ready and reports the expected status, and returns the epoch. It
// restarts nodes that have exited unexpectedly.
func (l *life) awaitHealthy(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	var last string
	for {
		if err := l.restartExited(ctx); err != nil {
			return 0, err
		}
		epoch, wrong := l.clusterProblem(ctx)
		if wrong == "" {
			return epoch, nil
		}
		if ctx.Err() == nil {
			last = wrong
		}
		select {
		case <-ctx.Done():
			return 0, fmt.Errorf("the cluster is not whole after %s: %s", checkTimeout, last)
		case <-time.After(pollInterval):
		}
	}
}

// clusterProblem describes the first unready node or unexpected status it finds. If there is none, it
// returns the epoch and an empty string.
func (l *life) clusterProblem(ctx context.Context) (epoch uint64, why string) {
	var members, primaries []string
	var all []testcluster.Status
	for _, n := range l.Nodes {
		s, err := n.Status(ctx)
		if err == nil {
			err = client(n).Ready(ctx)
		}
		if err != nil {
			return 0, fmt.Sprintf("%s: %v", n, err)
		}
		if s.Role == "primary" {
			primaries = append(primaries, n.Name)
		}
		members = append(members, n.Name)
		all = append(all, s)
	}
	if l.away != nil {
		members = append(members, l.away.Name)
	}
	if len(primaries) != 1 {
		return 0, fmt.Sprintf("primary are %v", primaries)
	}
	for _, s := range all {
		if why := l.statusProblem(s, members, primaries[0]); why != "" {
			return 0, s.Node + " says of " + why
		}
		if s.Epoch != all[0].Epoch {
			return 0, fmt.Sprintf("%s is in epoch %d, %s in %d", s.Node, s.Epoch, all[0].Node, all[0].Epoch)
		}
	}
	return all[0].Epoch, ""
}

// statusProblem describes the first difference between a node's status and the expected state, or returns
// "".
func (l *life) statusProblem(s testcluster.Status, members []string, primary string) string {
	var names, databases []string
	for _, p := range s.Nodes {
		names = append(names, p.Name)
		if p.Alive == (l.away != nil && l.away.Name == p.Name) || (p.Role == "primary") != (p.Name == primary) {
			return fmt.Sprintf("%s: %+v", p.Name, p)
		}
	}
	for _, d := range s.Databases {
		databases = append(databases, d.Name)
		if d.Error != "" || d.State != "primary" && d.State != "streaming" {
			return fmt.Sprintf("%s: %s %s", d.Name, d.State, d.Error)
		}
	}
	var want []string
	for _, b := range l.ledgers {
		want = append(want, b.name)
	}
	switch {
	case s.Primary != primary:
		return fmt.Sprintf("the primary: it is %q, not %s", s.Primary, primary)
	case !sameElements(names, members):
		return fmt.Sprintf("members: %v, not %v", names, members)
	case len(members) > 2 && s.Voters() < 3:
		return fmt.Sprintf("voters: %d", s.Voters())
	case !sameElements(databases, want):
		return fmt.Sprintf("databases: %v, not %v", databases, want)
	case (s.Paused != nil) != l.paused:
		return fmt.Sprintf("failover: paused %t", s.Paused != nil)
	case s.Token.Rotation != nil || s.Token.Error != "":
		return fmt.Sprintf("the token: %+v", s.Token)
	case s.Guard.State != "alive":
		return "its guard: " + s.Guard.State
	case l.setting == archived && s.Archive.State != "ok":
		return fmt.Sprintf("the archive: %+v", s.Archive)
	}
	return ""
}

// sameElements reports whether a and b contain the same strings in any order.
func sameElements(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

// maxRestoreLag is how much older than the requested time a restored state may be. The archive stores
// commits in batches (segments), so a restore cannot stop at every commit.
const maxRestoreLag = 3 * time.Second

// checkRestores restores the latest state of a database from the archive and checks its rows. It then does the
// same with a point-in-time restore to a random state that an earlier check observed, if there is a suitable
// one.
func (l *life) checkRestores(ctx context.Context, b *ledger) error {
	primary, err := l.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	if _, err := l.syncArchived(ctx, primary, b); err != nil {
		return fmt.Errorf("wait for the archive: %w", err)
	}
	now, err := l.restoreRows(ctx, b)
	if err != nil {
		return err
	}
	_, notes, err := l.recordedCommits(b)
	if err != nil {
		return err
	}
	if err := b.checkReplica(notes, now, b.moments[len(b.moments)-1].from); err != nil {
		return fmt.Errorf("to now: %w", err)
	}
	if len(b.moments) < 2 {
		return nil
	}
	m, ok := l.pickMoment(b)
	if !ok {
		return nil
	}
	then, err := l.restoreRows(ctx, b, "--timestamp", m.at.UTC().Format(time.RFC3339Nano))
	if err != nil {
		return err
	}
	return m.checkRows(then, notes, maxRestoreLag)
}

// syncArchived runs an archived sync and returns its bookmark. A plain restore must then have every row that the primary
// had before.
func (l *life) syncArchived(ctx context.Context, primary *testcluster.Node, b *ledger) (bookmark string, err error) {
	path, err := l.databasePath(ctx, primary, b)
	if err != nil {
		return "", err
	}
	before, err := oracle.Rows(ctx, path)
	if err != nil {
		return "", err
	}
	synced, err := client(primary).SyncArchived(ctx, b.name, checkTimeout)
	if err != nil {
		return "", err
	}
	restored, err := l.restoreRows(ctx, b)
	for k, crc := range before {
		if got, ok := restored[k]; err == nil && (!ok || got != crc) {
			err = fmt.Errorf("it lacks commit %v", k)
		}
	}
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("restore %s after sync --archived confirmed %s: %w", b.name, synced.Bookmark, err)
		l.brokenSync = errors.Join(l.brokenSync, err)
	}
	return synced.Bookmark, err
}

// restoreRows restores a database with the given extra flags and returns its rows.
func (l *life) restoreRows(ctx context.Context, b *ledger, point ...string) (map[oracle.Key]uint32, error) {
	path := filepath.Join(l.dir, "restored-"+b.name+".db")
	args := append([]string{"restore", "file://" + filepath.Join(l.archive(), b.name), "-o", path, "--force"}, point...)
	if _, err := l.Nodes[0].Exec(ctx, args...); err != nil {
		return nil, fmt.Errorf("%v: %w", point, err)
	}
	return oracle.Rows(ctx, path)
}

// awaitEqual waits until all replicas of a database are intact and match the checksum that their nodes
// report. The writers must have stopped.
func (l *life) awaitEqual(ctx context.Context, b *ledger) error {
	for {
		reported, err := l.WaitEqual(ctx, b.name)
		if err != nil {
			return err
		}
		var wrong error
		for _, n := range l.Nodes {
			path, err := l.databasePath(ctx, n, b)
			if err != nil {
				return err
			}
			found, err := l.Apps.Digest(ctx, path)
			if err != nil || found.Checksum != reported.Checksum || found.Integrity != "ok" {
				wrong = errors.Join(wrong, fmt.Errorf("%s on %s is %s, %s, and is said to be %s: %w", b.name, n, found.Checksum,
					found.Integrity, reported.Checksum, err))
			}
		}
		if wrong == nil || ctx.Err() != nil {
			return wrong
		}
	}
}

// lostHosts returns the directory that holds the files of permanently lost hosts.
func (l *life) lostHosts() string { return filepath.Join(l.dir, "lost") }

// dataDirs returns the data directories of the running nodes and of the nodes that the test has killed
// permanently.
func (l *life) dataDirs() (all []string) {
	for _, n := range l.Nodes {
		all = append(all, n.DataDir)
	}
	gone, _ := filepath.Glob(filepath.Join(l.lostHosts(), "*", "data")) // Glob fails only on a malformed pattern
	return append(all, gone...)
}

// lostReplicas returns the paths of a database's replicas on lost hosts.
func (l *life) lostReplicas(database string) []string {
	// Glob fails only on a malformed pattern.
	found, _ := filepath.Glob(filepath.Join(l.lostHosts(), "*", "app", database+".db"))
	return found
}
