package main

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/consistency/model"
)

// scriptTimeout only aborts a script that hangs.
const scriptTimeout = 5 * time.Minute

// script is a fault with operations at fixed points. It treats its promises and its controls alike, so the controls'
// failure shows that the promises were put to the test.
type script struct {
	name      string
	flags     []string
	workloads []*workload
	steps     func(*stage, context.Context) error
}

// localReads lets the followers' applications serve reads, so that bookmarks matter.
var localReads = []string{"--exec-on", "always"}

var scripts = []script{
	{"isolated primary", nil,
		[]*workload{sqlRetry, execRetry, driverRetry, proxyRetry, proxyLink, sqlSyncedRead, sqlLockedRead, noWait, plainRead},
		(*stage).isolatePrimary},
	{"isolated primary with --proxy-sync=false", []string{"--proxy-sync=false"},
		[]*workload{sqlRegister, proxyNoSync, linkNoSync}, (*stage).isolatePrimary},
	{"failover and switchover before a sync", nil,
		[]*workload{driverAppend, driverNoContext}, (*stage).stallAcrossFailover},
	{"isolated follower", localReads,
		[]*workload{sqlStream, sqlBookmark, proxyBookmark, proxyCookies, sqlLockedRead, plainRead, sqlNoBookmark, proxyNoBookmark},
		(*stage).isolateFollower},
	{"large commits", nil,
		[]*workload{sqlStream, sqlBookmark, sqlNoBookmark}, (*stage).outrunCapture},
	{"loss of all hosts", []string{"--archive-interval", "15s"},
		[]*workload{sqlArchive, majorityOnly}, (*stage).loseAllHosts},
}

// stage is a round of three hosts in which a script runs.
type stage struct {
	*round
	workloads []*workload
	primary   *testcluster.Node // at the start of the script
	followers []*testcluster.Node
}

// play runs the script, after a first write of each workload has started the SQL worker and opened the connections.
func (s script) play(r *round, ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, scriptTimeout)
	defer cancel()
	primary, err := r.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	followers := slices.DeleteFunc(slices.Clone(r.Nodes), func(n *testcluster.Node) bool { return n == primary })
	for _, w := range s.workloads {
		r.newClient(w, 0, patient).write(ctx, primary)
	}
	return errors.Join(s.steps(&stage{r, s.workloads, primary, followers}, ctx), ctx.Err())
}

// isolatePrimary writes, retries and reads on a primary that still holds its lease, but whose commits reach no
// follower. The failover loses all those commits.
func (s *stage) isolatePrimary(ctx context.Context) error {
	if err := s.dropPrimarysPackets(); err != nil {
		return err
	}
	var clients sync.WaitGroup
	defer clients.Wait()
	for _, w := range s.workloads {
		clients.Go(func() { s.newClient(w, 1, patient).write(ctx, s.primary) })
		if slices.Contains(w.kinds, model.Read) {
			clients.Go(func() {
				sleep(ctx, 2*firstRetry)
				s.newClient(w, 2, patient).read(ctx, s.primary)
			})
		}
	}
	_, err := s.WaitPrimary(ctx, s.primary)
	return errors.Join(err, s.Network.Heal())
}

// dropPrimarysPackets keeps the first primary from reaching its followers.
func (s *stage) dropPrimarysPackets() error {
	for _, n := range s.followers {
		if err := s.Network.Drop(s.HostNumber(s.primary), s.HostNumber(n)); err != nil {
			return err
		}
	}
	return nil
}

// isolateFollower moves two sessions to a follower that lacks a commit. One session wrote the commit, and one read it.
func (s *stage) isolateFollower(ctx context.Context) error {
	stale := s.followers[0]
	if err := s.Network.Cut(s.HostNumber(stale)); err != nil {
		return err
	}
	var clients sync.WaitGroup
	for _, w := range s.workloads {
		clients.Go(func() {
			writer, reader := s.newClient(w, 1, 3*time.Second), s.newClient(w, 2, 3*time.Second)
			writer.write(ctx, s.primary)
			reader.read(ctx, s.primary)
			clients.Go(func() { writer.read(ctx, stale) })
			reader.read(ctx, stale)
		})
	}
	clients.Wait()
	return s.Network.Heal()
}

// outrunCapture reads on the primary and then on a follower, just after a commit that takes a while to capture.
func (s *stage) outrunCapture(ctx context.Context) error {
	conn, err := openDatabase(s.primary.DB(testcluster.DatabaseName))
	if err != nil {
		return err
	}
	defer conn.Close()
	commitLocally := func(_ *client, _ context.Context, _ *testcluster.Node, o *model.Op) {
		sql, args := statement(o, s.primary.Name)
		err = conn.Exec("BEGIN IMMEDIATE; REPLACE INTO ballast VALUES (1, randomblob(2000000)); "+sql+"; COMMIT", args...)
		o.Outcome, o.Reason = model.Unknown, "not synced"
	}
	for _, w := range s.workloads {
		c := s.newClient(w, 1, patient)
		for range 10 {
			c.write(ctx, s.followers[0]) // lets replication catch up
			if c.do(ctx, s.primary, model.Append, commitLocally); err != nil {
				return err
			}
			c.read(ctx, s.primary)
			c.read(ctx, s.followers[0])
		}
	}
	return nil
}

// loseAllHosts kills every host just after each workload has confirmed a write by repeating it. Only the archive
// remains. An upload includes all earlier commits, so the control must be the last workload.
func (s *stage) loseAllHosts(ctx context.Context) error {
	for _, w := range s.workloads {
		s.newClient(w, 1, patient).do(ctx, s.primary, model.Add, func(c *client, ctx context.Context, n *testcluster.Node, o *model.Op) {
			s.newClient(noWait, 1, patient).sql(ctx, n, o)
			retrying((*client).sql)(c, ctx, n, o)
		})
	}
	for _, n := range append(s.followers, s.primary) {
		n.Crash()
	}
	s.restored = filepath.Join(s.Dir, "restored.db")
	_, err := s.primary.Exec(ctx, "restore", "file://"+filepath.Join(s.archiveDir(), testcluster.DatabaseName), "-o", s.restored)
	return err
}
