package quorum

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// fakeVoters simulates a barrier's voters. They acknowledge every request unless they are marked dead.
type fakeVoters struct {
	mu    sync.Mutex
	ids   []string
	dead  map[string]bool
	calls []map[string]walstream.Position
	gate  chan struct{} // if set, requests block until it is closed
	// deposed simulates the loss of Raft leadership. If it is set, the list of voters is reported as no longer
	// valid.
	deposed bool
}

func (v *fakeVoters) list() ([]string, bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Clone(v.ids), !v.deposed
}

func (v *fakeVoters) request(ctx context.Context, id string, positions map[string]walstream.Position, _ int, _ func(map[string]walstream.Position)) error {
	v.mu.Lock()
	v.calls = append(v.calls, positions)
	dead, gate := v.dead[id], v.gate
	v.mu.Unlock()
	if gate != nil {
		select {
		case <-gate:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if dead {
		return errors.New("no answer")
	}
	return nil
}

func waitBriefly(b *Barrier, pos walstream.Position, wait time.Duration) ([]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	return b.Wait(ctx, context.Background(), "app", pos)
}

func TestBarrierNeedsMajority(t *testing.T) {
	testenv.Extended(t, "is slow")
	tests := []struct {
		name string
		ids  []string
		dead map[string]bool
		own  bool
		ok   bool
	}{
		{"alone", []string{"n1"}, nil, true, true},
		{"alone, not on its own disk", []string{"n1"}, nil, false, false},
		{"three", []string{"n1", "n2", "n3"}, nil, true, true},
		{"one of three is dead", []string{"n1", "n2", "n3"}, map[string]bool{"n3": true}, true, true},
		{"two of three are dead", []string{"n1", "n2", "n3"}, map[string]bool{"n2": true, "n3": true}, true, false},
		{"half of four", []string{"n1", "n2", "n3", "n4"}, map[string]bool{"n3": true, "n4": true}, true, false},
		{"the others only", []string{"n1", "n2", "n3"}, nil, false, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			v := &fakeVoters{ids: tt.ids, dead: tt.dead}
			b := NewBarrier(7, "n1", v.list, v.request)
			if tt.own {
				b.MarkDurable("n1", map[string]walstream.Position{"app": dbtest.At(7, 5)})
			}
			wait := 10 * time.Second
			if !tt.ok {
				wait = 100 * time.Millisecond
			}
			nodes, err := waitBriefly(b, dbtest.At(7, 5), wait)
			if (err == nil) != tt.ok {
				t.Fatalf("%v, %v", nodes, err)
			}
			if tt.ok && len(nodes) <= len(tt.ids)/2 {
				t.Errorf("only %v", nodes)
			}
		})
	}
}

// Positions from an earlier epoch do not count toward a quorum, because they may still be lost.
func TestBarrierCountsOwnEpochOnly(t *testing.T) {
	v := &fakeVoters{ids: []string{"n1", "n2", "n3"}, dead: map[string]bool{"n2": true, "n3": true}}
	b := NewBarrier(7, "n1", v.list, v.request)
	for _, id := range v.ids {
		b.MarkDurable(id, map[string]walstream.Position{"app": dbtest.At(6, 99)})
	}
	b.MarkDurable("n1", map[string]walstream.Position{"app": dbtest.At(7, 5)})
	if nodes, err := waitBriefly(b, dbtest.At(7, 5), 100*time.Millisecond); err == nil {
		t.Errorf("positions of epoch 6 were counted: %v", nodes)
	}
}

// An added voter counts immediately: two of three voters are a quorum, but two of four are not.
func TestBarrierFollowsConfiguration(t *testing.T) {
	v := &fakeVoters{ids: []string{"n1", "n2", "n3"}, gate: make(chan struct{})}
	b := NewBarrier(7, "n1", v.list, v.request)
	b.MarkDurable("n1", map[string]walstream.Position{"app": dbtest.At(7, 5)})
	b.MarkDurable("n2", map[string]walstream.Position{"app": dbtest.At(7, 5)})
	v.mu.Lock()
	v.ids = append(v.ids, "n4")
	v.mu.Unlock()
	if nodes, err := waitBriefly(b, dbtest.At(7, 5), 100*time.Millisecond); err == nil {
		t.Errorf("2 of 4 were enough: %v", nodes)
	}
	if b.Holds(t.Context(), "n3") != true {
		t.Error("nothing was answered, so n3 lacks nothing")
	}
	b.MarkDurable("n3", map[string]walstream.Position{"app": dbtest.At(7, 5)})
	if _, err := waitBriefly(b, dbtest.At(7, 5), 10*time.Second); err != nil {
		t.Error(err)
	}
	if b.Holds(t.Context(), "n4") || !b.Holds(t.Context(), "n3") {
		t.Error("what was answered is on n1, n2 and n3")
	}
}

// An object store can act as a voter, and may accept only one write per second. The primary must then wait
// before it asks that voter to store more commits. This test checks that one request covers all commits made
// during such a wait.
func TestBarrierAsksForAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &fakeVoters{ids: []string{"n1", "n2"}}
		b := NewBarrier(7, "n1", v.list, v.request)
		b.Await = func(context.Context, string) error { time.Sleep(time.Second); return nil }
		var all sync.WaitGroup
		for i := range 10 {
			db := string(rune('a' + i))
			b.MarkDurable("n1", map[string]walstream.Position{db: dbtest.At(7, 5)})
			all.Go(func() {
				time.Sleep(time.Duration(i) * 10 * time.Millisecond)
				if _, err := b.Wait(t.Context(), t.Context(), db, dbtest.At(7, 5)); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		if len(v.calls) != 1 || len(v.calls[0]) != 10 {
			t.Errorf("calls for %v", v.calls)
		}
		b.Close()
	})
}

// Concurrent Wait calls share requests to a voter. Calls that start while a request is in flight are batched
// into the next request.
func TestBarrierSharesCalls(t *testing.T) {
	v := &fakeVoters{ids: []string{"n1", "n2", "n3"}, dead: map[string]bool{"n3": true}, gate: make(chan struct{})}
	b := NewBarrier(7, "n1", v.list, v.request)
	b.MarkDurable("n1", map[string]walstream.Position{"app": dbtest.At(7, 100)})
	var wg sync.WaitGroup
	for i := range 16 {
		wg.Go(func() {
			if _, err := waitBriefly(b, dbtest.At(7, walstream.TXID(i+1)), 20*time.Second); err != nil {
				t.Error(err)
			}
		})
	}
	for { // poll until all sixteen goroutines are waiting
		b.mu.Lock()
		n := b.waiting
		b.mu.Unlock()
		if n == 16 {
			break
		}
		time.Sleep(time.Millisecond)
	}
	close(v.gate)
	wg.Wait()
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.calls) > 8 {
		t.Errorf("%d calls for 16 waiters", len(v.calls))
	}
}

