package ledger

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// The model is a cluster in which updates and transactions are delayed, reordered, duplicated, merged and lost
// independently of each other. Each client remembers the commits that it has seen. No follower may serve a client
// while it lacks one of those commits, unless a failover or a deletion has discarded the commit.
type model struct {
	t       *testing.T
	seed    uint64
	rng     *rand.Rand
	now     time.Time
	epoch   walstream.Epoch
	ledger  *Ledger
	history map[string][]walstream.Position // the surviving positions of each database, oldest first
	down    map[string]bool
	lastID  map[string]walstream.TXID // a new database continues the TXIDs of a deleted one
	nodes   []*modelNode
	clients []*modelClient
	served  int
}

type modelNode struct {
	tracker  *Tracker
	takes    func(string) bool
	replicas map[string]walstream.Position
	applying map[string]walstream.Position // visible to readers, but not yet reported as visible
	stuck    string                        // a database whose replica does not advance
	inbox    []Update
}

type modelClient struct {
	cookies [2]Mark // from the last write and the last read
	saw     map[string]walstream.Position
}

var modelNames = []string{"a", "b", "c", "d"}

func newModel(t *testing.T, seed uint64) *model {
	m := &model{t: t, seed: seed, rng: rand.New(rand.NewPCG(seed, 0)), now: time.Unix(1e9, 0), epoch: 1, ledger: New(1, nil),
		history: map[string][]walstream.Position{}, down: map[string]bool{}, lastID: map[string]walstream.TXID{}}
	for i := range 3 {
		n := &modelNode{replicas: map[string]walstream.Position{}, applying: map[string]walstream.Position{},
			takes: func(name string) bool { return i < 2 || name < "c" }}
		m.restart(n)
		m.nodes = append(m.nodes, n)
		m.clients = append(m.clients, &modelClient{saw: map[string]walstream.Position{}})
	}
	return m
}

func (m *model) last(name string) (pos walstream.Position) {
	if h := m.history[name]; len(h) > 0 {
		return h[len(h)-1]
	}
	return pos
}

// commit also creates the database if necessary.
func (m *model) commit(name string) {
	if m.down[name] {
		return
	}
	pos := walstream.Position{Epoch: m.epoch, TXID: max(m.last(name).TXID, m.lastID[name]) + 1, Checksum: walstream.Checksum(m.rng.Uint64())}
	m.ledger.Record(name, Entry{Position: pos})
	m.history[name] = append(m.history[name], pos)
}

func (m *model) setDown(name string, down bool) {
	pos := m.last(name)
	if pos.IsZero() {
		return
	}
	if m.down[name] = down; !down && pos.Epoch < m.epoch {
		pos.Epoch = m.epoch
		m.history[name] = append(m.history[name], pos)
	}
	m.ledger.Record(name, Entry{pos, down})
}

func (m *model) remove(name string) {
	m.lastID[name] = max(m.lastID[name], m.last(name).TXID)
	delete(m.history, name)
	delete(m.down, name)
	m.ledger.Record(name, Entry{Down: true})
}

// failover loses a different number of commits in each database, and leaves some databases down.
func (m *model) failover() {
	m.epoch++
	inherited := map[string]walstream.Position{}
	for _, name := range modelNames {
		if h := m.history[name]; len(h) > 0 {
			m.history[name] = h[:max(1, len(h)-m.rng.IntN(3))]
			inherited[name] = m.last(name)
		}
	}
	m.ledger = New(m.epoch, inherited)
	for _, name := range modelNames {
		m.setDown(name, m.rng.IntN(8) == 0)
	}
}

func (m *model) restart(n *modelNode) {
	n.tracker, n.inbox = NewTracker(1+m.rng.Uint64N(1<<62), n.takes), nil
	for name := range n.replicas {
		n.place(name, n.shows(name))
	}
}

func (n *modelNode) place(name string, pos walstream.Position) {
	n.replicas[name] = pos
	delete(n.applying, name)
	n.tracker.Observe(name, pos, pos)
}

func (n *modelNode) shows(name string) walstream.Position {
	if pos, ok := n.applying[name]; ok {
		return pos
	}
	return n.replicas[name]
}

