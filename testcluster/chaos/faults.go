package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/chaos/history"
)

// fault describes one kind of failure that can be injected into a cluster.
type fault struct {
	name        string
	group       string                // selects this fault together with similar ones; may be empty
	description string                // human-readable description
	prepare     func(*setup, Options) // adjusts the cluster's setup; nil for the default
	inject      func(*injector) error // injects the fault and ends it; the caller waits for recovery
}

func (f fault) label() string { return f.name }

// in reports whether a comma-separated list has the fault's name or group. An empty list selects all faults.
func (f fault) in(list string) bool { return wanted(list, f.name) || wanted(list, f.group) }

// faults lists all faults.
var faults = []fault{
	// Crashes and shutdowns.
	{name: "kill-primary", group: "crashes",
		description: "lsnode on the primary's host is killed; its guard and the application live",
		inject:      (*injector).killPrimary},
	{name: "kill-host", group: "crashes", description: "the primary's host dies: lsnode, guard and application",
		inject: (*injector).killPrimaryHost},
	{name: "kill-unguarded", group: "crashes",
		description: "lsnode and its guard are killed, and the application goes on writing",
		inject:      (*injector).killUnguarded},
	{name: "kill-guard", group: "crashes", description: "every guard is killed, and then the primary's lsnode",
		inject: (*injector).killGuard},
	{name: "kill-follower", group: "crashes", description: "a follower is killed",
		inject: (*injector).killFollower},
	{name: "kill-follower-host", group: "crashes", description: "a follower's host dies: lsnode, guard and application",
		inject: (*injector).killFollowerHost},
	{name: "kill-majority", group: "crashes", description: "two of three nodes are killed",
		inject: (*injector).killMajority},
	{name: "kill-all", group: "crashes", description: "all nodes are killed at once, or all hosts",
		inject: (*injector).killAll},
	{name: "kill-crowded", group: "crashes", description: "the primary is killed while the cluster has many databases",
		prepare: (*setup).withIdleDatabases, inject: (*injector).killPrimary},
	{name: "terminate", group: "crashes", description: "the primary is stopped in order",
		inject: (*injector).terminate},
	{name: "terminate-several", group: "crashes", description: "two nodes or all are stopped at the same time",
		inject: (*injector).terminateSeveral},

	// Stalls.
	{name: "stop-primary", group: "stalls",
		description: "lsnode on the primary stands still for a while, and goes on",
		inject:      (*injector).stopPrimary},
	{name: "stop-application", group: "stalls", description: "lsnode and application on the primary stand still, and go on",
		inject: (*injector).stopApplication},
	{name: "stop-host", group: "stalls",
		description: "everything on the primary's host stands still, as in a suspended machine, and goes on",
		inject:      (*injector).stopHost},
	{name: "stop-follower", group: "stalls", description: "a follower stands still, and goes on",
		inject: (*injector).stopFollower},

	// Network faults and outages.
	{name: "cut-primary", group: "network", description: "all packets of the primary are dropped",
		inject: (*injector).cutPrimary},
	{name: "cut-follower", group: "network", description: "all packets of a follower are dropped",
		inject: (*injector).cutFollower},
	{name: "one-way", group: "network", description: "the primary can only send, or only receive",
		inject: (*injector).oneWay},
	{name: "unplug", group: "network", description: "the primary's link goes down",
		inject: (*injector).unplug},
	{name: "flapping", group: "network", description: "one node after the other is cut off for moments",
		inject: (*injector).flapping},
	{name: "lossy", group: "network", description: "every link loses packets",
		inject: (*injector).lossy},
	{name: "slow", group: "network", description: "every packet is late",
		inject: (*injector).slow},
	{name: "nats-down", group: "network", description: "the NATS server that carries the commits dies",
		prepare: (*setup).withNATS, inject: (*injector).natsDown},
	{name: s3Down, description: "the archive's store dies or hangs, and perhaps a node too",
		prepare: (*setup).withArchive, inject: (*injector).storeDown},

	// Full and damaged disks.
	{name: "full-primary", group: "disks", description: "the primary's disk is full for a while",
		prepare: (*setup).withDisks, inject: (*injector).fullPrimary},
	{name: "full-follower", group: "disks", description: "a follower's disk is full for a while",
		prepare: (*setup).withDisks, inject: (*injector).fullFollower},
	{name: "stray-write", group: "disks", description: "root removes a follower's read-only mark, and writes to the copy",
		inject: (*injector).strayWrite},
	{name: "emptied", group: "disks", description: "a node comes back with an empty disk",
		inject: (*injector).wipeFollower},
	{name: "seeding", group: "disks", description: "a node is killed again and again while it gets its first copy",
		prepare: (*setup).withBulk, inject: (*injector).killWhileSeeding},

	// Removed and replaced files.
	{name: "file-removed", group: "files", description: "somebody removes a database's file",
		prepare: (*setup).withSupervisor, inject: displace(fileRemoved)},
	{name: "file-moved", group: "files", description: "somebody puts another file in its place with `mv`",
		prepare: (*setup).withSupervisor, inject: displace(fileMoved, fileMovedOver)},
	{name: "file-copied", group: "files", description: "somebody writes another file over it with `cp`",
		prepare: (*setup).withSupervisor, inject: displace(fileCopied, fileCopiedOver)},
	{name: "file-copied-down", group: "files", description: "the same while nothing runs",
		prepare: (*setup).withSupervisor, inject: displace(fileCopiedDown)},
	{name: "wal-disagrees", group: "files",
		description: "WAL and index disagree: the `-wal` is removed, or the file is overwritten slowly",
		prepare:     (*setup).withSupervisor, inject: displace(walRemoved, fileCopiedSlowly)},
	{name: "file-anew", group: "files", description: "the file is removed, and an application makes a new one",
		prepare: (*setup).withSupervisor, inject: displace(fileRecreated)},
	{name: "file-restored", group: "files", description: "somebody puts an old backup in its place",
		prepare: (*setup).withSupervisor, inject: displace(fileRestored, fileRestoredWAL)},
	{name: "file-gone", group: "files", description: "the file is gone when a node starts",
		prepare: (*setup).withSupervisor, inject: displace(fileGone)},
	{name: "data-gone", group: "files", description: "the file is there when a node starts, and its data dir is gone",
		prepare: (*setup).withSupervisor, inject: displace(dataGone)},

	// Host changes.
	{name: "readdressed", group: "hosts", description: "all hosts come up with one another's addresses",
		inject: (*injector).readdress},
	{name: "cloned", group: "hosts", description: "a host is cloned, and the clone runs beside it",
		prepare: (*setup).withSpare, inject: (*injector).clone},
	{name: "replaced", group: "hosts", description: "a host is lost for good, and a new one takes its name",
		inject: (*injector).replaceHost},

	// Combined faults.
	{name: "several",
		description: "the network is bad, and something is killed or stands still meanwhile",
		inject:      (*injector).several},

	// Faults for a cluster of two hosts, in which the archive casts the third vote.
	{name: "in-turn", group: "vote",
		description: "one host dies, and once the other writes, that one too; either comes back first",
		inject:      (*injector).oneAfterTheOther},
	{name: "apart", group: "vote", description: "the hosts lose each other, and perhaps the primary also loses the store",
		inject: (*injector).partitionHosts},
	{name: "store-cut", group: "vote", description: "one host or both lose the store, and perhaps a host dies",
		inject: (*injector).storeCut},
	{name: "store-slow", group: "vote", description: "the store answers slowly while a host dies or stands still",
		inject: (*injector).storeSlow},
	{name: "store-failing", group: "vote", description: "the store refuses requests, and loses answers to what it has done",
		inject: (*injector).storeFailing},
	{name: "store-full", group: "vote", description: "the store accepts nothing",
		inject: (*injector).storeFull},
}

