package cluster_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/walstream"
)

// referee checks that no two nodes can write at the same time, and records the commits that a quorum
// acknowledged. The nodes of a test cluster normally share one referee.
type referee struct {
	t *testing.T
	// wg tracks the goroutines that wait for a killed primary's lease to expire and then record that it has
	// stopped writing.
	wg sync.WaitGroup

	mu     sync.Mutex
	open   string                      // name of the node that may write; guarded by mu
	epochs map[uint64]string           // the primary of each epoch; guarded by mu
	acked  map[string][]state.Position // acknowledged commits, by database; guarded by mu

	openEpoch uint64                   // the epoch of the node that may write; guarded by mu
	deadlines map[uint64]time.Duration // last published write deadline, by epoch; guarded by mu
}

func newReferee(t *testing.T) *referee {
	return &referee{t: t, epochs: map[uint64]string{}, acked: map[string][]state.Position{},
		deadlines: map[uint64]time.Duration{}}
}

// guard records the deadline until which the primary of an epoch may write. After the deadline, the check for
// concurrent writers treats that primary as stopped. This simulates the guard process, which enforces the
// deadline in production.
func (r *referee) guard(epoch uint64, deadline time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.deadlines[epoch] = deadline
}

// enter records that a node may write, and checks that it is the only writer and has every acknowledged
// commit.
func (r *referee) enter(node string, epoch uint64, d *disk) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.checkLocked(node, d)
	if deadline, guarded := r.deadlines[r.openEpoch]; guarded && clock.Now() >= deadline {
		r.open = ""
	}
	if r.open != "" {
		r.t.Errorf("%s opens for writing in epoch %d while %s is open", node, epoch, r.open)
	}
	if other, ok := r.epochs[epoch]; ok {
		r.t.Errorf("%s is primary in epoch %d as %s was", node, epoch, other)
	}
	r.open, r.openEpoch, r.epochs[epoch] = node, epoch, node
}

func (r *referee) checkLocked(node string, d *disk) {
	r.t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	for db, acked := range r.acked {
		has := map[state.Position]bool{}
		for _, p := range d.logs[db] {
			has[p] = true
		}
		for _, p := range acked {
			if !has[p] {
				r.t.Errorf("%s: acknowledged %s of %s is not in its log", node, p, db)
				break
			}
		}
	}
}

func (r *referee) leave(node string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open == node {
		r.open = ""
	}
}

func (r *referee) ack(db string, p state.Position) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.acked[db] = append(r.acked[db], p)
}

func (r *referee) ackedCount(db string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.acked[db])
}

// disk holds the state that survives a node's crash.
type disk struct {
	mu     sync.Mutex
	logs   map[string][]state.Position // commit positions in order, by database; guarded by mu
	newest uint64                      // highest primary epoch that Follow has seen; guarded by mu
}

func newDisk() *disk { return &disk{logs: map[string][]state.Position{}} }

func (d *disk) last(db string) state.Position {
	d.mu.Lock()
	defer d.mu.Unlock()
	return lastOf(d.logs[db])
}

func lastOf(log []state.Position) state.Position {
	if len(log) == 0 {
		return state.Position{}
	}
	return log[len(log)-1]
}

// memData is an in-memory [cluster.Data]. Its logs hold only positions, and as primary it commits to each
// database every few milliseconds.
type memData struct {
	c       *cluster.Cluster
	disk    *disk
	referee *referee
	// slowSync makes Positions take a second, like the fsync of a large transaction.
	slowSync atomic.Bool
	resigns  atomic.Bool // every term ends after one commitInterval

	mu        sync.Mutex
	promised  uint64          // commits of lower epochs are rejected; guarded by mu
	caughtUp  map[string]bool // whether each member accepted the last commit; guarded by mu
	noPromote bool            // returned by NoPromote; guarded by mu
	full      bool            // a disk is full; guarded by mu
	advanced  int             // number of Advance calls; guarded by mu
	onAdvance func()          // called by Advance if set; guarded by mu
	// If zombie is true, the databases can stay writable after this node's term as primary ends, as after a
	// crash of lsnode. Guarded by mu.
	zombie     bool
	advanceErr error          // returned by Advance; guarded by mu
	onCaughtUp func(string)   // called before CaughtUp returns true; guarded by mu
	late       map[string]int // how many more CaughtUp calls return false, by member; guarded by mu
	blocked    bool           // Handover has locked out writers; guarded by mu
	onTermEnd  func()         // if set, RunPrimary calls it when its term ends; guarded by mu
	quit       chan struct{}  // close it to make RunPrimary resign
	writing    vtime.Mutex    // read-locked during a commit
}

func newMemData(c *cluster.Cluster, d *disk, r *referee) *memData {
	m := &memData{c: c, disk: d, referee: r, promised: c.Promised(), caughtUp: map[string]bool{}, quit: make(chan struct{}), noPromote: c.Witness()}
	c.Server.Handle("test.append", m.handleAppend)
	c.Server.Handle("test.log", m.handleLog)
	return m
}

type appendRequest struct {
	DB        string
	Pre, Post state.Position
}