// A deposed primary confirms no commit as durable. Once Raft has moved to a later term, the set of voters may
// have changed. Wait must then fail even for a position that all known voters have on disk.
func TestBarrierEndsWithItsTerm(t *testing.T) {
	v := &fakeVoters{ids: []string{"n1", "n2", "n3"}}
	b := NewBarrier(7, "n1", v.list, v.request)
	pos := walstream.Position{Epoch: 7, TXID: 3}
	for _, id := range v.ids {
		b.MarkDurable(id, map[string]walstream.Position{"app": pos})
	}
	if _, err := waitBriefly(b, pos, time.Second); err != nil {
		t.Fatal(err)
	}
	v.deposed = true
	if nodes, err := waitBriefly(b, pos, time.Second); !errors.Is(err, dbfile.ErrDeposed) || nodes != nil {
		t.Errorf("got %v, %v", nodes, err)
	}
	if got := b.Majority().TXIDs; len(got) != 0 {
		t.Errorf("a majority has %v", got)
	}
}

// After Expect names a node, Wait blocks until that node acknowledges the commit, even if the node is not a
// voter. Calling the function that Expect returns lifts the requirement and unblocks Wait.
func TestBarrierExpects(t *testing.T) {
	v := &fakeVoters{ids: []string{"n1"}, gate: make(chan struct{})}
	b := NewBarrier(7, "n1", v.list, v.request)
	b.MarkDurable("n1", map[string]walstream.Position{"app": dbtest.At(7, 5)})
	if _, err := waitBriefly(b, dbtest.At(7, 4), 10*time.Second); err != nil {
		t.Fatal(err)
	}
	release := b.Expect(t.Context(), []string{"n2"})
	if nodes, err := waitBriefly(b, dbtest.At(7, 5), 100*time.Millisecond); err == nil {
		t.Errorf("answered without n2: %v", nodes)
	}
	close(v.gate) // let n2 respond
	if nodes, err := waitBriefly(b, dbtest.At(7, 5), 10*time.Second); err != nil || !b.Holds(t.Context(), "n2") {
		t.Errorf("%v, %v, and n2 holds all: %v", nodes, err, b.Holds(t.Context(), "n2"))
	}
	b.MarkDurable("n1", map[string]walstream.Position{"app": dbtest.At(7, 6)})
	v.mu.Lock()
	v.dead = map[string]bool{"n2": true}
	v.mu.Unlock()
	waited := make(chan error, 1)
	go func() {
		_, err := waitBriefly(b, dbtest.At(7, 6), 10*time.Second)
		waited <- err
	}()
	release()
	release()
	if err := <-waited; err != nil {
		t.Errorf("not let go: %v", err)
	}
}