// injector holds the state of one injection of a fault.
type injector struct {
	*scenario
	ctx context.Context
	rng *rand.Rand
	// openExceptions lists the periods, not yet ended, in which a fault may disturb reads on a node. The
	// history check ignores reads in these periods. They end when the cluster has recovered.
	openExceptions []history.Exception
}

// fork returns an injector for another goroutine.
func (a *injector) fork(ctx context.Context) *injector {
	return &injector{scenario: a.scenario, ctx: ctx, rng: rand.New(rand.NewPCG(a.rng.Uint64(), 3))}
}

// awaitPrimaryStatus waits until the hosts have settled and the primary's status meets the condition.
func (a *injector) awaitPrimaryStatus(what string, cond func(testcluster.Status) bool) error {
	for {
		if err := a.settle(a.ctx); err != nil {
			return err
		}
		n, err := a.WaitPrimary(a.ctx)
		if err != nil {
			return err
		}
		part, cancel := context.WithTimeout(a.ctx, 5*time.Second)
		_, err = n.WaitFor(part, what, cond)
		cancel()
		if err == nil || a.ctx.Err() != nil {
			return err
		}
	}
}

// pause sleeps for a random duration within the given bounds, or until the context is done.
func (a *injector) pause(least, most time.Duration) error {
	select {
	case <-a.ctx.Done():
		return a.ctx.Err()
	case <-time.After(least + time.Duration(a.rng.Int64N(int64(most-least+1)))):
		return nil
	}
}

