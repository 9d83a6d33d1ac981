package handover

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

func TestStopFailsWhileCommitsAreUndelivered(t *testing.T) {
	successorAt := func(txid walstream.TXID) *state.State {
		return &state.State{Databases: []string{"app", "new"}, Primary: state.Primary{Epoch: 2}, History: []state.Term{
			{Epoch: 1}, {Epoch: 2, Start: map[string]state.Position{"app": {Epoch: 1, TXID: txid}}}}}
	}
	noSuccessor := &state.State{Databases: []string{"app"}, Primary: state.Primary{Epoch: 1}, History: []state.Term{{Epoch: 1}}}
	app, tail := []string{"app"}, map[string]walstream.Position{"app": {Epoch: 1, TXID: 9}}
	tenant := map[string]walstream.Position{"new": {Epoch: 1, TXID: 1}}
	for name, c := range map[string]struct {
		backlog backlog
		state   *state.State
		want    string // part of the error, or empty for success
	}{
		"no backlog":                         {backlog{stopping: true}, noSuccessor, ""},
		"no successor":                       {backlog{unreplicated: tail}, noSuccessor, "restart it before"},
		"the successor has the commits":      {backlog{unreplicated: tail, stopping: true}, successorAt(9), ""},
		"the successor lacks a commit":       {backlog{unreplicated: tail, stopping: true}, successorAt(8), "continued without them"},
		"a failover before the shutdown":     {backlog{unreplicated: tail}, successorAt(8), ""},
		"a tenant is not registered":         {backlog{unreplicated: tenant}, noSuccessor, ""},
		"the successor lacks a tenant":       {backlog{unreplicated: tenant, stopping: true}, successorAt(9), "switchover"},
		"a follower has a stranded tenant":   {backlog{unreplicated: tenant}, successorAt(9), ""},
		"an open transaction":                {backlog{undrained: app}, noSuccessor, "was open"},
		"a successor does not end it":        {backlog{undrained: app, stopping: true}, successorAt(9), "was open"},
		"it was open at an earlier failover": {backlog{undrained: app}, successorAt(9), ""},
		"no node archives the commits":       {backlog{unarchived: app}, noSuccessor, "not archived"},
		"the successor archives them":        {backlog{unarchived: app, stopping: true}, successorAt(9), ""},
	} {
		c.backlog.epoch = 1
		if err := c.backlog.verdict(c.state); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got error %v, want %q", name, err, c.want)
		}
	}
}

func TestFailedStopIsRepeatedOnlyInItsClusterAndEpoch(t *testing.T) {
	dir := t.TempDir()
	c, err := cluster.Open(t.Context(), cluster.Config{DataDir: dir, Name: "n1", Listen: "127.0.0.1:0"})
	testenv.Must(t, err)
	defer c.Close()
	path := filepath.Join(dir, "failed-stop.json")
	stop := func(b *backlog) error {
		h := &Coordinator{Node: Node{Config: &config.Config{DataDir: dir}, Cluster: c}}
		h.backlog.Store(b)
		return h.checkDelivered()
	}
	setPrimaryEpoch := func(epoch uint64) {
		s := state.New()
		s.Primary.Epoch = epoch
		snapshot, err := s.Encode()
		testenv.Must(t, errors.Join(err, c.Machine.Restore(snapshot)))
	}

	setPrimaryEpoch(3)
	if stop(&backlog{epoch: 3, unarchived: []string{"app"}}) == nil || stop(nil) == nil {
		t.Error("a stop succeeded although no later primary has archived the commits")
	}
	setPrimaryEpoch(4)
	testenv.Must(t, stop(nil))
	if _, err := os.Stat(path); err == nil {
		t.Error("the record has outlived its epoch")
	}
	testenv.Must(t, durable.WriteJSON(path, failedStop{Version: 1, Cluster: "another", Epoch: 9, Error: "lost"}, 0o600))
	testenv.Must(t, stop(nil))
}

// A primary relies on its successor to archive the last commits.
func TestStoppingNodeTakesOverOnlyIfItAgreedBefore(t *testing.T) {
	until := time.Now().Add(time.Hour)
	var agreed, late stopNotice
	ok := agreed.promise(1, until)
	if agreed.signal(); !ok || agreed.declines() {
		t.Errorf("agreed before the signal: %t; declines after it: %t", ok, agreed.declines())
	}
	if late.signal(); late.promise(1, until) || !late.declines() {
		t.Error("the node agreed after the signal")
	}

	h := &Coordinator{Node: Node{Config: new(config.Config)}}
	h.notice.signal()
	for _, epoch := range []uint64{0, 1} {
		if _, err := h.HandleTakeOver(context.Background(), "n2", TakeOverRequest{Epoch: epoch}); !errors.Is(err, cluster.ErrUnreachable) {
			t.Errorf("request with epoch %d: %v", epoch, err)
		}
	}
}

// If two voters exit together, the primary must not count on either while it responds to the other.
func TestExitingVoterIsNotCountedAgain(t *testing.T) {
	var s stopNotice
	if s.signal(); !s.stay("n1") {
		t.Fatal("the vote does not count before the exit")
	}
	if primary, at := s.exit(); primary != "n1" || at.IsZero() || s.stay("n2") {
		t.Errorf("the exit is announced to %q, which counted at %v; the vote still counts: %t", primary, at, s.stay("n2"))
	}
}
