package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/lsnode/lsnode/testcluster/chaos"
	"github.com/lsnode/lsnode/testcluster/consistency/model"
)

// progressTimeout aborts a round in which no operation succeeds although there is no fault.
const progressTimeout = time.Minute

// load configures the clients of a round with random faults.
type load struct {
	operations int64         // minimum number of successful operations per fault
	pause      time.Duration // a client's mean pause between operations
}

// playRandom runs the workloads of all promises during the plan's faults.
func (r *round) playRandom(ctx context.Context, p chaos.RigPlan, l load) error {
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	for i, w := range promises {
		for id := range 2 * len(r.Nodes) {
			// Each node has a patient and an impatient client. A client that roams soon meets a failed node, so only
			// one of those is patient.
			timeout := impatient
			if id == 0 || id < len(r.Nodes) && w.reads != model.Monotonic {
				timeout = patient
			}
			rng := rand.New(rand.NewPCG(p.Seed, uint64(100*(i+1)+id)))
			clients.Go(func() { r.newClient(w, id, timeout).loop(ctx, rng, l.pause) })
		}
	}
	for _, fault := range p.Faults {
		before := r.record.succeeded.Load()
		if err := r.awaitSuccesses(ctx, before+l.operations/4); err != nil {
			return err
		}
		if err := r.Inject(ctx, fault); err != nil {
			return err
		}
		if err := r.awaitSuccesses(ctx, max(before+l.operations, r.record.succeeded.Load()+l.operations/10)); err != nil {
			return fmt.Errorf("after %s: %w", fault, err)
		}
	}
	return nil
}

// awaitSuccesses waits until the round has the given number of successful operations.
func (r *round) awaitSuccesses(ctx context.Context, want int64) error {
	last, progressed := int64(0), time.Now()
	for ; last < want && ctx.Err() == nil; sleep(ctx, 50*time.Millisecond) {
		if count := r.record.succeeded.Load(); count > last {
			last, progressed = count, time.Now()
		} else if time.Since(progressed) > progressTimeout {
			return fmt.Errorf("no operation has succeeded for %v", progressTimeout)
		}
	}
	return ctx.Err()
}

// loop performs random operations until ctx is done. A session roams between the nodes, and any other client stays
// with one.
//
// The database has one write lock, so on a slow machine the writes would queue until nearly all time out. After a
// confirmed operation, a client therefore rests for a multiple of its duration. Only unconfirmed reads continue then.
func (c *client) loop(ctx context.Context, rng *rand.Rand, pause time.Duration) {
	w, nodes := c.workload, c.round.Nodes
	jitter := func(mean time.Duration) time.Duration { return time.Duration(2 * rng.Float64() * float64(mean)) }
	for restUntil := now() + jitter(time.Second); ctx.Err() == nil; {
		n, kind := nodes[c.id%len(nodes)], w.kinds[rng.IntN(len(w.kinds))]
		if w.reads == model.Monotonic {
			n = nodes[rng.IntN(len(nodes))]
		}
		if w.reads == model.Linearizable {
			sleep(ctx, restUntil-now())
		} else if now() < restUntil {
			kind = model.Read
		}
		began := now()
		c.do(ctx, n, kind, w.perform)
		if kind != model.Read || w.reads == model.Linearizable {
			rest := 5*pause + min(5*(now()-began), 3*time.Second)
			if w.costly {
				rest *= 5
			}
			restUntil = now() + jitter(rest)
		}
		// Half of the operations follow immediately, because a read can go back only while replication lags.
		if rng.IntN(2) == 0 {
			sleep(ctx, jitter(2*pause))
		}
	}
}
