package life

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/testcluster"
)

// returnTogether kills all nodes but one, runs "lsnode recover" on the survivor, and then restarts the killed
// nodes together. Those nodes form a quorum of the old cluster, but none of them may become primary: they
// must rejoin the survivor.
//
// If there is an archive, half of the time the survivor is down when the killed nodes restart. They can then
// learn of the recovery only from the archive.
func (l *life) returnTogether(ctx context.Context) error {
	survivor, err := l.pickNode(ctx)
	if err != nil {
		return err
	}
	all := l.Nodes
	old := slices.DeleteFunc(slices.Clone(all), func(n *testcluster.Node) bool { return n == survivor })
	for _, n := range old {
		l.kill(n)
	}
	l.Nodes = []*testcluster.Node{survivor}
	l.membersChanged()
	if err := l.recoverAlone(ctx, survivor); err != nil {
		return err
	}
	down := l.setting == archived && l.rng.IntN(2) == 0
	if down {
		survivor.Kill()
	}
	l.Nodes = all
	before := map[*testcluster.Node][]events.Event{}
	for _, n := range old {
		if before[n], err = recordedEvents(n); err != nil {
			return err
		}
		if err := l.start(n); err != nil {
			return err
		}
	}
	if down {
		if err := l.startAfterElection(ctx, survivor, old); err != nil {
			return err
		}
	}
	if _, err := l.awaitHealthy(ctx); err != nil {
		return err
	}
	for _, n := range old {
		if err := checkNeverPrimary(n, before[n]); err != nil {
			return err
		}
	}
	return nil
}

// recoverAlone runs "lsnode recover" on a node and waits until it is primary. If there is an archive, it
// also waits for the archive to catch up.
func (l *life) recoverAlone(ctx context.Context, n *testcluster.Node) error {
	if err := n.Terminate(stopTimeout); errors.Is(err, testcluster.ErrKilled) {
		// Fail only if the node did not stop in time and had to be killed. Other shutdown errors are expected:
		// a stopping primary reports an error if it cannot replicate its last commits, and the test has just
		// killed all other nodes.
		return err
	}
	if _, err := n.Run(ctx, "recover", "--yes"); err != nil {
		return err
	}
	if err := l.start(n); err != nil {
		return err
	}
	if _, err := l.WaitPrimary(ctx); err != nil || l.setting != archived {
		return err
	}
	_, err := l.syncArchived(ctx, n, l.ledgers[0])
	return err
}

// startAfterElection waits until one of the old nodes campaigns or is primary, and starts the recovered node
// after a random delay.
//
// The old nodes were down when "lsnode recover" removed them from the cluster. The wait gives them a chance to
// wrongly elect their own primary.
func (l *life) startAfterElection(ctx context.Context, recovered *testcluster.Node, old []*testcluster.Node) error {
	elected := func(n *testcluster.Node) bool {
		s, err := n.Status(ctx)
		return err == nil && (s.Role == "candidate" || s.Role == "primary")
	}
	for !slices.ContainsFunc(old, elected) {
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for an election among the old hosts: %w", ctx.Err())
		case <-time.After(pollInterval):
		}
	}
	time.Sleep(time.Duration(l.rng.Int64N(int64(6 * time.Second))))
	return l.start(recovered)
}

// checkNeverPrimary returns an error if n became primary after "lsnode recover" had removed it from the
// cluster.
//
// The check starts after the events in the before slice, and ends at n's next Stopped event. A removed node
// stops in order to rejoin the cluster, and may legitimately become primary afterwards.
func checkNeverPrimary(n *testcluster.Node, before []events.Event) error {
	all, err := recordedEvents(n)
	for _, e := range all {
		switch {
		case len(before) > 0 && e.ID <= before[len(before)-1].ID:
		case e.Type == events.Stopped:
			return nil
		case e.Type == events.Role && e.Role == "primary":
			return fmt.Errorf("%s became primary in epoch %d although the cluster was recovered without it", n, e.Epoch)
		}
	}
	return err
}

// recordedEvents returns the events in a node's data directory. It skips a line that a crash has cut short.
func recordedEvents(n *testcluster.Node) (all []events.Event, err error) {
	text, err := os.ReadFile(filepath.Join(n.DataDir, "events.jsonl"))
	for line := range bytes.Lines(text) {
		var e events.Event
		if json.Unmarshal(line, &e) == nil {
			all = append(all, e)
		}
	}
	return all, err
}
