package consensus

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

// openNode starts a node that belongs to no cluster yet.
func openNode(t *testing.T, token secure.Token, id string, resolve func(string) string) *Consensus {
	credentials, err := secure.NewCredentials(token, id)
	if err != nil {
		t.Fatal(err)
	}
	m, err := mux.Listen(virtualtest.Context(t), mux.Config{Listen: "127.0.0.1:0", Credentials: credentials})
	if err != nil {
		t.Fatal(err)
	}
	c, err := Open(Config{Dir: virtualtest.TempDir(t), Mux: m, Machine: &concatMachine{}, Resolve: resolve})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(); _ = m.Close() })
	return c
}

// A leader that receives a heartbeat from a later term steps down before it adopts that term. The next
// proposal is rejected instead of being stored under the new leader's term.
func TestOldLeaderHearsLaterOne(t *testing.T) { virtualtest.Run(t, testOldLeaderHearsLaterOne) }

func testOldLeaderHearsLaterOne(t *testing.T) {
	ctx, cancel := context.WithTimeout(virtualtest.Context(t), time.Minute)
	defer cancel()
	token := secure.NewToken()
	old := openNode(t, token, "old", nil)
	later := openNode(t, token, "later", func(string) string { return old.config.Advertise })
	if err := old.Bootstrap(ctx); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if err := old.StandAlone(); err != nil {
			t.Fatal(err)
		}
		if _, err := old.Lead(ctx); err != nil {
			t.Fatal(err)
		}
		if err := old.Barrier(ctx); err != nil {
			t.Fatal(err)
		}
		last, term := old.LastIndex(), old.raft.CurrentTerm()+5
		header, address, err := later.header("old")
		if err != nil {
			t.Fatal(err)
		}
		beat := &raft.AppendEntriesRequest{RPCHeader: header, Term: term}
		if err := later.transport.NetworkTransport.AppendEntries("old", address, beat, new(raft.AppendEntriesResponse)); err != nil {
			t.Fatal(err)
		}
		if _, err := old.Apply(ctx, []byte("x")); !errors.Is(err, ErrNotLeader) {
			t.Fatalf("a proposal to the old leader: %v", err)
		}
		if now := old.LastIndex(); now != last {
			t.Fatalf("it has stored entry %d for the later leader of term %d", now, term)
		}
	}
}

// A follower does not become a candidate while a heartbeat is being handled outside Raft's main loop.
func TestCandidateWaitsForHeartbeats(t *testing.T) {
	handled := make(chan raft.RPC)
	started := make(chan struct{})
	r, transport := follower(t)
	b := &heartbeatRouter{loop: make(chan raft.RPC, 1), handler: func(rpc raft.RPC) { close(started); handled <- rpc }}
	b.raft.Store(r)
	beat := raft.RPC{Command: &raft.AppendEntriesRequest{Term: r.CurrentTerm()}}
	go b.handle(beat)
	<-started
	var candidate atomic.Bool
	done := make(chan struct{})
	go func() {
		defer close(done)
		b.observe(&raft.Observation{Data: raft.Candidate})
		candidate.Store(true)
	}()
	// If observe wrongly fails to block, this pause lets it return, so that the check below notices.
	time.Sleep(20 * time.Millisecond)
	if candidate.Load() {
		t.Error("it is a candidate while a heartbeat is handled beside the main loop")
	}
	<-handled
	<-done
	for _, other := range []any{&raft.AppendEntriesRequest{Term: r.CurrentTerm() + 1}, &raft.TimeoutNowRequest{}} {
		b.handle(raft.RPC{Command: other})
		if got := <-b.loop; got.Command != other {
			t.Errorf("the main loop gets %v", got)
		}
	}
	_ = transport.Close()
}

// follower returns a Raft instance without peers, which stays a follower.
func follower(t *testing.T) (*raft.Raft, *raft.InmemTransport) {
	address, transport := raft.NewInmemTransport("")
	options := raft.DefaultConfig()
	options.LocalID = "a"
	options.Logger = newLogger(slog.New(slog.DiscardHandler))
	store := raft.NewInmemStore()
	r, err := raft.NewRaft(options, &fsm{machine: &concatMachine{}}, store, store, raft.NewInmemSnapshotStore(), transport)
	if err != nil {
		t.Fatal(address, err)
	}
	t.Cleanup(func() { _ = r.Shutdown().Error() })
	return r, transport
}
