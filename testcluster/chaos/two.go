package chaos

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/ports"
	"github.com/lsnode/lsnode/testcluster/s3server"
)

// withVotingArchive makes the archive cast the third vote in a cluster of two hosts. Each host reaches the
// archive's S3 server through its own proxy. The server listens on the test machine's loopback interface, where
// the proxies can reach it.
func (u *setup) withVotingArchive(o Options) {
	free, err := ports.Free(1)
	if err != nil {
		u.err = err
		return
	}
	dir := filepath.Join(u.dir, "store")
	u.err = s3server.MakeBucket(dir)
	u.store = &store{address: fmt.Sprintf("127.0.0.1:%d", free[0]), onLoopback: true}
	u.services = append(u.services, testcluster.Service{Name: "S3 server",
		Argv: s3server.Argv(o.S3, u.store.address, dir)})
	u.Args = append(u.Args, "--archive-votes")
	u.Env = append(u.Env, s3server.Env()...)
}

// startProxies gives each node its own proxy to the S3 server, so that a fault can disrupt one node's access to
// the archive. It does nothing unless the test uses a two-host cluster.
func (s *scenario) startProxies() error {
	if s.store == nil || !s.store.onLoopback {
		return nil
	}
	for i, n := range s.Nodes {
		l, err := s.Network.Hub().Listen("tcp", testcluster.HubAddress+":0")
		if err != nil {
			return err
		}
		p, err := s3server.StartProxyAt(l, "http://"+s.store.address, s.plan.Seed+uint64(i), nil)
		if err != nil {
			return err
		}
		s.store.proxies = append(s.store.proxies, p)
		n.Args = append(n.Args, "--archive", s3server.URL(p.Endpoint(), "cluster"))
	}
	return nil
}

// setStoreFaults applies f to the S3 requests of the given nodes, or of all nodes if none is given.
func (a *injector) setStoreFaults(f s3server.Faults, nodes ...*testcluster.Node) {
	if len(nodes) == 0 {
		nodes = a.Nodes
	}
	for _, n := range nodes {
		a.store.proxies[a.index(n)].Set(f)
	}
}

// awaitArchiveVote waits until both hosts are up and the archive can vote.
//
// Just after a host returns, the primary may still need the archive's vote. In half of the calls, the function
// also waits until that vote is no longer needed.
func (a *injector) awaitArchiveVote() error {
	rest := a.rng.IntN(2) == 0
	return a.awaitPrimaryStatus("an archive that votes", func(s testcluster.Status) bool {
		return s.Archive.Vote.State == "ready" && s.Archive.Vote.MayFail == 1 || !rest && s.Archive.Vote.State == "needed"
	})
}

// partitionHosts cuts the network between the two hosts. Writes must continue, because one host and the archive
// form a quorum.
//
// Half of the time, the primary then loses the archive as well, and the other host must take over.
func (a *injector) partitionHosts() error {
	old, err := a.primary()
	if err != nil {
		return err
	}
	heir := a.Nodes[1-a.index(old)]
	deposed := a.rng.IntN(2) == 0
	a.recordFault("the hosts lose each other", old, false)
	if err := errors.Join(a.Network.Drop(1, 2), a.Network.Drop(2, 1)); err != nil {
		return err
	}
	if err := a.pause(0, 3*time.Second); err != nil {
		return err
	}
	if err := a.awaitWritesDegraded(); err != nil {
		return err
	}
	if deposed {
		at := a.recordFault("and it loses the archive's store", old, true)
		a.setStoreFaults(s3server.Faults{Hang: true}, old)
		if err := a.awaitTakeover(old, at); err != nil {
			return fmt.Errorf("%s does not take over: %w", heir, err)
		}
	}
	a.setStoreFaults(s3server.Faults{})
	return a.Network.Heal()
}

// awaitWritesDegraded waits until a writer on any node commits. Unlike awaitWrites, it does not restart
// nodes or wait for the cluster to settle.
func (a *injector) awaitWritesDegraded() error {
	if _, _, err := testcluster.Heir(a.ctx, a.firstWriters(), nil, app.Clock()); err != nil {
		return fmt.Errorf("nobody can write: %w", err)
	}
	return nil
}

