package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/testcluster"
)

// visit is a kind of request whose latency the proxy's confirmation can affect.
type visit struct {
	name, method string
	besideWriter bool // another client sends POSTs without a pause
}

var visits = []visit{{"a POST", "POST", false}, {"a page", "GET", false}, {"a page beside a writer", "GET", true}}

// proxySync measures the cost of the proxy's default confirmation, against --proxy-sync=false.
func (b *bench) proxySync(ctx context.Context) error {
	for _, hosts := range []int{1, 3} {
		if err := b.proxySyncOn(ctx, hosts); err != nil {
			return fmt.Errorf("%d hosts: %w", hosts, err)
		}
	}
	return nil
}

// proxySyncOn starts a cluster with each setting, and measures each visit on both in interleaved rounds.
func (b *bench) proxySyncOn(ctx context.Context, hosts int) (err error) {
	var sites []*siteCluster
	for i, flags := range [][]string{nil, {"--proxy-sync=false"}} {
		c, openErr := b.cluster(fmt.Sprintf("cluster-%d-%d", hosts, i), testcluster.Options{Size: hosts, Args: flags})
		if openErr != nil {
			return openErr
		}
		defer func() { err = errors.Join(err, closeSites(c)) }()
		starting, cancel := context.WithTimeout(ctx, runTimeout+b.AppStart)
		defer cancel()
		site, err := b.startSites(starting, c, siteKind{mode: "pool"})
		if err != nil {
			return err
		}
		sites = append(sites, site)
	}
	for _, v := range visits {
		latencies := make([][]float64, len(sites))
		err := b.rounds(len(sites), func(_, i int) error {
			ms, err := sites[i].medianLatency(ctx, v, b.Time)
			latencies[i] = append(latencies[i], ms)
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", v.name, err)
		}
		label := fmt.Sprintf("%s, hosts: %d", v.name, hosts)
		b.add(medianFigure(label+", by default", "ms", latencies[0]))
		b.add(medianFigure(label+", with --proxy-sync=false", "ms", latencies[1]))
	}
	return nil
}

// medianLatency sends requests to the primary's proxy one after another, and returns their median latency in milliseconds.
func (s *siteCluster) medianLatency(ctx context.Context, v visit, length time.Duration) (float64, error) {
	primary, err := s.WaitPrimary(ctx)
	if err != nil {
		return 0, err
	}
	end := time.Now().Add(length)
	repeat := func(method string) (latencies []float64, _ error) {
		client := newBrowser(primary.Dial, s.proxies[primary])
		defer client.client.CloseIdleConnections()
		for len(latencies) == 0 || time.Now().Before(end) {
			began := time.Now()
			if err := client.send(ctx, method); err != nil {
				return nil, err
			}
			latencies = append(latencies, time.Since(began).Seconds()*1000)
		}
		return latencies, nil
	}
	var writer errgroup.Group
	if v.besideWriter {
		writer.Go(func() error { _, err := repeat("POST"); return err })
	}
	latencies, err := repeat(v.method)
	if err = errors.Join(err, writer.Wait()); err != nil {
		return 0, err
	}
	return median(latencies), nil
}