// To save round trips, a voter can respond to one request repeatedly, acknowledging new commits as they arrive.
// Each request limits the number of these extra responses.
//
// While commits keep coming, the limit doubles with each request, so this test expects limits of 2, 4 and 8.
// When commits stop, the requests must stop too.
func TestBarrierStreamsAcks(t *testing.T) {
	type call struct {
		positions map[string]walstream.Position
		more      int
		has       func(map[string]walstream.Position)
		end       chan error
	}
	calls := make(chan call)
	ask := func(_ context.Context, _ string, positions map[string]walstream.Position, more int, has func(map[string]walstream.Position)) error {
		c := call{positions, more, has, make(chan error)}
		calls <- c
		return <-c.end
	}
	b := NewBarrier(7, "n1", func() ([]string, bool) { return []string{"n1", "n2"}, true }, ask)
	b.MarkDurable("n1", map[string]walstream.Position{"app": dbtest.At(7, 99)})
	served := make(chan error)
	wait := func(txid walstream.TXID) {
		_, err := waitBriefly(b, dbtest.At(7, txid), 10*time.Second)
		served <- err
	}
	go wait(1)
	txid := walstream.TXID(1)
	for _, more := range []int{2, 4, 8} {
		c := <-calls
		if got := c.positions["app"]; c.more != more || got.TXID != txid && len(c.positions) > 0 {
			t.Fatalf("asked for %v and %d more after %d, want %d", c.positions, c.more, txid, more)
		}
		// Act as a voter, which can respond to one request several times. First acknowledge the commit named in
		// the request, if any. The request permits c.more further responses, so simulate that many new commits
		// and acknowledge each one.
		first := 1
		if len(c.positions) > 0 {
			first = 0
		}
		for told := first; told <= more; told++ {
			if told > 0 {
				txid++
				go wait(txid)
			}
			c.has(map[string]walstream.Position{"app": dbtest.At(7, txid)})
			if err := <-served; err != nil {
				t.Fatalf("%d: %v", txid, err)
			}
		}
		c.end <- nil
	}
	c := <-calls
	c.end <- nil // end the request without an acknowledgement
	select {
	case c := <-calls:
		t.Errorf("asked for %v and %d more, though nobody wants any", c.positions, c.more)
	case <-time.After(50 * time.Millisecond):
	}
}

// The primary asks only as many voters to acknowledge a commit as a quorum needs. If a voter is slow, the
// primary switches to another.
//
// The test also verifies that the slow voter can catch up later.
func TestBarrierChoosesVoters(t *testing.T) { synctest.Test(t, testBarrierChoosesVoters) }

func testBarrierChoosesVoters(t *testing.T) {
	var mu sync.Mutex
	asked := map[string]bool{}
	stuck, hold := "", make(chan struct{})
	ask := func(_ context.Context, id string, _ map[string]walstream.Position, _ int, _ func(map[string]walstream.Position)) error {
		mu.Lock()
		asked[id] = true
		waits := id == stuck
		mu.Unlock()
		if waits {
			<-hold
		}
		return nil
	}
	b := NewBarrier(7, "n1", func() ([]string, bool) { return []string{"n1", "n2", "n3"}, true }, ask)
	defer b.Close()
	b.MarkDurable("n1", map[string]walstream.Position{"app": dbtest.At(7, 1e6)})
	txid := walstream.TXID(0)
	syncs := func(n int) (took time.Duration, others []string) {
		mu.Lock()
		clear(asked)
		mu.Unlock()
		start := time.Now()
		for range n {
			txid++
			if _, err := waitBriefly(b, dbtest.At(7, txid), 10*time.Second); err != nil {
				t.Fatal(err)
			}
		}
		took = time.Since(start)
		mu.Lock()
		defer mu.Unlock()
		return took, slices.Collect(maps.Keys(asked))
	}
	_, chosen := syncs(1000)
	if len(chosen) != 1 {
		t.Fatalf("asked are %v where one is enough", chosen)
	}
	mu.Lock()
	stuck = chosen[0]
	mu.Unlock()
	if took, _ := syncs(1); took != lateAfter {
		t.Errorf("the other one was asked after %v, want %v", took, lateAfter)
	}
	for range 5 {
		// After a slow acknowledgement, the primary briefly sends its requests to every voter. Wait until it is
		// back to asking just enough voters for a quorum.
		time.Sleep(4 * lateAfter)
		if took, _ := syncs(1); took != 0 {
			t.Errorf("a sync took %v: it waited for the late one first", took)
		}
	}
	if b.Holds(t.Context(), stuck) {
		t.Error("who is stuck has everything")
	}
	close(hold)
	synctest.Wait()
	if !b.Holds(t.Context(), stuck) {
		t.Error("who was late is not asked for what it lacks")
	}
}

