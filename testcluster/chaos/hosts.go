package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/testcluster"
)

// idleDatabases is the number of unused databases that withIdleDatabases adds.
const idleDatabases = 150

// withIdleDatabases makes every node replicate many databases that are never written.
func (u *setup) withIdleDatabases(Options) {
	for i := range idleDatabases {
		u.idle = append(u.idle, fmt.Sprintf("idle%d", i))
	}
}

// withSpare adds an extra host to the virtual network. No node runs on it initially.
func (u *setup) withSpare(Options) { u.Spare = 1 }

// terminateSeveral sends SIGTERM to two or more nodes concurrently, as when several hosts reboot.
func (a *injector) terminateSeveral() error {
	nodes := a.rng.Perm(len(a.Nodes))[:2+a.rng.IntN(len(a.Nodes)-1)]
	var ends errgroup.Group
	var ended []*testcluster.Node
	for _, i := range nodes {
		n := a.Nodes[i]
		ended = append(ended, n)
		a.recordFault(fmt.Sprintf("SIGTERM of lsnode, of %d", len(nodes)), n, false)
		ends.Go(func() error {
			err := n.Terminate(30 * time.Second)
			if errors.Is(err, testcluster.ErrKilled) {
				return err
			}
			// Ignore a nonzero exit status. It is expected if no other node could take over as primary.
			return nil
		})
	}
	err := errors.Join(ends.Wait(), a.pause(0, 2*time.Second))
	return errors.Join(err, a.start(ended...))
}

// readdress kills all hosts and restarts them with their addresses rotated.
func (a *injector) readdress() error {
	type endpoint struct {
		space  testcluster.Namespace
		listen string
	}
	var endpoints []endpoint
	for _, n := range a.Nodes {
		a.recordFault("all hosts are stopped and change their addresses", n, false)
		endpoints = append(endpoints, endpoint{n.Space, n.Listen})
		a.killHost(n)
	}
	for i, n := range a.Nodes {
		p := endpoints[(i+1)%len(endpoints)]
		n.Space, n.Listen = p.space, p.listen
	}
	var starts errgroup.Group
	for _, n := range a.Nodes {
		starts.Go(func() error { return a.startHost(a.ctx, n) })
	}
	return starts.Wait()
}

// clone copies a follower's files to a spare host and runs a second node from them, alongside the original.
// Half of the time it also kills the primary. It returns an error if the cloned node becomes primary. The
// cloned node's data is not checked afterwards.
func (a *injector) clone() (err error) {
	n, err := a.follower()
	if err != nil {
		return err
	}
	a.recordFault("its host is copied, and the copy runs beside it", n, false)
	if err := n.Terminate(30 * time.Second); err != nil {
		return err
	}
	from, to := filepath.Dir(n.DataDir), filepath.Join(a.dir, "clone")
	if err := command("cp", "-a", from, to); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(to)) }()
	if err := a.StartNode(n); err != nil {
		return err
	}
	if err := a.awaitServing(a.ctx, n); err != nil {
		return err
	}
	cloned := a.cloneNode(n, to)
	if err := cloned.Start(); err != nil {
		return err
	}
	defer func() {
		cloned.Kill()
		err = errors.Join(err, cloned.KillGuards())
	}()
	watching, stop := context.WithCancel(a.ctx)
	wasPrimary := make(chan bool, 1)
	go func() {
		_, err := cloned.WaitFor(watching, "what must not be", testcluster.IsPrimary)
		wasPrimary <- err == nil
	}()
	if a.rng.IntN(2) == 0 {
		err = a.killPrimary()
	} else {
		err = a.pause(time.Second, 4*time.Second)
	}
	stop()
	if <-wasPrimary {
		err = errors.Join(err, fmt.Errorf("the copy of %s was primary beside it", n))
	}
	return err
}

// cloneNode returns a node that runs on the spare host from dir, a copy of n's files.
func (a *injector) cloneNode(n *testcluster.Node, dir string) *testcluster.Node {
	c := n.NodeConfig
	host := len(a.members()) + 1
	c.Space, c.Listen = a.Network.Space(host), a.Network.Address(host)+":7400"
	c.DataDir, c.LogFile = filepath.Join(dir, filepath.Base(n.DataDir)), filepath.Join(a.dir, "clone.log")
	c.Databases = nil
	for _, name := range a.Databases {
		rel, err := filepath.Rel(filepath.Dir(n.DataDir), n.DB(name))
		if err != nil {
			panic(err) // unreachable: both paths are in the node's directory
		}
		c.Databases = append(c.Databases, name+"="+filepath.Join(dir, rel))
	}
	return testcluster.NewNode(c)
}

// replaceHost kills a follower's host, removes it from the cluster, and joins an empty host under the same
// name.
func (a *injector) replaceHost() error {
	n, err := a.follower()
	if err != nil {
		return err
	}
	a.recordFault("its host is lost, it is removed, and a new host joins", n, false)
	a.killHost(n)
	// Retry the removal until it succeeds, because the primary may change.
	for removed := false; !removed; {
		primary, err := a.WaitPrimary(a.ctx)
		if err != nil {
			return err
		}
		_, err = primary.Run(a.ctx, "remove", "--force", n.Name)
		s, serr := primary.Status(a.ctx)
		removed = err == nil || serr == nil && s.Peer(n.Name).Name == ""
		if perr := a.pause(0, 200*time.Millisecond); perr != nil {
			return errors.Join(perr, err)
		}
	}
	return errors.Join(a.wipeHost(n), a.start(n))
}
