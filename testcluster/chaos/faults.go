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
	part    string // heading for this fault and the following ones, up to the next heading
	name    string
	does    string                // human-readable description
	prepare func(*setup, Options) // adjusts the cluster's setup; nil for the default
	inject  func(*act) error      // injects the fault and ends it; the caller waits for recovery
}

func (f fault) label() string { return f.name }

// faults lists all faults.
var faults = []fault{
	{part: "Killed", name: "kill-primary",
		does:   "lsnode on the primary's host is killed; its guard and the application live",
		inject: (*act).killPrimary},
	{name: "kill-host", does: "the primary's host dies: lsnode, guard and application",
		inject: (*act).killPrimaryHost},
	{name: "kill-unguarded", does: "lsnode and its guard are killed, and the application goes on writing",
		inject: (*act).killUnguarded},
	{name: "kill-guard", does: "every guard is killed, and then the primary's lsnode",
		inject: (*act).killGuard},
	{name: "kill-follower", does: "a follower is killed",
		inject: (*act).killFollower},
	{name: "kill-majority", does: "two of three nodes are killed",
		inject: (*act).killMajority},
	{name: "kill-all", does: "all nodes are killed at once, or all hosts",
		inject: (*act).killAll},
	{name: "kill-crowded", does: "the primary is killed while the cluster has many databases",
		prepare: (*setup).withMany, inject: (*act).killPrimary},
	{name: "terminate", does: "the primary is stopped in order",
		inject: (*act).terminate},
	{name: "terminate-several", does: "two nodes or all are stopped at the same time",
		inject: (*act).terminateSeveral},
	{part: "Stopped, and let go on", name: "stop-primary",
		does:   "lsnode on the primary stands still for a while, and goes on",
		inject: (*act).stopPrimary},
	{name: "stop-application", does: "lsnode and application on the primary stand still, and go on",
		inject: (*act).stopApplication},
	{name: "stop-host", does: "everything on the primary's host stands still, as in a suspended machine, and goes on",
		inject: (*act).stopHost},
	{name: "stop-follower", does: "a follower stands still, and goes on",
		inject: (*act).stopFollower},
	{part: "Cut off", name: "cut-primary", does: "all packets of the primary are dropped",
		inject: (*act).cutPrimary},
	{name: "cut-follower", does: "all packets of a follower are dropped",
		inject: (*act).cutFollower},
	{name: "one-way", does: "the primary can only send, or only receive",
		inject: (*act).oneWay},
	{name: "unplug", does: "the primary's link goes down",
		inject: (*act).unplug},
	{name: "flapping", does: "one node after the other is cut off for moments",
		inject: (*act).flapping},
	{name: "lossy", does: "every link loses packets",
		inject: (*act).lossy},
	{name: "slow", does: "every packet is late",
		inject: (*act).slow},
	{name: "nats-down", does: "the NATS server that carries the commits dies",
		prepare: (*setup).withNATS, inject: (*act).natsDown},
	{name: s3Down, does: "the archive's store dies or hangs, and perhaps a node too",
		prepare: (*setup).withArchive, inject: (*act).storeDown},
	{part: "Filled and spoiled disks", name: "full-primary", does: "the primary's disk is full for a while",
		prepare: (*setup).withDisks, inject: (*act).fullPrimary},
	{name: "full-follower", does: "a follower's disk is full for a while",
		prepare: (*setup).withDisks, inject: (*act).fullFollower},
	{name: "stray-write", does: "root removes a follower's read-only mark, and writes to the copy",
		inject: (*act).strayWrite},
	{name: "emptied", does: "a node comes back with an empty disk",
		inject: (*act).emptied},
	{name: "seeding", does: "a node is killed again and again while it gets its first copy",
		prepare: (*setup).withBulk, inject: (*act).seeding},
	{part: "Files that people displace", name: "file-removed", does: "somebody removes a database's file",
		prepare: (*setup).withSupervisor, inject: displace(fileRemoved)},
	{name: "file-moved", does: "somebody puts another file in its place with `mv`",
		prepare: (*setup).withSupervisor, inject: displace(fileMoved, fileMovedOver)},
	{name: "file-copied", does: "somebody writes another file over it with `cp`",
		prepare: (*setup).withSupervisor, inject: displace(fileCopied, fileCopiedOver)},
	{name: "file-copied-down", does: "the same while nothing runs",
		prepare: (*setup).withSupervisor, inject: displace(fileCopiedDown)},
	{name: "wal-disagrees", does: "WAL and index disagree: the `-wal` is removed, or the file is overwritten slowly",
		prepare: (*setup).withSupervisor, inject: displace(walRemoved, fileCopiedSlowly)},
	{name: "file-anew", does: "the file is removed, and an application makes a new one",
		prepare: (*setup).withSupervisor, inject: displace(fileAnew)},
	{name: "file-restored", does: "somebody puts an old backup in its place",
		prepare: (*setup).withSupervisor, inject: displace(fileRestored, fileRestoredWAL)},
	{name: "file-gone", does: "the file is gone when a node starts",
		prepare: (*setup).withSupervisor, inject: displace(fileGone)},
	{name: "data-gone", does: "the file is there when a node starts, and its data dir is gone",
		prepare: (*setup).withSupervisor, inject: displace(dataGone)},
	{part: "Hosts that change", name: "readdressed", does: "all hosts come up with one another's addresses",
		inject: (*act).readdress},
	{name: "cloned", does: "a host is cloned, and the clone runs beside it",
		prepare: (*setup).withSpare, inject: (*act).clone},
	{name: "replaced", does: "a host is lost for good, and a new one takes its name",
		inject: (*act).replaceHost},
	{part: "Several at once", name: "several",
		does:   "the network is bad, and something is killed or stands still meanwhile",
		inject: (*act).several},
	{part: "Two hosts and an archive that votes", name: "two-kill-primary", does: "the primary's lsnode is killed",
		prepare: (*setup).withTwo, inject: two((*act).killPrimary)},
	{name: "two-kill-host", does: "the primary's host dies",
		prepare: (*setup).withTwo, inject: two((*act).killPrimaryHost)},
	{name: "two-kill-follower", does: "the other host dies",
		prepare: (*setup).withTwo, inject: two((*act).killFollower)},
	{name: "two-kill-all", does: "both hosts die",
		prepare: (*setup).withTwo, inject: two((*act).killAll)},
	{name: "two-in-turn", does: "one host dies, and once the other writes, that one too; either comes back first",
		prepare: (*setup).withTwo, inject: two((*act).oneAfterTheOther)},
	{name: "two-stop-primary", does: "lsnode on the primary stands still, and goes on",
		prepare: (*setup).withTwo, inject: two((*act).stopPrimary)},
	{name: "two-stop-host", does: "the primary's host stands still, and goes on",
		prepare: (*setup).withTwo, inject: two((*act).stopHost)},
	{name: "two-stop-follower", does: "the other host stands still, and goes on",
		prepare: (*setup).withTwo, inject: two((*act).stopFollower)},
	{name: "two-cut-primary", does: "the primary loses the other host and the store",
		prepare: (*setup).withTwo, inject: two((*act).cutTwo)},
	{name: "two-apart", does: "the hosts lose each other, and perhaps the primary also loses the store",
		prepare: (*setup).withTwo, inject: two((*act).apart)},
	{name: "two-store-cut", does: "one host or both lose the store, and perhaps a host dies",
		prepare: (*setup).withTwo, inject: two((*act).storeCut)},
	{name: "two-store-slow", does: "the store answers slowly while a host dies or stands still",
		prepare: (*setup).withTwo, inject: two((*act).storeSlow)},
	{name: "two-store-failing", does: "the store refuses requests, and loses answers to what it has done",
		prepare: (*setup).withTwo, inject: two((*act).storeFailing)},
	{name: "two-store-full", does: "the store accepts nothing",
		prepare: (*setup).withTwo, inject: two((*act).storeFull)},
	{name: "two-full-primary", does: "the primary's disk is full for a while",
		prepare: (*setup).withTwoDisks, inject: two((*act).fullPrimary)},
	{name: "two-full-follower", does: "the other host's disk is full for a while",
		prepare: (*setup).withTwoDisks, inject: two((*act).fullFollower)},
	{name: "two-replaced", does: "a host is lost for good, and a new one takes its name",
		prepare: (*setup).withTwo, inject: two((*act).replaceHost)},
}