// A node that lacks a database's commits counts as lagging only while that database is registered for
// replication. This matters because a lagging node cannot become a voter.
func TestBarrierLeavesUnregistered(t *testing.T) {
	v := &fakeVoters{ids: []string{"n1", "n2", "n3"}, dead: map[string]bool{"n3": true}}
	b := NewBarrier(7, "n1", v.list, v.request)
	registered := true
	b.Replicated = func(string) bool { return registered }
	b.MarkDurable("n1", map[string]walstream.Position{"app": dbtest.At(7, 5)})
	if _, err := waitBriefly(b, dbtest.At(7, 5), 10*time.Second); err != nil {
		t.Fatal(err)
	}
	for _, registered = range []bool{true, false, true} {
		if b.Holds(t.Context(), "n3") == registered {
			t.Errorf("registered %v: n3 holds all that was answered: %v", registered, !registered)
		}
	}
}

// A voter responds to a request only once it has every position in it. A database that it cannot acknowledge must
// therefore not remain in the requests after the last caller has given up.
func TestBarrierAsksOnlyForAwaitedDatabases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBarrier(7, "n1", (&fakeVoters{ids: []string{"n1", "n2"}}).list,
			func(ctx context.Context, _ string, positions map[string]walstream.Position, _ int, _ func(map[string]walstream.Position)) error {
				if _, stuck := positions["stuck"]; stuck {
					<-ctx.Done()
				}
				return ctx.Err()
			})
		defer b.Close()
		term, end := context.WithCancel(t.Context())
		defer end()
		pos := dbtest.At(7, 5)
		b.MarkDurable("n1", map[string]walstream.Position{"app": pos, "stuck": pos})
		for _, db := range []string{"stuck", "app"} {
			ctx, cancel := context.WithTimeout(term, 5*time.Second)
			if _, err := b.Wait(ctx, term, db, pos); (err == nil) != (db == "app") {
				t.Errorf("wait for %s: %v", db, err)
			}
			cancel()
		}
	})
}

// Heartbeats carry the majority's positions, so they must not grow with every tenant that a term has seen.
func TestMajorityOmitsDeletedDatabases(t *testing.T) {
	v := &fakeVoters{ids: []string{"a"}}
	b := NewBarrier(1, "a", v.list, v.request)
	b.Deleted = func(_ string, pos walstream.Position) bool { return pos.TXID <= 5 }
	b.MarkDurable("a", map[string]walstream.Position{"gone": dbtest.At(1, 5), "reused": dbtest.At(1, 5)})
	b.Majority()
	b.MarkDurable("a", map[string]walstream.Position{"reused": dbtest.At(1, 6)})
	if got := b.Majority().TXIDs; len(got) != 1 || got["reused"] != 6 {
		t.Errorf("a majority has %v, want only the new database", got)
	}
}

// The proxy confirms one copy if a quorum is impossible. An isolated primary must not take unknown voters for that.
func TestQuorumIsImpossibleOnlyAmongKnownVoters(t *testing.T) {
	for _, known := range []bool{true, false} {
		b := NewBarrier(1, "a", func() ([]string, bool) { return []string{"a", "b", "witness"}, known }, nil)
		b.CheckReachable = func([]string, []string) error { return errors.New("b is silent") }
		if got := b.QuorumImpossible(); got != known {
			t.Errorf("voters known: %t: QuorumImpossible() = %t, want %t", known, got, known)
		}
	}
}
