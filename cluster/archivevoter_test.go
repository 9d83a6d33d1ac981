package cluster_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// memArchive is an in-memory [cluster.Archive]. In a two-host cluster, the archive acts as the third voter and
// stores commits while one host is down. A real archive stores only the newest commits for that purpose, but
// this fake stores each database's whole log.
type memArchive struct {
	store       *store.Memory
	place       string // identifies the store
	node        *node
	unreachable atomic.Bool // makes the store unreachable
}

func (a *memArchive) Open(context.Context) (archivevoter.Store, error) {
	return &partitionedStore{a.store, &a.unreachable}, nil
}
func (a *memArchive) Ready() error        { return nil }
func (a *memArchive) Destination() string { return a.place }

func (a *memArchive) Held(old archivevoter.Held) archivevoter.Held {
	held := archivevoter.Held{}
	for db, t := range old {
		held[db] = t
	}
	a.node.disk.mu.Lock()
	defer a.node.disk.mu.Unlock()
	for db, log := range a.node.disk.logs {
		if last := lastOf(log); last.Compare(held[db].End()) > 0 {
			text, err := json.Marshal(log)
			if err != nil {
				panic(err)
			}
			held[db] = archivevoter.Tail{Parts: []archivevoter.Part{{To: last, Data: text}}}
		}
	}
	return held
}

func (a *memArchive) Drop(ctx context.Context, id string) error {
	return a.store.Delete(ctx, archivevoter.Key(id))
}

// partitionedStore wraps a store so that it can be made unreachable for one host.
type partitionedStore struct {
	*store.Memory
	unreachable *atomic.Bool
}

// Read implements [archivevoter.Store].
func (s *partitionedStore) Read(ctx context.Context, key string) ([]byte, string, error) {
	if s.unreachable.Load() {
		<-ctx.Done()
		return nil, "", ctx.Err()
	}
	body, object, err := s.Get(ctx, key, 0, -1)
	if errors.Is(err, store.ErrNotFound) {
		return nil, "", archivevoter.ErrAbsent
	}
	if err != nil {
		return nil, "", err
	}
	content, err := io.ReadAll(body)
	return content, object.Version, errors.Join(err, body.Close())
}

// Replace implements [archivevoter.Store].
func (s *partitionedStore) Replace(ctx context.Context, key, version string, content []byte) (string, error) {
	if s.unreachable.Load() {
		<-ctx.Done()
		return "", ctx.Err()
	}
	version, err := s.Memory.Replace(ctx, key, version, content, nil)
	if errors.Is(err, store.ErrChanged) {
		err = archivevoter.ErrChanged
	}
	return version, err
}

// The hold method makes this primary save its recent commits in the archive voter's record, as it does when its
// only follower is down. It reports whether the saved commits include the one at pos.
func (m *memData) hold(ctx context.Context, db string, pos state.Position) bool {
	urgent, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if err := m.c.AwaitArchive(ctx, urgent); err != nil {
		return false
	}
	held, err := m.c.HoldInArchive(ctx, func(h archivevoter.Held) bool { return h[db].End().Compare(pos) >= 0 })
	return err == nil && held[db].End().Compare(pos) >= 0
}

// fetchHeld replaces this node's log of db with the copy that an earlier primary saved in the archive voter's
// record. A node calls it while becoming primary.
func (m *memData) fetchHeld(db string) error {
	var log []state.Position
	if err := json.Unmarshal(m.c.Held()[db].Parts[0].Data, &log); err != nil {
		return err
	}
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	m.disk.logs[db] = log
	return nil
}

// startTwoWithArchive starts two hosts with the archive as the third voter. The store adds 20 ms of
// latency.
func startTwoWithArchive(t *testing.T) (*testCluster, *store.Memory) {
	t.Helper()
	w := newTestCluster(t)
	w.timing = cluster.TimingLAN()
	st := store.NewMemory(nil)
	st.Inject(store.Fault{Delay: 20 * time.Millisecond})
	for _, name := range []string{"n1", "n2"} {
		n := w.add(name, nil)
		n.archive = &memArchive{store: st, place: "first", node: n}
		n.configure = func(c *cluster.Config) { c.Archive = n.archive }
	}
	bootstrapApp(w, w.nodes[0])
	w.nodes[1].start(w.nodes[0].c.Address())
	testenv.Eventually(t, "the archive is wanted", func() bool { return w.nodes[0].c.SetArchiveVotes(timeoutCtx(t), true) == nil })
	w.awaitVoters(3)
	return w, st
}

