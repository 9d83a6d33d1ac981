package chaos

import (
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/s3server"
)

// isolatePrimary disconnects the primary by passing its host number to the callback cut. It restores the
// network shortly after another node has taken over.
func (a *injector) isolatePrimary(what string, cut func(host int) error) error {
	old, err := a.primary()
	if err != nil {
		return err
	}
	at := a.recordFault(what, old, true)
	if err := cut(a.hostNumber(old)); err != nil {
		return err
	}
	if err := a.awaitTakeover(old, at); err != nil {
		return err
	}
	return errors.Join(a.Network.Heal(), a.Network.Plug(a.hostNumber(old)))
}

// cutPrimary isolates the primary from all other members, and from the archive if that votes.
func (a *injector) cutPrimary() error {
	if a.topology.name != votingArchive {
		return a.isolatePrimary("all its packets are dropped", a.Network.Cut)
	}
	defer a.setStoreFaults(s3server.Faults{})
	return a.isolatePrimary("all its packets are dropped, and those to the store", func(host int) error {
		a.setStoreFaults(s3server.Faults{Hang: true}, a.Nodes[host-1])
		return a.Network.Cut(host)
	})
}

func (a *injector) unplug() error { return a.isolatePrimary("its link is down", a.Network.Unplug) }

// oneWay cuts the primary off from the other nodes in one direction, chosen at random. It drops either the
// primary's incoming packets or its outgoing packets.
func (a *injector) oneWay() error {
	if a.rng.IntN(2) == 0 {
		return a.isolatePrimary("it can only send", func(host int) error {
			var errs []error
			for _, other := range a.otherHosts(a.Nodes[host-1]) {
				errs = append(errs, a.Network.Drop(other, host))
			}
			return errors.Join(errs...)
		})
	}
	return a.isolatePrimary("it can only receive", func(host int) error {
		var errs []error
		for _, other := range a.otherHosts(a.Nodes[host-1]) {
			errs = append(errs, a.Network.Drop(host, other))
		}
		return errors.Join(errs...)
	})
}

func (a *injector) cutFollower() error {
	n, err := a.follower()
	if err != nil {
		return err
	}
	a.recordFault("all its packets are dropped", n, false)
	if err := a.Network.Cut(a.hostNumber(n)); err != nil {
		return err
	}
	if err := a.pause(200*time.Millisecond, 3*time.Second); err != nil {
		return err
	}
	return a.Network.Heal()
}

// flapping repeatedly isolates a node, usually the primary, for 50 to 800 ms at a time.
func (a *injector) flapping() error {
	for range 4 + a.rng.IntN(6) {
		n := a.Nodes[a.rng.IntN(len(a.Nodes))]
		if primary, _ := a.PrimaryNow(a.ctx); primary != nil && a.rng.IntN(3) > 0 {
			n = primary
		}
		a.recordFault("all its packets are dropped for a moment", n, false)
		if err := a.Network.Cut(a.hostNumber(n)); err != nil {
			return err
		}
		if err := a.pause(50*time.Millisecond, 800*time.Millisecond); err != nil {
			return err
		}
		if err := a.Network.Heal(); err != nil {
			return err
		}
		if err := a.pause(50*time.Millisecond, 800*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// lossy drops a random share of the packets on every link for a few seconds.
func (a *injector) lossy() error {
	percent := 5 + a.rng.IntN(30)
	a.recordFault(fmt.Sprintf("%d %% of all packets are dropped", percent), nil, false)
	for from := 1; from <= len(a.members()); from++ {
		for to := 1; to <= len(a.members()); to++ {
			if from == to {
				continue
			}
			if err := a.Network.Lose(from, to, percent); err != nil {
				return err
			}
		}
	}
	if err := a.pause(2*time.Second, 5*time.Second); err != nil {
		return err
	}
	return a.Network.Heal()
}

// slow delays every packet between hosts for a few seconds, by about 5 to 80 ms each.
func (a *injector) slow() error {
	delay := time.Duration(5+a.rng.IntN(75)) * time.Millisecond
	a.recordFault(fmt.Sprintf("all packets take %v", delay), nil, false)
	if err := a.Network.Slow(delay); err != nil {
		return err
	}
	if err := a.pause(2*time.Second, 5*time.Second); err != nil {
		return err
	}
	return a.Network.Quicken()
}

// natsAddress is where the cluster's NATS server listens.
const natsAddress = testcluster.HubAddress + ":4222"

// withNATS makes the cluster use an external NATS server, in a process that can be killed.
func (u *setup) withNATS(o Options) {
	u.Args = append(u.Args, "--nats", "nats://"+natsAddress)
	u.services = append(u.services, testcluster.Service{Name: "NATS",
		Argv: append(append([]string{}, o.NATS...), natsAddress)})
}

// natsDown kills the NATS server, checks that writes continue without it, and restarts it.
func (a *injector) natsDown() error {
	nats := a.services[0]
	a.recordFault("SIGKILL of the NATS server", nil, false)
	nats.Kill()
	for range 3 + a.rng.IntN(8) {
		if err := a.awaitWrites(a.ctx); err != nil {
			return fmt.Errorf("without NATS: %w", err)
		}
		if err := a.pause(50*time.Millisecond, 300*time.Millisecond); err != nil {
			return err
		}
	}
	return nats.Start()
}
