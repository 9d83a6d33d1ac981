package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/lsnode/lsnode/testcluster"
)

// siteChanges names the steps whose cost changeCosts measures, in order.
var siteChanges = []string{"two nodes joining", "a switchover", "a failover"}

// tenantChanges compares the CPU time per tenant of each of the siteChanges with that at a tenth of the tenants.
func (b *bench) tenantChanges(ctx context.Context) error {
	sizes := []int{max(1, b.Tenants/10), b.Tenants}
	var costs [2][]float64
	for i, tenants := range sizes {
		var err error
		if costs[i], err = b.changeCosts(ctx, fmt.Sprint("changes-", i), tenants); err != nil {
			return err
		}
	}
	for k, change := range siteChanges {
		name := "CPU per tenant for " + change
		for i, tenants := range sizes {
			b.add(medianFigure(fmt.Sprintf("%s, %d tenants", name, tenants), "ms", costs[i][k:k+1]))
		}
		b.add(ratioFigure(fmt.Sprintf("%s, %d ÷ %d tenants", name, sizes[1], sizes[0]), costs[1][k:k+1], costs[0][k:k+1],
			atMost("ratio", 1.3)))
	}
	return nil
}

// changeCosts takes a site with an archive through the siteChanges, and returns the milliseconds of CPU time per tenant
// that the nodes and guards use until all serve every tenant. A second switchover and failover then have waiting clients.
func (b *bench) changeCosts(ctx context.Context, name string, tenants int) (costs []float64, err error) {
	s, err := b.startArchivedSite(name, tenants)
	if err != nil {
		return nil, err
	}
	defer s.close()
	ctx, cancel := context.WithTimeout(ctx, 30*time.Minute)
	defer cancel()
	primary, epoch, err := s.awaitServed(ctx, 0)
	for step := 0; step < len(siteChanges) && err == nil; step++ {
		awaitIdle(ctx, s.processes())
		before, began := readUsage(s.processes()...), time.Now()
		switch step {
		case 0:
			epoch, err = 0, errors.Join(s.StartNode(s.Nodes[1]), s.StartNode(s.Nodes[2]))
		case 1:
			_, err = primary.Run(ctx, "switchover")
		case 2:
			primary.Crash()
			before = readUsage(s.processes()...)
		}
		if err == nil {
			primary, epoch, err = s.awaitServed(ctx, epoch)
		}
		costs = append(costs, (readUsage(s.processes()...).cpu-before.cpu).Seconds()*1000/float64(tenants))
		logf("tenants: %s with %d tenants: %.1f s, %.1f ms of CPU per tenant, epoch %d", siteChanges[step], tenants,
			time.Since(began).Seconds(), costs[step], epoch)
	}
	if err != nil {
		return nil, err
	}
	if err := b.switchUnderLoad(ctx, s); err != nil {
		return nil, err
	}
	return costs, b.failUnderLoad(ctx, s)
}

// startArchivedSite creates a site with an archive, and starts only its first node.
func (b *bench) startArchivedSite(name string, tenants int) (*tenantSite, error) {
	archive := b.partPath(name + "-archive")
	if err := os.MkdirAll(archive, 0o755); err != nil {
		return nil, err
	}
	s, err := b.newSite(name, tenants, 0, "--archive", "file://"+archive)
	if err != nil {
		return nil, err
	}
	if err := s.Nodes[0].Start(); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// tenantJoin measures how long two nodes take to join, and then a host failure that is the first change of primary.
// Any work that the new replicas have put off delays that failover.
func (b *bench) tenantJoin(ctx context.Context) error {
	s, err := b.startArchivedSite("site", b.Tenants)
	if err != nil {
		return err
	}
	defer s.close()
	ctx, cancel := context.WithTimeout(ctx, 30*time.Minute)
	defer cancel()
	primary, _, err := s.awaitServed(ctx, 0)
	if err != nil {
		return err
	}
	awaitArchived(ctx, primary)
	began := time.Now()
	for _, n := range s.followers(primary) {
		if err := s.StartNode(n); err != nil {
			return err
		}
	}
	if _, _, err := s.awaitServed(ctx, 0); err != nil {
		return err
	}
	b.add(medianFigure(fmt.Sprintf("two nodes joining, %d tenants", b.Tenants), "s", []float64{time.Since(began).Seconds()}))
	return b.failUnderLoad(ctx, s)
}

// awaitArchived waits until the primary's archive is current, or ctx is done.
func awaitArchived(ctx context.Context, primary *testcluster.Node) {
	for ; ctx.Err() == nil; pause(ctx, 2*time.Second) {
		if st, err := primary.Status(ctx); err == nil && st.Archive.State == "ok" {
			return
		}
	}
}

// awaitServed waits until every running node votes and serves every tenant, in an epoch after the given one.
func (s *tenantSite) awaitServed(ctx context.Context, after uint64) (primary *testcluster.Node, epoch uint64, err error) {
	// The interval keeps the share of CPU time that the status requests take independent of the number of tenants.
	for ; ctx.Err() == nil; pause(ctx, time.Duration(20+s.tenants/2)*time.Millisecond) {
		primary = nil
		behind := slices.ContainsFunc(s.Nodes, func(n *testcluster.Node) bool {
			if !n.Running() {
				return false
			}
			st, err := n.Status(ctx)
			if st.Role == "primary" {
				primary, epoch = n, st.Epoch
			}
			return err != nil || st.Epoch <= after || served(st) != s.tenants || !st.Peer(n.Name).Voter ||
				slices.ContainsFunc(st.Databases, func(d testcluster.DatabaseStatus) bool { return d.Epoch != st.Epoch })
		})
		if !behind && primary != nil {
			return primary, epoch, nil
		}
	}
	return nil, 0, fmt.Errorf("wait for the running nodes to serve %d tenants: %w", s.tenants, ctx.Err())
}

// processes returns the process IDs of the running nodes and their guards.
func (s *tenantSite) processes() (all []int) {
	for _, n := range s.Nodes {
		if n.Running() {
			all = append(all, processes(n)...)
		}
	}
	return all
}
