package handover

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func (n *testNode) exitOf(node string) error {
	_, err := n.h.handleExit(n.t.Context(), node, exitRequest{Within: shutdownBudget})
	return err
}

// loseQuorum lets both other voters exit.
func (n *testNode) loseQuorum() {
	n.exiting.Store(true)
	testenv.Must(n.t, n.exitOf("n2"))
}

func TestWritersContinueWhileAQuorumStays(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){
		"another voter": func(t *testing.T, n *testNode) {
			testenv.Must(t, n.exitOf("n2"))
			n.exiting.Store(true)
			testenv.Must(t, n.exitOf("replica"))
			if n.term.Phase.Drained() > 0 {
				t.Error("the writers were blocked")
			}
		},
		"who counts": func(t *testing.T, n *testNode) {
			want := func(who string, stays bool) {
				if n.h.quorumStays(t.Context(), false) != stays {
					t.Errorf("%s: a quorum stays: %t", who, !stays)
				}
			}
			n.voters.Store(&[]string{"n1", "witness"})
			n.change(func(s *state.State) { s.Nodes = map[string]state.Node{"witness": {Witness: true}} })
			want("a witness", true)
			n.h.notice.signal()
			want("a witness beside a stopping primary", false)
			n.voters.Store(&[]string{"n1", "n2", "witness"})
			want("a voter beside a stopping primary", true)
			n.onCall = func(string) error { return &rpc.Error{Code: rpc.CodeUnknownMethod} }
			want("a voter that is still starting", false)
			n.onCall = func(string) error { return errDown }
			want("a silent voter", false)
			n.h.ArchiveVotes = func() bool { return true }
			want("the archive", true)
		},
	})
}

func TestWritersAreHeldWithoutAQuorum(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){
		"until it returns": func(t *testing.T, n *testNode) {
			commit := n.beginWrite("app")
			n.h.DrainSQL = func(context.Context) { commit() }
			n.loseQuorum()
			n.wantArchived()
			wantError(t, n.h.Handover(t.Context(), "n2"), ErrNoMajority.Error())
			n.create("late")
			time.Sleep(time.Second)
			n.wantWrite("app", blocked)
			n.wantWrite("late", blocked)
			n.exiting.Store(false)
			time.Sleep(time.Second)
			n.wantServing()
		},
		"a long transaction blocks no other database": func(t *testing.T, n *testNode) {
			n.create("other")
			commit := n.beginWrite("app")
			time.AfterFunc(handoverTimeout+time.Second, func() { n.wantWrite("other", accepted); commit() })
			n.loseQuorum()
			n.wantArchived()
		},
		"a database is still being opened": func(_ *testing.T, n *testNode) {
			n.createSlowly("slow")
			n.loseQuorum()
			n.wantWrite("slow", blocked)
			n.wantArchived()
		},
		"it returns after the lease": func(t *testing.T, n *testNode) {
			n.loseQuorum()
			n.expired.Store(true)
			n.exiting.Store(false)
			time.Sleep(time.Second)
			n.wantWrite("app", blocked)
		},
		"a voter exits after it has agreed to stay": func(t *testing.T, n *testNode) {
			n.beforeQuorumReturns(n.loseQuorum)
			n.wantWrite("app", blocked)
		},
		"the primary starts to stop meanwhile": func(t *testing.T, n *testNode) {
			n.beforeQuorumReturns(n.term.Phase.Depart)
			n.wantWrite("app", blocked)
		},
		"a former primary cannot hold them": func(t *testing.T, n *testNode) {
			testenv.Must(t, n.h.Handover(t.Context(), "n2"))
			n.exiting.Store(true)
			wantError(t, n.exitOf("n3"), cluster.ErrNoPrimary.Error())
			n.exiting.Store(false)
			n.endTerm()
			wantError(t, n.exitOf("n3"), cluster.ErrNoPrimary.Error())
		},
	})
}

// beforeQuorumReturns loses the quorum, and calls do while the voters' agreement to stay is on its way to the primary.
func (n *testNode) beforeQuorumReturns(do func()) {
	arrives := make(chan struct{})
	n.onCall = func(string) error {
		if !n.exiting.Load() {
			<-arrives
		}
		return nil
	}
	n.loseQuorum()
	synctest.Wait()
	n.exiting.Store(false)
	time.Sleep(time.Second)
	do()
	close(arrives)
	time.Sleep(time.Second)
}

func TestVoterAnnouncesItsExitUntilAPrimaryResponds(t *testing.T) {
	announces := func(t *testing.T, n *testNode) {
		n.endTerm()
		n.elect("n2")
		requests := 0
		n.onCall = func(string) error {
			requests++
			switch requests {
			case 1:
				return cluster.ErrNoPrimary
			case 2:
				n.elect("n3")
				return errDown
			}
			return nil
		}
		testenv.Must(t, n.stop())
		if requests != 3 {
			t.Errorf("%d requests, want 3", requests)
		}
	}
	cases(t, map[string]func(*testing.T, *testNode){
		"a voter":                     announces,
		"a voter before its demotion": func(t *testing.T, n *testNode) { n.endTerm(); n.h.Config.Nonvoter = true; announces(t, n) },
		"a silent primary has just counted on it": func(t *testing.T, n *testNode) {
			n.exiting.Store(true)
			n.h.notice.stay("n2")
			announces(t, n)
		},
	})
}
