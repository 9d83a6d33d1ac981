package main

// This file measures how long writers wait while a site with many tenants changes its primary.

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/lsnode/lsnode/testcluster"
)

const (
	// waitingClients is the number of tenants that write while the primary changes.
	waitingClients = 200
	// In a switchover, each client writes every writePeriod. The first writes every probePeriod, to measure the whole wait.
	writePeriod = 4 * time.Second
	probePeriod = 20 * time.Millisecond
)

// heldWrites sends writes through the proxies of a primary's followers, and records the results. It is safe for concurrent use.
type heldWrites struct {
	site *tenantSite
	old  *testcluster.Node // the primary before the change

	mu      sync.Mutex
	longest time.Duration
	failed  int
}

// write sends one write of a client to that client's tenant.
func (w *heldWrites) write(ctx context.Context, client int) {
	s, began := w.site, time.Now()
	_, err := s.newVisitor().request(ctx, s.followers(w.old)[client%2], http.MethodPost, tenantName(client*s.tenants/waitingClients))
	w.mu.Lock()
	defer w.mu.Unlock()
	w.longest = max(w.longest, time.Since(began))
	if err != nil {
		if w.failed++; w.failed == 1 {
			logf("tenants: %v", err)
		}
	}
}

// duringFailure kills the primary and its guard, and then lets every client write once.
func (w *heldWrites) duringFailure(ctx context.Context) error {
	w.old.Crash()
	var clients sync.WaitGroup
	for i := range waitingClients {
		clients.Go(func() { w.write(ctx, i) })
	}
	clients.Wait()
	return nil
}

// duringSwitchover lets the clients write until a switchover has ended.
func (w *heldWrites) duringSwitchover(ctx context.Context) error {
	var clients sync.WaitGroup
	defer clients.Wait()
	switching, stop := context.WithCancel(ctx)
	defer stop()
	for i := range waitingClients {
		period := writePeriod
		if i == 0 {
			period = probePeriod
		}
		clients.Go(func() {
			for pause(switching, writePeriod*time.Duration(i)/waitingClients); switching.Err() == nil; pause(switching, period) {
				w.write(ctx, i)
			}
		})
	}
	_, err := w.old.Run(ctx, "switchover")
	return err
}

// failUnderLoad measures the longest wait after a host failure.
func (b *bench) failUnderLoad(ctx context.Context, s *tenantSite) error {
	return b.changeUnderLoad(ctx, s, "host failure", (*heldWrites).duringFailure, atMost("seconds", 7), atMost("failed", 0))
}

// switchUnderLoad measures the longest wait in a switchover.
func (b *bench) switchUnderLoad(ctx context.Context, s *tenantSite) error {
	return b.changeUnderLoad(ctx, s, "switchover", (*heldWrites).duringSwitchover, atMost("seconds", 7), atMost("failed", 0))
}

// changeUnderLoad measures one change of primary. The proxies hold the writes until every tenant is writable.
func (b *bench) changeUnderLoad(ctx context.Context, s *tenantSite, name string, change func(*heldWrites, context.Context) error,
	aims ...aim) error {
	primary, err := s.settle(ctx, nil)
	if err != nil {
		return err
	}
	// After a recent failover, this change still inherits some deferred uploads of schema renewals.
	awaitArchived(ctx, primary)
	awaitIdle(ctx, s.processes())
	old, before, err := s.awaitServed(ctx, 0)
	if err != nil {
		return err
	}
	w := &heldWrites{site: s, old: old}
	if err := change(w, ctx); err != nil {
		return err
	}
	_, after, err := s.awaitServed(ctx, before)
	if err != nil {
		return err
	}
	b.add(figure{Name: fmt.Sprintf("%s with %d tenants and %d waiting clients", name, s.tenants, waitingClients), Count: 1,
		Rounds: []float64{w.longest.Seconds()},
		Values: values{"seconds": w.longest.Seconds(), "epochs": float64(after - before), "failed": float64(w.failed)},
		Aims:   append(aims, atMost("epochs", 1))})
	return nil
}

// tenantQuota counts the elections that one host failure causes if each node and its guard share a small CPU quota.
func (b *bench) tenantQuota(ctx context.Context) (err error) {
	var groups [3]cpuGroup
	for i := range groups {
		if groups[i], err = newCPUGroup(fmt.Sprint("tenants-", i), b.Quota); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, groups[i].remove()) }()
	}
	s, err := b.startArchivedSite("site", min(b.Tenants, 1000))
	if err != nil {
		return err
	}
	defer s.close()
	ctx, cancel := context.WithTimeout(ctx, 30*time.Minute)
	defer cancel()
	if _, _, err := s.awaitServed(ctx, 0); err != nil {
		return err
	}
	name := fmt.Sprintf("host failure on %g cores per node", b.Quota)
	return b.changeUnderLoad(ctx, s, name, func(w *heldWrites, ctx context.Context) (err error) {
		for i, n := range s.Nodes {
			err = errors.Join(err, groups[i].add(processes(n)))
		}
		end := time.Now().Add(min(b.Span, 4*time.Minute))
		err = errors.Join(err, w.duringFailure(ctx))
		pause(ctx, time.Until(end))
		// A single status request would use seconds of the quota.
		return errors.Join(err, groups[0].parent().add(s.processes()))
	})
}
