package archiving

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestBootstrapFindsARunningContainer(t *testing.T) {
	// hide records a running member at an address that does not lead to it.
	hide := func(n *testNode, stopped bool, others ...owner.Member) {
		n.backUp()
		o := termRecord(3, "127.0.0.3:7400")
		o.Members[0].IP = rivalAddress
		o.Members = append(o.Members, others...)
		o.Term.Stopped = stopped
		n.record(o)
		n.startRival()
	}
	cases(t, map[string]func(*testing.T, *testNode){
		"the primary records an IP address that differs from its address": func(t *testing.T, n *testNode) {
			n.lead()
			for ip, want := range map[string]string{ownAddress: "", "127.0.0.9:7400": "127.0.0.9:7400"} {
				n.ip = ip
				testenv.Must(t, n.claim())
				if got := n.owner().Members[0].IP; got != want {
					t.Errorf("recorded IP = %q, want %q", got, want)
				}
			}
		},
		"the only member responds at its IP address": func(t *testing.T, n *testNode) {
			hide(n, false)
			var alive *ClusterAliveError
			if err := n.bootstrap(); !errors.As(err, &alive) {
				t.Fatalf("bootstrap() = %v, want a ClusterAliveError", err)
			}
			if !slices.Equal(alive.Members, []string{rivalAddress}) {
				t.Errorf("members = %v, want %s", alive.Members, rivalAddress)
			}
			beforeJoin, _, _ := strings.Cut(alive.Error(), "join")
			wantError(t, errors.New(beforeJoin), "stop that node before this one starts")
		},
		"--or-join does not join an only member whose name does not lead to it": func(t *testing.T, n *testNode) {
			hide(n, false)
			n.a.Config.OrJoin = true
			n.wantRefusal("stop that node before this one starts", n.bootstrap)
		},
		"one of several members responds": func(t *testing.T, n *testNode) {
			hide(n, false, owner.Member{Name: "m", Address: "127.0.0.4:7400"})
			n.wantRefusal("--or-join", n.bootstrap)
		},
		"the IP address is not tried after a clean stop": func(t *testing.T, n *testNode) {
			hide(n, true)
			testenv.Must(t, n.bootstrap())
		},
		"a newer file is explained": func(t *testing.T, n *testNode) {
			n.backUp()
			n.occupyPath(databaseAt(3))
			n.wantRefusal("put --data-dir on that volume", n.bootstrap)
		},
	}, testURL)
}

func TestStopFailsIfTheArchiveWasTaken(t *testing.T) {
	const want = "lsnode restore --epoch 5"
	start := func(n *testNode) {
		testenv.Must(n.t, n.lead().claim())
		n.commit(dbtest.At(5, 7))
	}
	stop := func(n *testNode) error { return n.a.FlushOnShutdown(n.session, 0) }
	cases(t, map[string]func(*testing.T, *testNode){
		"by a recovery": func(t *testing.T, n *testNode) {
			start(n)
			testenv.Must(t, n.owner().Renew(n.ctx, n.store(), 1000))
			wantError(t, stop(n), want)
			wantError(t, stop(n), "lsnode archive list") // this epoch has uploaded nothing
			wantError(t, stop(n), n.catalog.Known("app").Path)
		},
		"by an adoption": func(t *testing.T, n *testNode) {
			start(n)
			testenv.Must(t, owner.Adopt(n.ctx, n.store(), n.owner(), "other", []byte("key")))
			wantError(t, stop(n), want)
		},
		"by a copy": func(t *testing.T, n *testNode) {
			start(n)
			n.record(termRecord(9, rivalAddress))
			wantError(t, stop(n), want)
		},
		"not by a successor": func(t *testing.T, n *testNode) {
			start(n)
			n.otherVoters = true
			n.record(termRecord(6, rivalAddress))
			testenv.Must(t, stop(n))
		},
		"not if the record is unreadable": func(t *testing.T, n *testNode) {
			start(n)
			n.store().Inject(store.Fault{Err: errOutage})
			testenv.Must(t, stop(n))
		},
		"not if another destination remains": func(t *testing.T, n *testNode) {
			start(n)
			_, err := n.a.destinations[1].writableStore(n.ctx)
			testenv.Must(t, err)
			testenv.Must(t, n.owner().Renew(n.ctx, n.store(), 1000))
			testenv.Must(t, stop(n))
		},
	}, testURL, secondURL)
}

func TestStopWaitsBrieflyForTheSnapshotOfAColdStart(t *testing.T) {
	waits := func(upload, want time.Duration) func(*testing.T, *testNode) {
		return func(t *testing.T, n *testNode) {
			testenv.Must(t, n.lead().claim())
			c := &consolidation{done: make(chan struct{})}
			n.a.consolidation.Store(c)
			defer time.AfterFunc(upload, func() { close(c.done) }).Stop()
			began := time.Now()
			testenv.Must(t, n.a.FlushOnShutdown(n.session, 20*time.Second))
			if got := time.Since(began).Round(time.Second); got != want {
				t.Errorf("the stop took %s of virtual time, want %s", got, want)
			}
		}
	}
	cases(t, map[string]func(*testing.T, *testNode){
		"a quick upload": waits(time.Second, time.Second),
		"a slow upload":  waits(time.Hour, 3*time.Second),
	}, testURL)
}

func TestLargerDatabasesWaitLongerForASnapshot(t *testing.T) {
	for _, c := range []struct {
		epochs int
		size   int64
		want   bool
	}{{7, 1000, false}, {8, 1000, true}, {255, 1 << 30, false}, {256, 1 << 30, true}} {
		t.Run(fmt.Sprintf("%d epochs after %d bytes", c.epochs, c.size), func(t *testing.T) {
			var p restore.Plan
			for range c.epochs {
				step := restore.Step{Folder: new(restore.Folder)}
				p.Steps = append(p.Steps, step, step)
			}
			p.Steps[0].Size = c.size
			if got := needsSnapshot(&p); got != c.want {
				t.Errorf("needsSnapshot() = %t, want %t", got, c.want)
			}
		})
	}
}
