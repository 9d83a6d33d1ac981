package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

const lagGroup = "lags"

// lags lists further faults for a [Rig], by topology. In each, the primary's host dies while followers that renew its lease
// are far behind.
var lags = map[string][]fault{
	threeHosts: {
		{name: "lag-follower", group: lagGroup, description: "the primary's host dies while a follower receives an import",
			inject: func(a *injector) error { return a.killPrimaryWhileLagging(1) }},
		{name: "lag-majority", group: lagGroup, description: "the same while both followers receive it",
			inject: func(a *injector) error { return a.killPrimaryWhileLagging(2) }},
	},
	withWitness: {
		{name: "lag-standby", group: lagGroup, description: "the same while the proxy confirms writes with one copy",
			inject: (*injector).killPrimaryWithOneCopy},
	},
}

const (
	// An import of importBytes takes half a minute at laggingBits per second. The links become fast again much earlier.
	importBytes = 8 << 20
	laggingBits = 2e6
	// stuckTime outlasts the ten seconds after which the primary treats a database as stuck.
	stuckTime = 13 * time.Second
)

// startLag slows the links of some followers, and commits an import on the primary, which it returns. The function end
// restores the links.
func (a *injector) startLag(followers int) (primary *testcluster.Node, end func() error, err error) {
	if primary, err = a.primary(); err != nil {
		return nil, nil, err
	}
	slow := slices.DeleteFunc(slices.Clone(a.Nodes), func(n *testcluster.Node) bool { return n == primary })[:followers]
	for _, n := range slow {
		a.recordFault("its link is slow during an import", n, false)
		if err := a.Network.Throttle(a.hostNumber(n), laggingBits); err != nil {
			return nil, nil, err
		}
	}
	end = func() (err error) {
		for _, n := range slow {
			err = errors.Join(err, a.Network.Unthrottle(a.hostNumber(n)))
		}
		return err
	}
	conn, err := app.Open(primary.DB(testcluster.DatabaseName), app.Settings{Busy: time.Minute})
	if err != nil {
		return nil, nil, err
	}
	err = conn.Exec(fmt.Sprintf("BEGIN IMMEDIATE; CREATE TABLE IF NOT EXISTS import(id INTEGER PRIMARY KEY, b); "+
		"REPLACE INTO import VALUES (1, randomblob(%d)); COMMIT", importBytes))
	return primary, end, errors.Join(err, conn.Close())
}

func (a *injector) killPrimaryWhileLagging(followers int) error {
	primary, end, err := a.startLag(followers)
	if err != nil {
		return err
	}
	if err := a.pause(stuckTime, stuckTime+3*time.Second); err != nil {
		return err
	}
	at := a.recordFault("SIGKILL of lsnode, guard and application", primary, true)
	a.killHost(primary)
	// The kernel would otherwise deliver what the killed node has written to its sockets.
	if err := errors.Join(a.Network.Cut(a.hostNumber(primary)), end(), a.awaitTakeover(primary, at), a.Network.Heal()); err != nil {
		return err
	}
	return a.startHost(a.ctx, primary)
}

// killPrimaryWithOneCopy needs writes through the proxy. It keeps the primary's host down for longer than a failover takes.
func (a *injector) killPrimaryWithOneCopy() error {
	primary, end, err := a.startLag(1)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(a.ctx, 2*stuckTime)
	defer cancel()
	if _, err := primary.WaitFor(ctx, "writes with one copy", func(s testcluster.Status) bool {
		return slices.ContainsFunc(s.Problems, func(p testcluster.Problem) bool { return strings.Contains(p.Message, "cannot take over") })
	}); err != nil {
		return err
	}
	if err := a.pause(2*time.Second, 4*time.Second); err != nil {
		return err
	}
	a.recordFault("SIGKILL of lsnode, guard and application", primary, false)
	a.killHost(primary)
	if err := errors.Join(a.Network.Cut(a.hostNumber(primary)), end(), a.pause(stuckTime, stuckTime), a.Network.Heal()); err != nil {
		return err
	}
	return a.startHost(a.ctx, primary)
}
