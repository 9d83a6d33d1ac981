package chaos

import (
	"errors"
	"time"

	"github.com/lsnode/lsnode/testcluster"
)

const failoverGroup = "failovers"

// failovers lists further faults for a [Rig] of three hosts. They test which commits a new primary starts from.
var failovers = []fault{
	{name: "switchover", group: failoverGroup, description: "an operator moves the primary",
		inject: (*injector).switchover},
	{name: "kill-with-stale-follower", group: failoverGroup, description: "the primary's host dies while a follower is behind",
		inject: (*injector).killWithStaleFollower},
	{name: "kill-successor", group: failoverGroup, description: "an isolated primary returns when its successor dies",
		inject: (*injector).killSuccessor},
}

// switchover moves the primary. It retries, because the command fails while no follower is ready.
func (a *injector) switchover() error {
	for {
		old, err := a.primary()
		if err != nil {
			return err
		}
		a.recordFault("a switchover", old, true)
		if _, err = old.Run(a.ctx, "switchover"); err == nil || a.pause(time.Second, 2*time.Second) != nil {
			return err
		}
	}
}

func (a *injector) killWithStaleFollower() error {
	stale, err := a.follower()
	if err != nil {
		return err
	}
	return a.killPrimaryWithout(stale)
}

func (a *injector) killSuccessor() error {
	old, err := a.primary()
	if err != nil {
		return err
	}
	return a.killPrimaryWithout(old)
}

// killPrimaryWithout isolates a node while the others commit. It then kills the primary's host and reconnects the
// node, so that the election needs a voter that lacks confirmed commits.
func (a *injector) killPrimaryWithout(isolated *testcluster.Node) error {
	at := a.recordFault("all its packets are dropped", isolated, false)
	if err := a.Network.Cut(a.hostNumber(isolated)); err != nil {
		return err
	}
	if err := errors.Join(a.awaitTakeover(isolated, at), a.pause(0, 2*time.Second)); err != nil {
		return err
	}
	primary, err := a.WaitPrimary(a.ctx, isolated)
	if err != nil {
		return err
	}
	at = a.recordFault("SIGKILL of lsnode, guard and application", primary, true)
	a.killHost(primary)
	if err := a.Network.Heal(); err != nil {
		return err
	}
	if err := a.awaitTakeover(primary, at); err != nil {
		return err
	}
	return a.startHost(a.ctx, primary)
}