// injector holds the state of one injection of a fault.
type act struct {
	*scene
	ctx     context.Context
	rng     *rand.Rand
	excused []history.Exception // exceptions that last until the cluster has recovered
}

// pause sleeps for a random duration between least and most, or until the context is done.
func (a *act) pause(least, most time.Duration) error {
	select {
	case <-a.ctx.Done():
		return a.ctx.Err()
	case <-time.After(least + time.Duration(a.rng.Int64N(int64(most-least+1)))):
		return nil
	}
}

// recordFault adds a fault on node n to the history and returns its time. takeover is true if n is the
// primary and another node must take over.
func (a *act) fault(what string, n *testcluster.Node, takeover bool) int64 {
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

// recordException exempts a node from the write checks, the read checks or both, between from and now.
func (a *act) except(n *testcluster.Node, from int64, writes, reads bool, why string) {
	a.file.Exception(history.Exception{Node: n.Name, From: from, Until: app.Clock(), Writes: writes, Reads: reads,
		Why: why})
}

// exceptReads exempts a node from the read checks until the cluster has recovered.
func (a *act) exceptReads(n *testcluster.Node, from int64, why string) {
	a.excused = append(a.excused, history.Exception{Node: n.Name, From: from, Reads: true, Why: why})
}

// closeExceptions ends the open exceptions and adds them to the history.
func (a *act) excuse() {
	for _, x := range a.excused {
		x.Until = app.Clock()
		a.file.Exception(x)
	}
	a.excused = nil
}

// primary waits until an application commits, and returns the primary.
func (a *act) primary() (*testcluster.Node, error) {
	if err := a.goesOn(a.ctx); err != nil {
		return nil, err
	}
	return a.WaitPrimary(a.ctx)
}

// follower waits for a primary and returns a random other node.
func (a *act) follower() (*testcluster.Node, error) {
	primary, err := a.WaitPrimary(a.ctx)
	if err != nil {
		return nil, err
	}
	i := a.index(primary) + 1 + a.rng.IntN(len(a.Nodes)-1)
	return a.Nodes[i%len(a.Nodes)], nil
}

// otherHosts returns the host numbers of all nodes except n.
func (a *act) others(n *testcluster.Node) (all []int) {
	for _, m := range a.Nodes {
		if m != n {
			all = append(all, a.number(m))
		}
	}
	return all
}

// awaitTakeover waits until an application commits on a node other than old, or on any node if old is nil.
// It then pauses briefly.
func (a *act) takenOver(old *testcluster.Node, since int64) error {
	if _, _, err := testcluster.Heir(a.ctx, a.leading(), old, since); err != nil {
		return err
	}
	return a.pause(0, 700*time.Millisecond)
}

// resume continues a suspended node, or restarts it if its guard has killed it in the meantime.
func (a *act) resume(n *testcluster.Node) error {
	if err := n.Cont(); err == nil {
		return nil
	}
	return a.StartNode(n)
}

// start restarts those of the given nodes that are not running.
func (a *act) start(nodes ...*testcluster.Node) error {
	var errs []error
	for _, n := range nodes {
		if !n.Running() {
			errs = append(errs, a.StartNode(n))
		}
	}
	return errors.Join(errs...)
}

// several injects a network fault and a process fault concurrently.
func (a *act) several() error {
	networks := []func(*act) error{(*act).lossy, (*act).slow, (*act).flapping}
	processes := []func(*act) error{(*act).killPrimaryHost, (*act).killFollower, (*act).killAll, (*act).stopFollower,
		(*act).killMajority, (*act).killGuard}
	one, other := networks[a.rng.IntN(len(networks))], processes[a.rng.IntN(len(processes))]
	beside := &act{scene: a.scene, ctx: a.ctx, rng: rand.New(rand.NewPCG(a.rng.Uint64(), 3))}
	ended := make(chan error, 1)
	go func() { ended <- one(beside) }() // the result is received below
	err := other(a)
	if err != nil {
		err = fmt.Errorf("while the network was bad: %w", err)
	}
	return errors.Join(err, <-ended)
}
