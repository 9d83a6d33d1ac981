package handover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// elect begins another node's term at the positions that the successor has.
func (n *testNode) elect(node string) {
	n.change(func(s *state.State) {
		s.Primary = state.Primary{Node: node, Epoch: s.Primary.Epoch + 1}
		s.History = append(slices.Clone(s.History), state.Term{Epoch: s.Primary.Epoch, Node: node, Start: maps.Clone(n.successorHas)})
	})
}

// switchOver hands over to n2, whose election takes a moment.
func (n *testNode) switchOver(ctx context.Context) error {
	err := n.h.Handover(ctx, "n2")
	if err == nil {
		time.AfterFunc(n.Timing().Lease/2, func() { n.elect("n2") })
	}
	return err
}

func TestStopHandsOver(t *testing.T) {
	handsOver := func(t *testing.T, n *testNode) {
		testenv.Must(t, n.stop())
		n.wantHandedOver("app")
		if n.Leader() != "n2" || n.awaited.Load() {
			t.Errorf("at the exit, the primary is %s; the voters wait for this node: %t", n.Leader(), n.awaited.Load())
		}
	}
	// failFor makes the attempts to step down fail for some time.
	failFor := func(n *testNode, length time.Duration, cause error) {
		end := time.Now().Add(length)
		n.stepDown = func(ctx context.Context) error {
			if time.Now().Before(end) {
				return cause
			}
			return n.switchOver(ctx)
		}
	}
	cases(t, map[string]func(*testing.T, *testNode){
		"after a brief outage": func(t *testing.T, n *testNode) {
			failFor(n, n.Timing().Lease/2, cluster.ErrUnreachable)
			handsOver(t, n)
		},
		"when a pending switchover interrupts a sole voter's upload": func(t *testing.T, n *testNode) {
			n.voters.Store(&[]string{"n1"})
			n.duringLastUpload(func() {
				n.voters.Store(&[]string{"n1", "n2"})
				if err := n.switchOver(t.Context()); err != nil {
					t.Error(err)
				}
				n.endTerm()
			})
			handsOver(t, n)
		},
		"after a long transaction": func(t *testing.T, n *testNode) {
			failFor(n, stepDownBudget+time.Second, WritersError{errDown})
			handsOver(t, n)
		},
		"after a long transfer": func(t *testing.T, n *testNode) {
			n.lagging.Store(true)
			failFor(n, stepDownBudget+2*time.Second, cluster.ErrNotCaughtUp)
			time.AfterFunc(stepDownBudget/2, func() {
				n.wantWrite("app", blocked)
				if !n.awaited.Load() {
					t.Error("the voters would not wait for this node if it were killed now")
				}
			})
			handsOver(t, n)
		},
		"after it has agreed to take over": func(t *testing.T, n *testNode) {
			n.endTerm()
			n.elect("n2")
			_, err := n.h.HandleTakeOver(t.Context(), "n2", TakeOverRequest{Epoch: 2})
			time.AfterFunc(n.Timing().Lease/2, func() {
				if !n.h.Declines() {
					n.elect("n1")
				}
			})
			testenv.Must(t, errors.Join(err, n.stop()))
			if n.Leader() != "n1" || !n.h.Declines() {
				t.Errorf("the primary is %s; this node declines another term: %t", n.Leader(), n.h.Declines())
			}
		},
	})
}