// TestArchiveVotes checks that a two-host cluster fails over when the archive casts the third vote. It kills
// the primary three times. Each time, the other host must take over with all acknowledged commits.
func TestArchiveVotes(t *testing.T) { virtualtest.Run(t, testArchiveVotes) }

func testArchiveVotes(t *testing.T) {
	w, _ := startTwoWithArchive(t)
	for round := range 3 {
		old := w.primary()
		testenv.Eventually(t, "the archive is not needed", func() bool { return !old.c.ArchiveVote().Needed })
		other := w.others(old)[0]
		began := time.Now()
		old.kill()
		next := w.primary()
		if next != other {
			t.Fatalf("%s is primary", next.name)
		}
		t.Logf("round %d: %s after %s within %v", round, next.name, old.name, time.Since(began))
		w.checkAcked(next)
		old.start()
		testenv.Eventually(t, old.name+" follows", func() bool { return old.c.Role() == cluster.RoleFollower })
	}
	// Now kill the follower instead of the primary. The cluster must keep acknowledging writes.
	p := w.primary()
	epoch := p.c.State().Primary.Epoch
	w.others(p)[0].kill()
	w.checkAcked(w.primary())
	t.Logf("%s is primary in epoch %d, it was %d", p.name, p.c.State().Primary.Epoch, epoch)
}

// removed reports whether the result of Remove means that the member is gone. ErrUnknownNode counts,
// because one primary may have started the removal and the next one finished it.
func removed(err error) bool { return err == nil || errors.Is(err, cluster.ErrUnknownNode) }

// TestArchiveMakesRoom checks that the archive serves as a tie-breaking Raft voter only while the cluster has
// two hosts:
//   - When a third host joins, the archive loses its vote.
//   - When that host is removed, the archive votes again.
//   - If the archive voter's record is deleted from the store, a new record is created.
//   - When the second host is removed, a sole voter remains.
func TestArchiveMakesRoom(t *testing.T) { virtualtest.Run(t, testArchiveMakesRoom) }

func testArchiveMakesRoom(t *testing.T) {
	w, st := startTwoWithArchive(t)
	first := w.primary()
	votes := func() (ids string) {
		for _, key := range st.Keys() {
			ids += key + " "
		}
		return ids
	}
	was := votes()
	third := w.add("n3", nil)
	third.start(first.c.Address())
	testenv.Eventually(t, "three hosts vote, and no archive", func() bool {
		p := w.currentPrimary()
		return p != nil && len(p.c.VotingHosts()) == 3 && len(p.c.Voters()) == 3 && votes() == ""
	})
	third.kill()
	testenv.Eventually(t, "it is removed", func() bool { p := w.currentPrimary(); return p != nil && removed(p.c.Remove(timeoutCtx(t), "n3")) })
	testenv.Eventually(t, "the archive votes again, by another record", func() bool {
		p := w.currentPrimary()
		return p != nil && len(p.c.VotingHosts()) == 2 && len(p.c.Voters()) == 3 && votes() != "" && votes() != was
	})

	was = votes()
	if err := st.Delete(virtualtest.Context(t), st.Keys()...); err != nil {
		t.Fatal(err)
	}
	p := w.primary()
	// The test has just deleted the record in which the archive voter stores its state. Kill the follower, so
	// that the primary needs the archive's vote for a quorum and notices the deletion.
	w.others(p)[0].kill()
	for _, n := range w.nodes {
		if n.c == nil && n != third {
			n.start()
		}
	}
	testenv.Eventually(t, "a new record", func() bool {
		p := w.currentPrimary()
		return p != nil && len(p.c.Voters()) == 3 && votes() != "" && votes() != was
	})
	w.checkAcked(w.primary())

	p = w.primary()
	other := w.others(p)[0]
	testenv.Eventually(t, "the other host is removed", func() bool { return removed(p.c.Remove(timeoutCtx(t), other.name)) })
	testenv.Eventually(t, "a sole voter", func() bool { return p.c.SoleVoter() && votes() == "" })
	w.checkAcked(w.primary())
}
