package cluster_test

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

// appendEntry appends an entry to a stopped node's Raft log, as if a leader of another version had written
// it.
func appendEntry(t *testing.T, dir, entry string) (index uint64) {
	t.Helper()
	store, err := raftboltdb.NewBoltStore(filepath.Join(dir, "raft", "raft.db"))
	if err != nil {
		t.Fatal(err)
	}
	var last raft.Log
	if index, err = store.LastIndex(); err == nil {
		err = store.GetLog(index, &last)
	}
	if err == nil {
		err = store.StoreLog(&raft.Log{Index: index + 1, Term: last.Term, Type: raft.LogCommand, Data: []byte(entry)})
	}
	if err = errors.Join(err, store.Close()); err != nil {
		t.Fatal(err)
	}
	return index + 1
}

// expectUpgrade waits until Run returns, and expects ErrUpgrade with the given texts.
func (n *node) expectUpgrade(texts ...string) {
	n.w.t.Helper()
	select {
	case err := <-n.done:
		checkUpgrade(n.w.t, err, texts...)
		n.done <- nil // refill the channel, because node.stop also receives from it
	case <-time.After(testTimeout):
		n.w.t.Fatalf("%s goes on", n.name)
	}
}

func checkUpgrade(t *testing.T, err error, texts ...string) {
	t.Helper()
	if !errors.Is(err, cluster.ErrUpgrade) {
		t.Fatalf("ended with %v", err)
	}
	for _, text := range append(texts, "older lsnode than the other nodes", "install their version") {
		if !strings.Contains(err.Error(), text) {
			t.Errorf("%v\ndoes not say %q", err, text)
		}
	}
}

// TestCommandOfLaterVersion checks that a node stops with an explanation at every start if it cannot read a
// Raft log entry. A quorum-loss recovery on that node must fail as well, because it would drop the entry.
func TestCommandOfLaterVersion(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ entry, says string }{
		"version": {`{"v":2,"init":{"clusterID":"x"}}`, "version 2, supported up to 1"},
		"kind":    {`{"v":1,"dance":{"tempo":120}}`, `unknown command "dance"`},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			w := newTestCluster(t)
			n := w.add("n1", nil)
			bootstrapApp(w, n)
			n.kill()
			appendEntry(t, n.dir, c.entry)
			for range 2 {
				n.start()
				n.expectUpgrade("read entry", "of the Raft log", c.says)
				n.kill()
			}
			_, err := cluster.OpenRecovery(virtualtest.Context(t), n.dir, slog.New(slog.DiscardHandler))
			checkUpgrade(t, err, c.says)
		})
	}
}

// TestEmptyCommandIsSkipped checks that an empty command in the Raft log is skipped. An older version of lsnode
// writes one when it is asked to propose a command that it does not know.
func TestEmptyCommandIsSkipped(t *testing.T) { virtualtest.Run(t, testEmptyCommandIsSkipped) }

func testEmptyCommandIsSkipped(t *testing.T) {
	w := newTestCluster(t)
	n := w.add("n1", nil)
	bootstrapApp(w, n)
	n.kill()
	appendEntry(t, n.dir, `{"v":1}`)
	n.start()
	w.primary()
}

// stateOf is a state machine with a fixed snapshot.
type stateOf string

func (s stateOf) Apply(uint64, []byte) any  { return nil }
func (s stateOf) Snapshot() ([]byte, error) { return []byte(s), nil }
func (s stateOf) Restore([]byte) error      { return nil }

// TestSnapshotOfLaterVersion checks that a Raft snapshot from a newer version prevents both startup and a
// quorum-loss recovery.
func TestSnapshotOfLaterVersion(t *testing.T) { virtualtest.Run(t, testSnapshotOfLaterVersion) }

func testSnapshotOfLaterVersion(t *testing.T) {
	w := newTestCluster(t)
	n := w.add("n1", nil)
	bootstrapApp(w, n)
	n.kill()
	silent := slog.New(slog.DiscardHandler)
	self := consensus.Member{ID: n.id, Address: "127.0.0.1:7400", Voter: true}
	if err := consensus.Recover(filepath.Join(n.dir, "raft"), self, stateOf(`{"version":99,"nodes":["n1"]}`), silent); err != nil {
		t.Fatal(err)
	}
	says := []string{"read cluster state snapshot", "version 99, supported up to"}
	checkUpgrade(t, n.tryStart(), says...)
	_, err := cluster.OpenRecovery(virtualtest.Context(t), n.dir, silent)
	checkUpgrade(t, err, says...)
	if _, err := os.Stat(filepath.Join(n.dir, "raft", "raft.db")); err != nil {
		t.Error(err)
	}
}