func TestStopWithoutSuccessorArchives(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){
		"failover is paused": func(t *testing.T, n *testNode) {
			n.change(func(s *state.State) { s.Paused = new(state.Pause) })
			n.stepDown = nil
			testenv.Must(t, n.stop())
			n.wantArchived()
			n.wantWrite("app", fenced)
			if !n.Known("app").Handover.Done() || n.awaited.Load() {
				t.Error("the last commits do not count as replicated")
			}
		},
		"a database appears after the drain": func(t *testing.T, n *testNode) {
			n.duringLastUpload(func() { n.create("late"); n.wantWrite("late", accepted) })
			testenv.Must(t, n.stop())
			n.wantArchived()
		},
		"no voter responds": func(t *testing.T, n *testNode) {
			n.stepDown = func(context.Context) error { return cluster.ErrUnreachable }
			testenv.Must(t, n.stop())
			if n.h.deadline.left() <= shutdownBudget-stepDownBudget {
				t.Error("the search for a successor has used up the time for the archive")
			}
		},
		"a database is still being opened": func(t *testing.T, n *testNode) {
			n.createSlowly("slow")
			testenv.Must(t, n.stop())
			n.wantWrite("slow", fenced)
		},
		"a long transaction blocks no other database": func(t *testing.T, n *testNode) {
			n.create("other")
			commit := n.beginWrite("app")
			time.AfterFunc(time.Second, func() { n.wantWrite("other", accepted); commit() })
			testenv.Must(t, n.stop())
		},
		"the successor loses its vote during the handover": func(t *testing.T, n *testNode) {
			n.stepDown = func(context.Context) error {
				n.voters.Store(&[]string{"n1"})
				return nil
			}
			testenv.Must(t, n.stop())
			n.wantArchived()
		},
		"a sole voter": func(t *testing.T, n *testNode) {
			n.voters.Store(&[]string{"n1"})
			testenv.Must(t, n.stop())
			n.wantArchived()
			n.wantWrite("app", accepted)
		},
		"a sole voter is still opening a database": func(t *testing.T, n *testNode) {
			n.voters.Store(&[]string{"n1"})
			n.createSlowly("slow")
			testenv.Must(t, n.stop())
			if !n.Opened() {
				t.Error("the stop has not waited for the database")
			}
			n.wantArchived()
		},
		"a sole voter without an archive needs no term": func(t *testing.T, n *testNode) {
			n.voters.Store(&[]string{"n1"})
			n.endTerm()
			n.h.Archives().Config.Archive = ""
			testenv.Must(t, n.stop())
		},
		"a sole voter commits after its last upload": func(t *testing.T, n *testNode) {
			n.voters.Store(&[]string{"n1"})
			_, err := n.Known("app").Flush(t.Context())
			n.endTerm()
			testenv.Must(t, errors.Join(err, n.h.checkDelivered()))
		},
	})
}

// duringLastUpload calls do while a primary that stops without a successor waits for the archive.
func (n *testNode) duringLastUpload(do func()) {
	n.bucket.Inject(store.Fault{Kind: store.KindPut, Delay: time.Second, Times: 1})
	time.AfterFunc(time.Second/2, do)
}

func TestStopReportsWhatItLeavesBehind(t *testing.T) {
	unreplicated := func(n *testNode, name string) {
		wantError(n.t, n.stop(), name+" are only on this node")
		if n.Known(name).Handover.Done() || !n.awaited.Load() {
			n.t.Errorf("the commits count as replicated: %t; the voters wait: %t", n.Known(name).Handover.Done(), n.awaited.Load())
		}
	}
	cases(t, map[string]func(*testing.T, *testNode){
		"no quorum has the commits": func(_ *testing.T, n *testNode) {
			n.h.DrainSQL = func(context.Context) { n.lagging.Store(true); n.wantWrite("app", accepted) }
			unreplicated(n, "app")
		},
		"no quorum has a late database": func(_ *testing.T, n *testNode) {
			n.duringLastUpload(func() { n.lagging.Store(true); n.create("late") })
			unreplicated(n, "late")
		},
		"the archive is down": func(t *testing.T, n *testNode) {
			n.bucket.Inject(store.Fault{Err: errDown})
			wantError(t, n.stop(), "archive the last commits", "app are not archived")
		},
		"the archive of a sole voter is down": func(t *testing.T, n *testNode) {
			n.voters.Store(&[]string{"n1"})
			n.bucket.Inject(store.Fault{Err: errDown})
			wantError(t, n.stop(), "archive the last commits")
		},
		"the term of a sole voter ends before its upload": func(t *testing.T, n *testNode) {
			n.voters.Store(&[]string{"n1"})
			n.endTerm()
			wantError(t, n.stop(), "archive the last commits")
		},
		"the term of a sole voter ends while it waits for the scans": func(t *testing.T, n *testNode) {
			n.voters.Store(&[]string{"n1"})
			n.endTerm()
			wantError(t, n.h.uploadLast(t.Context(), n.term), "has lost that role")
		},
		"a switchover interrupts a sole voter's upload, but elects no successor": func(t *testing.T, n *testNode) {
			n.voters.Store(&[]string{"n1"})
			n.duringLastUpload(func() {
				n.voters.Store(&[]string{"n1", "n2"})
				if err := n.h.Handover(t.Context(), "n2"); err != nil {
					t.Error(err)
				}
				n.endTerm()
			})
			wantError(t, n.stop(), "app are not archived")
		},
		"a transaction stays open": func(t *testing.T, n *testNode) {
			n.beginWrite("app")
			wantError(t, n.stop(), "cannot confirm", "transaction on app was open", "fence database app")
		},
		"the log cannot be fsynced": func(t *testing.T, n *testNode) {
			_, err := n.Known("app").Flush(t.Context())
			testenv.Must(t, errors.Join(err, n.h.TXLog.Close()))
			if behind, err := n.h.replicateTail(t.Context(), n.term); len(behind) != 1 || !errors.Is(err, txlog.ErrClosed) {
				t.Errorf("%v are behind: %v", behind, err)
			}
		},
		"a handover has missed a new database": func(t *testing.T, n *testNode) {
			n.lagging.Store(true)
			testenv.Must(t, n.h.Handover(t.Context(), "n2"))
			d, err := n.Get("late")
			testenv.Must(t, errors.Join(err, n.term.Register(t.Context(), "late"), n.h.TXLog.Base(&walstream.Header{Database: "late",
				Kind: walstream.KindBase, Time: time.Now(), PageSize: 512, PageCount: 1, Post: dbtest.At(1, 1)})))
			n.change(func(s *state.State) {
				s.History = []state.Term{{Epoch: 1, Start: map[string]state.Position{"app": {}, "late": {}}}}
			})
			want := func(names string) {
				t.Helper()
				dbtest.WantOutput(t, fmt.Sprint(slices.Sorted(maps.Keys(n.h.backlogOf(n.term).unreplicated))), names)
			}
			want("[]") // its file is gone
			dbtest.CreateTable(t, d.Path)
			want("[late]")
			n.orphan = "app"
			want("[app late]")
		},
		"a tenant is stranded": func(t *testing.T, n *testNode) {
			n.stranded = errors.New("shop is stranded")
			wantError(t, n.stop(), "shop is stranded")
		},
		"a restart cannot help a removed node": func(t *testing.T, n *testNode) {
			n.lagging.Store(true)
			n.endTerm()
			wantError(t, n.stop(), "only on this node")
			n.stranded, n.removal = errors.New("shop is stranded"), cluster.ErrRemoved
			testenv.Must(t, n.stop())
		},
	})
}