// replicate moves a replica to any later position, as the live stream, a pull, a merge or a seed from the archive
// would. It first discards commits that have not survived.
func (m *model) replicate(n *modelNode, name string, toEnd bool) {
	h, at := m.history[name], n.shows(name)
	i := slices.Index(h, at)
	switch _, applying := n.applying[name]; {
	case !n.takes(name) || name == n.stuck:
	case applying:
		n.place(name, at)
	case i < 0 && !at.IsZero():
		var cut walstream.Position
		for _, pos := range h {
			if pos.Compare(at) < 0 {
				cut = pos
			}
		}
		n.place(name, cut)
	case i+1 < len(h) && !(m.down[name] && at.IsZero()):
		if n.applying[name] = h[len(h)-1]; !toEnd {
			n.applying[name] = h[i+1+m.rng.IntN(len(h)-i-1)]
		}
		n.tracker.Observe(name, at, n.applying[name])
	}
}

// admits follows the proxy's procedure for one mark, without waiting.
func (m *model) admits(n *modelNode, mark Mark) bool {
	if mark == (Mark{}) {
		return true
	}
	mark, _ = DecodeMark(mark.Encode())
	if n.tracker.Check(mark, m.now) == Unresolved && m.rng.IntN(4) > 0 {
		u := m.ledger.Since(n.tracker.Seen())
		if n.tracker.Apply(u, m.now); mark.Ahead {
			mark = Mark{Epoch: u.Epoch, Number: u.Number}
		}
	}
	return n.tracker.Check(mark, m.now) == Reached
}

// read reports whether the follower served the request. A client reads only the databases that every node takes, or
// avoids the node that does not take all.
func (m *model) read(c *modelClient, n *modelNode) bool {
	partial := c == m.clients[0]
	if !partial && n == m.nodes[2] || !m.admits(n, c.cookies[0]) || !m.admits(n, c.cookies[1]) {
		return false
	}
	for _, name := range modelNames {
		at, saw := n.shows(name), c.saw[name]
		if partial && !m.nodes[2].takes(name) {
			continue
		}
		// The tracker may not have learned yet that a database which was down is served again.
		if r := n.tracker.replicas[name]; r != nil && r.entry.Down && n.replicas[name].IsZero() {
			delete(c.saw, name)
			continue
		}
		if at.Compare(saw) < 0 && slices.Contains(m.history[name], saw) {
			m.t.Fatalf("seed %d: a client with marks %+v has seen %s of %s, but reads %s", m.seed, c.cookies, saw, name, at)
		}
		c.saw[name] = at
	}
	c.cookies[1] = n.tracker.Seen()
	m.served++
	return true
}

func (m *model) visitPrimary(c *modelClient, cookie int) {
	for name := range m.history {
		c.saw[name] = m.last(name)
	}
	c.cookies[cookie] = m.ledger.Mark()
}

func (m *model) step() {
	name, n, c := modelNames[m.rng.IntN(len(modelNames))], m.nodes[m.rng.IntN(3)], m.clients[m.rng.IntN(3)]
	m.now = m.now.Add(10 * time.Millisecond)
	switch x := m.rng.IntN(1000); {
	case x < 4:
		m.failover()
	case x < 8:
		m.remove(name)
	case x < 20:
		m.setDown(name, x < 11)
	case x < 24:
		m.restart(n)
	case x < 28:
		n.place(name, walstream.Position{}) // the file is lost or corrupt
	case x < 40:
		if n.stuck = ""; x < 31 {
			n.stuck = name
		}
	case x < 80:
		m.commit(name)
	case x < 90:
		m.commit(name)
		m.visitPrimary(c, 0)
	case x < 100:
		m.visitPrimary(c, 1)
	case x < 170:
		from := n.tracker.Seen()
		if len(n.inbox) > 0 && x < 140 { // the primary continues after an update that may never arrive
			u := n.inbox[len(n.inbox)-1]
			from = Mark{Epoch: u.Epoch, Number: u.Number}
		}
		n.inbox = append(n.inbox, m.ledger.Since(from))
	case x < 260 && len(n.inbox) > 0:
		i := m.rng.IntN(len(n.inbox))
		if x < 245 {
			n.tracker.Apply(n.inbox[i], m.now)
		}
		if x > 180 {
			n.inbox = slices.Delete(n.inbox, i, i+1)
		}
	case x < 800:
		m.replicate(n, name, x < 600)
	default:
		m.read(c, n)
	}
}

// settle ends the faults on the followers. They must then serve every client, even if a database is still down.
func (m *model) settle() {
	for _, n := range m.nodes {
		n.stuck = ""
		for range 3 {
			for _, name := range modelNames {
				m.replicate(n, name, true)
			}
		}
		for _, name := range modelNames {
			m.replicate(n, name, true)
		}
		n.tracker.Apply(m.ledger.Since(n.tracker.Seen()), m.now)
		if complete, _ := n.tracker.Complete(m.now); !complete || n.tracker.Seen().Ahead {
			m.t.Fatalf("seed %d: a current follower reports complete=%v and the mark %+v", m.seed, complete, n.tracker.Seen())
		}
		served := false
		for try := 0; try < 100 && !served; try++ {
			served = m.read(m.clients[0], n)
		}
		if !served {
			m.t.Fatalf("seed %d: a current follower rejects the marks %+v", m.seed, m.clients[0].cookies)
		}
	}
}

