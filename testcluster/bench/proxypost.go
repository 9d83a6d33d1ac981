package main

import (
	"context"
	"errors"
	"fmt"
)

// postTarget is a server that inserts one row for each POST.
type postTarget struct {
	name string
	load httpLoad
}

// proxyPost measures the rate of POSTs that each commit one row: through the primary's proxy with and without its
// confirmation, and without the proxy.
func (b *bench) proxyPost(ctx context.Context) error {
	for _, hosts := range []int{1, 3} {
		if err := b.proxyPostOn(ctx, hosts); err != nil {
			return fmt.Errorf("%d hosts: %w", hosts, err)
		}
	}
	return nil
}

// proxyPostOn starts every target with the given number of hosts, and compares them with 1 and 16 clients.
func (b *bench) proxyPostOn(ctx context.Context, hosts int) (err error) {
	sites, err := b.startSyncSites(ctx, hosts)
	defer func() { err = errors.Join(err, sites.close()) }()
	if err != nil {
		return err
	}
	confirmed, unconfirmed := sites.confirmed, sites.unconfirmed
	targets := []postTarget{
		{"confirmed", httpLoad{address: confirmed.proxies[confirmed.Nodes[0]], path: "/"}},
		{"with --proxy-sync=false", httpLoad{address: unconfirmed.proxies[unconfirmed.Nodes[0]], path: "/"}},
		{"without the proxy", httpLoad{address: unconfirmed.sites[unconfirmed.Nodes[0]], path: "/"}},
	}
	for i := range targets {
		targets[i].load.bodies = []string{`{"n":1}`}
	}
	for _, clients := range []int{1, 16} {
		label := fmt.Sprintf("POSTs, hosts: %d, clients: %d", hosts, clients)
		if err := b.comparePosts(ctx, label, targets, clients); err != nil {
			return fmt.Errorf("%d clients: %w", clients, err)
		}
	}
	return nil
}

// comparePosts measures the request rate of each target in interleaved rounds.
func (b *bench) comparePosts(ctx context.Context, label string, targets []postTarget, clients int) error {
	rates := make([][]float64, len(targets))
	err := b.rounds(len(targets), func(_, i int) error {
		rate, err := targets[i].load.run(ctx, clients, b.Time)
		rates[i] = append(rates[i], rate)
		return err
	})
	if err != nil {
		return err
	}
	for i, target := range targets {
		b.add(medianFigure(label+", "+target.name, "/s", rates[i]))
	}
	return nil
}