// storeCut makes the S3 server unreachable from both hosts, and checks that writes continue. It may then kill
// a node. In that case the surviving node must resume writing alone once the server is reachable again.
func (a *injector) storeCut() error {
	return a.storeFails("can't be reached", s3server.Faults{Hang: true})
}

// storeFull makes the S3 server reject all writes for a while, and checks that database commits continue. It
// may then also kill a node.
func (a *injector) storeFull() error {
	return a.storeFails("is full", s3server.Faults{Answers: []s3server.Answer{s3server.Full}, Rate: 1, OnlyWrites: true})
}

func (a *injector) storeFails(how string, f s3server.Faults) error {
	a.recordFault("the store "+how, nil, false)
	a.setStoreFaults(f)
	for range 1 + a.rng.IntN(5) {
		if err := a.awaitWrites(a.ctx); err != nil {
			return fmt.Errorf("while the store %s: %w", how, err)
		}
		if err := a.pause(50*time.Millisecond, 500*time.Millisecond); err != nil {
			return err
		}
	}
	if a.rng.IntN(3) == 0 {
		a.setStoreFaults(s3server.Faults{})
		return nil
	}
	dead := a.Nodes[a.rng.IntN(2)]
	a.recordFault("SIGKILL of lsnode, while the store "+how, dead, false)
	dead.Kill()
	if err := a.pause(0, 5*time.Second); err != nil {
		return err
	}
	a.setStoreFaults(s3server.Faults{})
	if err := a.awaitWritesDegraded(); err != nil {
		return fmt.Errorf("with the store back and one host: %w", err)
	}
	return a.start(dead)
}

// storeSlow slows down all S3 requests, and meanwhile kills or suspends a node.
func (a *injector) storeSlow() error {
	delay := time.Duration(20+a.rng.IntN(780)) * time.Millisecond
	a.recordFault(fmt.Sprintf("the store takes %v to answer", delay), nil, false)
	return a.failNodeDuring(s3server.Faults{Delay: delay})
}

// storeFailing kills or suspends a node while the S3 server is unreliable. The server rejects many requests,
// and loses the responses to some that it has executed.
func (a *injector) storeFailing() error {
	a.recordFault("the store refuses and loses requests", nil, false)
	return a.failNodeDuring(s3server.Faults{
		Answers: []s3server.Answer{s3server.InternalError, s3server.SlowDown}, Rate: 0.05 + 0.3*a.rng.Float64(),
		Lost: 0.2 * a.rng.Float64(),
	})
}

func (a *injector) failNodeDuring(f s3server.Faults) error {
	a.setStoreFaults(f)
	defer a.setStoreFaults(s3server.Faults{})
	return []func(*injector) error{(*injector).killPrimary, (*injector).killFollower, (*injector).stopPrimary,
		(*injector).killPrimaryHost}[a.rng.IntN(4)](a)
}

// oneAfterTheOther kills one host of a two-host cluster, waits until the second host accepts writes, and kills
// the second host too. It then restarts one of them at random. That node must resume writing alone, with the
// archive casting the second vote of the quorum.
func (a *injector) oneAfterTheOther() error {
	first := a.Nodes[a.rng.IntN(2)]
	at := a.recordFault("SIGKILL of lsnode, guard and application, of one host", first, false)
	a.killHost(first)
	if err := a.awaitTakeover(first, at); err != nil {
		return err
	}
	second := a.Nodes[1-a.index(first)]
	a.recordFault("SIGKILL of lsnode, guard and application, of the host that was left", second, false)
	a.killHost(second)
	back := a.Nodes[a.rng.IntN(2)]
	if err := a.startHost(a.ctx, back); err != nil {
		return err
	}
	if err := a.awaitWritesDegraded(); err != nil {
		return fmt.Errorf("with %s back alone: %w", back, err)
	}
	return a.startHost(a.ctx, a.Nodes[1-a.index(back)])
}
