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

// syncSites holds two clusters that differ only in --proxy-sync. The first node of each is its primary.
type syncSites struct {
	confirmed, unconfirmed *siteCluster
	opened                 []*testcluster.Cluster
}

// startSyncSites starts both clusters. The caller must close the result, even after an error.
func (b *bench) startSyncSites(ctx context.Context, hosts int) (s syncSites, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*(runTimeout+b.AppStart))
	defer cancel()
	start := func(sync bool) (*siteCluster, error) {
		options := testcluster.Options{Size: hosts, Args: []string{fmt.Sprint("--proxy-sync=", sync)}}
		c, err := b.cluster(fmt.Sprintf("cluster-%d-%t", hosts, sync), options)
		if err != nil {
			return nil, err
		}
		s.opened = append(s.opened, c)
		return b.startSites(ctx, c, siteKind{mode: "pool"})
	}
	if s.confirmed, err = start(true); err == nil {
		s.unconfirmed, err = start(false)
	}
	return s, err
}

func (s syncSites) close() (err error) {
	for _, c := range s.opened {
		err = errors.Join(err, closeSites(c))
	}
	return err
}

// proxySyncOn measures each visit with both settings in interleaved rounds.
func (b *bench) proxySyncOn(ctx context.Context, hosts int) (err error) {
	both, err := b.startSyncSites(ctx, hosts)
	defer func() { err = errors.Join(err, both.close()) }()
	if err != nil {
		return err
	}
	sites := []*siteCluster{both.confirmed, both.unconfirmed}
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
		b.add(medianFigure(label+", confirmed", "ms", latencies[0]))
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