func TestClientsNeverReadOlderData(t *testing.T) {
	const seeds, steps = 150, 1500
	served := 0
	for seed := range uint64(seeds) {
		m := newModel(t, seed)
		for range steps {
			m.step()
		}
		m.settle()
		served += m.served
	}
	if served < seeds*steps/50 {
		t.Errorf("followers served only %d reads, which proves little", served)
	}
}

func at(txid walstream.TXID) walstream.Position { return walstream.Position{Epoch: 1, TXID: txid} }

// A stuck replica costs bounded memory, stops readers from waiting, and affects neither earlier marks nor the
// tracker's own.
func TestStuckReplica(t *testing.T) {
	l, tracker, now := New(1, nil), NewTracker(7, func(string) bool { return true }), time.Unix(1e9, 0)
	l.Record("a", Entry{Position: at(1)})
	tracker.Observe("a", at(1), at(1))
	tracker.Apply(l.Since(Mark{}), now)
	early := l.Mark()
	for i := range walstream.TXID(10 * maxSteps) {
		l.Record("a", Entry{Position: at(2 + i)})
		tracker.Apply(l.Since(tracker.Seen()), now)
	}
	later := now.Add(2 * stallAfter)
	got := []Verdict{tracker.Check(early, later), tracker.Check(tracker.Seen(), later), tracker.Check(l.Mark(), now), tracker.Check(l.Mark(), later)}
	if want := []Verdict{Reached, Reached, Behind, Stalled}; !slices.Equal(got, want) {
		t.Errorf("the verdicts are %v, want %v", got, want)
	}
	if n := len(tracker.replicas["a"].steps); n > maxSteps {
		t.Errorf("%d steps are retained", n)
	}
}

func TestMissingReplicaMakesFollowerIncomplete(t *testing.T) {
	l, now := New(1, map[string]walstream.Position{"lost": at(5)}), time.Unix(1e9, 0)
	tracker := NewTracker(7, func(string) bool { return true })
	want := func(why string, complete bool, now time.Time) {
		t.Helper()
		tracker.Apply(l.Since(tracker.Seen()), now)
		if got, _ := tracker.Complete(now); got != complete {
			t.Errorf("%s: complete is %v", why, got)
		}
	}
	want("a database is down on the primary", true, now)
	l.Record("new", Entry{Position: at(1)})
	want("a database has just been created", true, now)
	want("its replica is overdue", false, now.Add(2*stallAfter))
	tracker.Observe("new", at(1), at(1))
	want("its replica has arrived", true, now)
	tracker.Observe("new", walstream.Position{}, at(1))
	want("its replica is lost", false, now)
}

func TestLedgerListsOnlyChanges(t *testing.T) {
	inherited := map[string]walstream.Position{}
	for i := range 100 {
		inherited[fmt.Sprint("t", i)] = at(5)
	}
	l := New(2, inherited)
	l.Record("t1", Entry{Position: walstream.Position{Epoch: 2, TXID: 6}})
	before := l.Mark()
	l.Record("t1", Entry{Position: walstream.Position{Epoch: 2, TXID: 6}})
	l.Record("t2", Entry{Position: walstream.Position{Epoch: 2, TXID: 5}}) // only the start of the epoch
	l.Record("t3", Entry{Position: walstream.Position{Epoch: 2, TXID: 6}})
	l.Record("t3", Entry{Position: walstream.Position{Epoch: 2, TXID: 6}, Down: true})
	l.Record("unmade", Entry{Down: true})
	if got := slices.Sorted(maps.Keys(l.Since(before).Entries)); !slices.Equal(got, []string{"t2", "t3"}) {
		t.Errorf("the update lists %v", got)
	}
	if got, _ := l.CommittedAfter(before.Number); !slices.Equal(got, []string{"t3"}) {
		t.Errorf("the databases with commits are %v", got)
	}
}

func TestInterruptedAdoptionCountsAsCommit(t *testing.T) {
	l := New(1, nil)
	before := l.Mark().Number
	l.Record("new", Entry{Position: at(1), Down: true})
	l.Record("new", Entry{Position: at(1)})
	if got, _ := l.CommittedAfter(before); !slices.Equal(got, []string{"new"}) {
		t.Errorf("the databases with commits are %v", got)
	}
}