// recordFault adds a fault to the run's history file and returns the fault's time. n is the affected node, or
// nil if there is no specific one. takeover is true if n is the primary and the fault should cause a failover.
func (a *injector) recordFault(what string, n *testcluster.Node, takeover bool) int64 {
	f := history.Fault{What: what, At: app.Clock()}
	if n != nil {
		f.Node = n.Name
	}
	if takeover {
		f.Primary = n.Name
	}
	a.file.Fault(f)
	return f.At
}

// recordException records in the run's history file that some checks do not apply to node n, from the given
// time until now. If the writes argument is true, n may accept writes although it is not primary. If the reads
// argument is true, n's replica may be missing, stall or revert to an older state.
func (a *injector) recordException(n *testcluster.Node, from int64, writes, reads bool, why string) {
	a.file.Exception(history.Exception{Node: n.Name, From: from, Until: app.Clock(), Writes: writes, Reads: reads,
		Why: why})
}

// exceptReads exempts node n from some of the read checks at the end of the run. From the given time until the
// cluster has recovered, n's replica may be missing, stall or revert to an older state.
func (a *injector) exceptReads(n *testcluster.Node, from int64, why string) {
	a.openExceptions = append(a.openExceptions, history.Exception{Node: n.Name, From: from, Reads: true, Why: why})
}

// closeExceptions ends the open exceptions now and records them in the test history. Each of them is a period
// in which the checker tolerates a missing, stalled or stale replica because of an injected fault.
func (a *injector) closeExceptions() {
	for _, x := range a.openExceptions {
		x.Until = app.Clock()
		a.file.Exception(x)
	}
	a.openExceptions = nil
}

// primary waits until an application commits, and returns the primary.
func (a *injector) primary() (*testcluster.Node, error) {
	if err := a.awaitWrites(a.ctx); err != nil {
		return nil, err
	}
	return a.WaitPrimary(a.ctx)
}

// follower waits for a primary and returns a random other node.
func (a *injector) follower() (*testcluster.Node, error) {
	primary, err := a.WaitPrimary(a.ctx)
	if err != nil {
		return nil, err
	}
	i := a.index(primary) + 1 + a.rng.IntN(len(a.Nodes)-1)
	return a.Nodes[i%len(a.Nodes)], nil
}

// otherHosts returns the numbers that identify the hosts of all members except n in the virtual network.
func (a *injector) otherHosts(n *testcluster.Node) (all []int) {
	for _, m := range a.members() {
		if m != n {
			all = append(all, a.hostNumber(m))
		}
	}
	return all
}

// awaitTakeover waits until an application commits after the given time. The commit must be on a node other
// than old, or on any node if old is nil. It then pauses for up to 700 ms.
func (a *injector) awaitTakeover(old *testcluster.Node, since int64) error {
	if _, _, err := testcluster.Heir(a.ctx, a.firstWriters(), old, since); err != nil {
		return err
	}
	return a.pause(0, 700*time.Millisecond)
}

// resume sends SIGCONT to a suspended node. It restarts the node if that fails, as when the guard (lsnode's
// watchdog process) has killed it in the meantime.
func (a *injector) resume(n *testcluster.Node) error {
	if err := n.Cont(); err == nil {
		return nil
	}
	return a.StartNode(n)
}

// start restarts those of the given nodes that are not running.
func (a *injector) start(nodes ...*testcluster.Node) error {
	var errs []error
	for _, n := range nodes {
		if !n.Running() {
			errs = append(errs, a.StartNode(n))
		}
	}
	return errors.Join(errs...)
}

// several injects a network fault and a process fault concurrently.
func (a *injector) several() error {
	networks := []func(*injector) error{(*injector).lossy, (*injector).slow, (*injector).flapping}
	processes := []func(*injector) error{(*injector).killPrimaryHost, (*injector).killFollower, (*injector).killAll, (*injector).stopFollower,
		(*injector).killMajority, (*injector).killGuard}
	one, other := networks[a.rng.IntN(len(networks))], processes[a.rng.IntN(len(processes))]
	beside := a.fork(a.ctx)
	ended := make(chan error, 1)
	go func() { ended <- one(beside) }()
	err := other(a)
	if err != nil {
		err = fmt.Errorf("while the network was bad: %w", err)
	}
	return errors.Join(err, <-ended)
}