// commitInterval is the pause between the commits of a primary.
const commitInterval = 20 * time.Millisecond

var errGap = errors.New("gap")

// accept appends a commit to the log. It rejects a commit that would leave a gap. It also rejects a commit from
// an old primary once this node has supported a candidate with a higher epoch.
func (m *memData) accept(r appendRequest) error {
	if m.c.Witness() {
		return errors.New("a witness keeps nothing")
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if uint64(r.Post.Epoch) < m.promised {
		return fmt.Errorf("epoch %d was promised", m.promised)
	}
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	log := m.disk.logs[r.DB]
	if slices.Contains(log, r.Post) {
		return nil
	}
	if lastOf(log) != r.Pre {
		return errGap
	}
	m.disk.logs[r.DB] = append(log, r.Post)
	return nil
}

func (m *memData) handleAppend(ctx context.Context, from string, body []byte) (any, error) {
	var r appendRequest
	if err := json.Unmarshal(body, &r); err != nil {
		return nil, err
	}
	err := m.accept(r)
	if errors.Is(err, errGap) {
		if err = m.fetch(ctx, from, r.DB, uint64(r.Post.Epoch), m.c.State().Timeline()); err == nil {
			err = m.accept(r)
		}
	}
	return struct{}{}, err
}

func (m *memData) handleLog(_ context.Context, _ string, body []byte) (any, error) {
	var db string
	if err := json.Unmarshal(body, &db); err != nil {
		return nil, err
	}
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	return slices.Clone(m.disk.logs[db]), nil
}

// fetch replaces the local log of db with another node's log, minus any commits that a failover has discarded.
// It fails if this node has already taken part in an election for a later epoch.
func (m *memData) fetch(ctx context.Context, from, db string, epoch uint64, line state.Timeline) error {
	var log []state.Position
	if err := m.c.Call(ctx, from, "test.log", db, &log); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if epoch < m.promised {
		return fmt.Errorf("epoch %d was promised", m.promised)
	}
	cut := line.Cut(db, lastOf(log), lookup(log))
	log = log[:slices.Index(log, cut)+1]
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	m.disk.logs[db] = log
	return nil
}

func lookup(log []state.Position) state.Lookup {
	return func(epoch walstream.Epoch, txid walstream.TXID) (state.Position, bool) {
		for _, p := range slices.Backward(log) {
			if p.Compare(state.Position{Epoch: epoch, TXID: txid}) <= 0 {
				return p, true
			}
		}
		return state.Position{}, false
	}
}

func (m *memData) Positions(_ context.Context, epoch uint64, line state.Timeline) (map[string]state.Position, error) {
	if m.slowSync.Load() {
		time.Sleep(time.Second)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.promised = max(m.promised, epoch)
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	out := map[string]state.Position{}
	for db, log := range m.disk.logs {
		if p := line.Cut(db, lastOf(log), lookup(log)); !p.IsZero() {
			out[db] = p
		}
	}
	return out, nil
}

func (m *memData) Advance(ctx context.Context, epoch uint64, line state.Timeline, targets map[string]promote.Target) (map[string]state.Position, error) {
	m.mu.Lock()
	err := m.advanceErr
	m.advanced++
	if m.onAdvance != nil {
		m.onAdvance()
	}
	m.mu.Unlock()
	if err != nil {
		return nil, err
	}
	out := map[string]state.Position{}
	for db, t := range targets {
		m.disk.mu.Lock()
		log := m.disk.logs[db]
		cut := line.Cut(db, lastOf(log), lookup(log))
		m.disk.logs[db] = log[:slices.Index(log, cut)+1]
		m.disk.mu.Unlock()
		if cut != t.Position && archivevoter.Is(t.From[0]) {
			if err := m.fetchHeld(db); err != nil {
				return nil, err
			}
		} else if cut != t.Position {
			if err := m.fetch(ctx, t.From[0], db, epoch, line); err != nil {
				return nil, err
			}
		}
		out[db] = m.disk.last(db)
	}
	return out, nil
}

// RunPrimary simulates a term as primary. It commits to every database, including those added during the term,
// until ctx is done or the test closes m.quit. Each database's first log entry in the term only marks the new
// epoch.
func (m *memData) RunPrimary(ctx context.Context, r cluster.PrimaryTerm) error {
	m.mu.Lock()
	m.blocked = false
	m.mu.Unlock()
	m.referee.enter(m.c.Name(), r.Epoch, m.disk)
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	began := map[string]bool{}
	poll := time.NewTicker(commitInterval) // polls for new databases
	defer poll.Stop()
	for ended := false; !ended; {
		for _, db := range m.c.State().Databases {
			if began[db] {
				continue
			}
			began[db] = true
			if _, ok := r.Start[db]; !ok {
				if err := m.c.AddDatabase(ctx, db, r.Epoch); err != nil {
					continue
				}
			}
			wg.Go(func() { m.write(ctx, db, r) })
		}
		select {
		case <-poll.C:
			ended = m.resigns.Load()
		case <-ctx.Done():
			ended = true
		case <-m.quit:
			ended = true
		}
	}
	m.mu.Lock()
	ending := m.onTermEnd
	m.mu.Unlock()
	if ending != nil {
		ending()
	}
	return m.fence(r)
}

// fence simulates making the databases read-only when a primary steps down. During a simulated crash it can
// fail, and the node then counts as a writer until its lease expires.
func (m *memData) fence(r cluster.PrimaryTerm) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.zombie || m.c.SoleVoter() || m.blocked {
		m.referee.leave(m.c.Name())
		return nil
	}
	end := r.Lease.Until()
	m.referee.wg.Go(func() {
		time.Sleep(time.Until(end))
		m.referee.leave(m.c.Name())
	})
	return errors.New("the databases are not fenced")
}

func (m *memData) write(ctx context.Context, db string, r cluster.PrimaryTerm) {
	pre := m.disk.last(db)
	post := state.Position{Epoch: walstream.Epoch(r.Epoch), TXID: pre.TXID, Checksum: pre.Checksum}
	for ctx.Err() == nil {
		if m.commit(ctx, db, r, pre, post) {
			pre = post
			post = state.Position{Epoch: walstream.Epoch(r.Epoch), TXID: pre.TXID + 1, Checksum: pre.Checksum*31 + walstream.Checksum(r.Epoch)}
		}
		select {
		case <-time.After(commitInterval):
		case <-ctx.Done():
		}
	}
}

// commit logs one transaction and sends it to the other nodes, and reports whether it was logged. The
// transaction is acknowledged if a quorum accepts it.
func (m *memData) commit(ctx context.Context, db string, r cluster.PrimaryTerm, pre, post state.Position) bool {
	m.writing.RLock()
	defer m.writing.RUnlock()
	m.mu.Lock()
	blocked := m.blocked
	m.mu.Unlock()
	if blocked || !r.Lease.Valid() || ctx.Err() != nil {
		return false
	}
	request := appendRequest{DB: db, Pre: pre, Post: post}
	if err := m.accept(request); err != nil {
		return false
	}
	voters := m.c.Voters()
	got := m.ship(ctx, request)
	got[m.c.Self()] = true
	n := 0
	for _, v := range voters {
		if got[v] {
			n++
		}
	}
	if n == len(voters)/2 && slices.ContainsFunc(voters, archivevoter.Is) && m.hold(ctx, db, post) {
		n++
	}
	if n > len(voters)/2 {
		m.referee.ack(db, post)
	}
	return true
}

func (m *memData) ship(ctx context.Context, r appendRequest) map[string]bool {
	ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	var mu sync.Mutex
	got := map[string]bool{}
	var wg sync.WaitGroup
	for id := range m.c.State().Nodes {
		if id == m.c.Self() {
			continue
		}
		wg.Go(func() {
			err := m.c.Call(ctx, id, "test.append", r, nil)
			mu.Lock()
			got[id] = err == nil
			mu.Unlock()
		})
	}
	wg.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, ok := range got {
		m.caughtUp[id] = ok
	}
	return got
}

func (m *memData) Handover(ctx context.Context, target string) error {
	m.mu.Lock()
	m.blocked = true
	m.mu.Unlock()
	m.writing.Lock() // wait for commits in progress
	defer m.writing.Unlock()
	err := m.push(ctx, target)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.blocked = err == nil; m.blocked {
		m.referee.leave(m.c.Name())
	}
	return err
}

// push brings the target up to date with this node.
func (m *memData) push(ctx context.Context, target string) error {
	for _, db := range m.c.State().Databases {
		last := m.disk.last(db)
		if last.IsZero() {
			continue
		}
		if err := m.c.Call(ctx, target, "test.append", appendRequest{DB: db, Pre: last, Post: last}, nil); err != nil {
			return err
		}
	}
	return nil
}

// This fake Follow method replicates nothing, because the fake primary pushes its commits by RPC. It checks the
// history of primaries in term.Timeline. The newest epoch in that history must never decrease from call to call,
// even across restarts.
func (m *memData) Follow(ctx context.Context, term cluster.FollowerTerm) error {
	m.disk.mu.Lock()
	newest := term.Timeline.Newest()
	if newest != 0 && newest < m.disk.newest || term.Primary != "" && term.Epoch != newest {
		m.referee.t.Errorf("%s follows in epoch %d by a history up to %d, and has seen %d", m.c.Name(), term.Epoch, newest, m.disk.newest)
	}
	m.disk.newest = max(m.disk.newest, newest)
	m.disk.mu.Unlock()
	<-ctx.Done()
	return nil
}

func (m *memData) CaughtUp(node string) bool {
	m.mu.Lock()
	has, ok := m.onCaughtUp, node == m.c.Self() || m.caughtUp[node]
	if m.late[node] > 0 {
		m.late[node]--
		ok = false
	}
	m.mu.Unlock()
	if ok && has != nil {
		has(node)
	}
	return ok
}

// Expect does nothing. A real primary would delay acknowledgments until the given nodes have each commit, but
// this fake already sends each commit to all nodes before acknowledging it.
func (m *memData) Expect([]string) (release func()) { return func() {} }

func (m *memData) NoPromote() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.noPromote
}

func (m *memData) DiskFull() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.full
}

var _ cluster.Data = (*memData)(nil)