func TestOnlyCommitsOfThePredecessorNeedNoQuorum(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){"one term": func(t *testing.T, n *testNode) {
		n.endTerm()
		last := n.h.TXLog.Last("app")
		for name, c := range map[string]struct {
			start           state.Position
			switchover, own bool
		}{
			"unchanged since a switchover": {last, true, false},
			"unchanged since a failover":   {last, false, true},
			"changed and changed back":     {state.Position{TXID: last.TXID - 1, Checksum: last.Checksum}, true, true},
			"other content":                {state.Position{TXID: last.TXID, Checksum: last.Checksum + 1}, true, true},
		} {
			n.change(func(s *state.State) {
				s.History = []state.Term{{Epoch: 1, Start: map[string]state.Position{"app": c.start}}}
			})
			n.term.AfterSwitchover = c.switchover
			if _, own := n.h.ownCommits(n.term)["app"]; own != c.own {
				t.Errorf("%s: the database needs a quorum: %t", name, own)
			}
		}
	}})
}

// A container can be killed while its application is still stopping.
func TestStopUploadsWhileTheApplicationExits(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){
		"on a sole voter": func(t *testing.T, n *testNode) {
			n.voters.Store(&[]string{"n1"})
			commit := func() {
				n.wantWrite("app", accepted)
				if _, err := n.Known("app").Flush(t.Context()); err != nil { // notifications of writes arrive in real time
					t.Error(err)
				}
			}
			commit()
			n.stopApp = sync.OnceValue(func() error {
				time.Sleep(earlyUploadInterval / 2)
				n.wantArchived()
				commit()
				time.Sleep(earlyUploadInterval)
				n.wantArchived()
				return nil
			})
			testenv.Must(t, n.stop())
		},
	})
}

func TestProxiesLeaveTimeToCloseTheDatabases(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){
		"after a slow application": func(t *testing.T, n *testNode) {
			n.voters.Store(&[]string{"n1"})
			n.stopApp = sync.OnceValue(func() error { time.Sleep(10 * time.Second); return nil })
			signalled := time.Now()
			testenv.Must(t, n.stop())
			if got, want := n.proxiesDeadline.Sub(signalled), shutdownBudget-closingReserve; got != want {
				t.Errorf("the proxies may wait until %s after the signal, want %s", got, want)
			}
		},
	})
}
