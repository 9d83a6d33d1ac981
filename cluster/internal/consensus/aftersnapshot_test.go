package consensus_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The new node stores the entries after the snapshot, but responds too late, so the leader sends them again.
func TestJoinBySnapshotSurvivesALostResponse(t *testing.T) {
	for name, restarts := range map[string]bool{"a slow disk": false, "a restart": true} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			w := newWorld(t)
			a := w.start("a")
			testenv.Must(t, a.Bootstrap(w.ctx()))
			a.leadAlone()
			w.apply("first", a)
			testenv.Must(t, a.Compact())
			w.apply("second", a)

			b, stored := w.start("b"), make(chan struct{})
			var once sync.Once
			b.OnStored(func() {
				once.Do(func() {
					close(stored)
					time.Sleep(time.Minute)
				})
			})
			testenv.Must(t, a.AddNonvoter(w.ctx(), "b", w.resolve("b"), 0))
			<-stored
			if restarts {
				b.stop()
				b = w.start("b")
			} else {
				time.Sleep(time.Minute)
			}

			w.apply("third", a)
			b.awaitWithOneRestore("first", "second", "third")
		})
	}
}

// awaitWithOneRestore waits until a node has the given commands, and fails as soon as it has restored a second snapshot.
func (n *node) awaitWithOneRestore(want ...string) {
	n.w.t.Helper()
	testenv.Eventually(n.w.t, fmt.Sprintf("%s has %v", n.id, want), func() bool {
		if restores := n.list.restores(); restores > 1 {
			n.w.t.Fatalf("%s has restored %d snapshots, and has the commands %v", n.id, restores, n.list.get())
		}
		return slices.Equal(n.list.get(), want)
	})
}

// A former leader returns with uncommitted entries. The new leader's snapshot has two entries more than their common log.
func TestSnapshotReplacesUncommittedEntries(t *testing.T) {
	for name, uncommitted := range map[string]int{"before its end": 1, "up to its end": 2, "beyond its end": 5} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			w := newWorld(t)
			nodes := w.startThree()
			w.apply("first", nodes...)
			w.awaitCommands([]string{"first"}, nodes...)
			nodes[1].stop()
			nodes[2].stop()
			var proposals sync.WaitGroup
			for range uncommitted {
				proposals.Go(func() { _, _ = nodes[0].Apply(w.ctx(), []byte("lost")) }) // fails without a quorum
			}
			proposals.Wait()
			if logged := nodes[0].logged(); len(logged) != 1+uncommitted {
				t.Fatalf("the isolated leader has logged %v", logged)
			}
			nodes[0].stop()

			b, c := w.start("b"), w.start("c")
			w.apply("second", b, c)
			leader := w.leader(b, c)
			testenv.Must(t, leader.Compact())
			a := w.start("a")
			a.awaitWithOneRestore("first", "second")
			if accepted, err := leader.SendEmptyAppend("a", w.resolve("a"), 1); err != nil || !accepted {
				t.Fatalf("a request that follows the snapshot is accepted: %t, %v", accepted, err)
			}

			w.apply("third", b, c)
			a.awaitWithOneRestore("first", "second", "third")
			if logged := a.logged(); !slices.Equal(logged, []string{"third"}) {
				t.Errorf("the log has the commands %v, which the node would replicate as leader", logged)
			}
		})
	}
}

// logged returns the commands in a node's log.
func (n *node) logged() (commands []string) {
	for command := range n.LoggedCommands() {
		commands = append(commands, string(command))
	}
	return commands
}
