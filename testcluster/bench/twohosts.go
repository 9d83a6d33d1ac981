package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/s3server"
)

// storeLatencies are the object store latencies at which two-host clusters are measured.
var storeLatencies = []time.Duration{20 * time.Millisecond, 100 * time.Millisecond, 500 * time.Millisecond}

// pair is a cluster of two hosts whose archive (an S3 bucket) acts as the third voter. The hosts reach the
// archive through a proxy that adds latency and counts requests.
type pair struct {
	*group
	proxy *s3server.Proxy
}

// The method two runs the benchmark for two-host clusters, in which the archive, an S3 bucket, is the third
// voter. It measures failover time, the rate of durable commits with one host down, and the number of S3
// requests.
func (b *bench) two(ctx context.Context) error {
	if why := b.lacks("run", "--archive-votes"); why != "" {
		return &skipError{why}
	}
	endpoint, stop, err := b.s3(ctx)
	if err != nil {
		return err
	}
	defer stop()
	for i, latency := range storeLatencies {
		if err := b.twoWith(ctx, endpoint, latency, i == 0); err != nil {
			return fmt.Errorf("with a store that answers in %v: %w", latency, err)
		}
	}
	return nil
}

func (b *bench) twoWith(ctx context.Context, endpoint string, latency time.Duration, count bool) error {
	p, err := b.pair(ctx, endpoint, latency)
	if err != nil {
		return err
	}
	defer p.close()
	defer p.proxy.Close()
	for _, f := range []failure{
		{name: "lsnode of the primary is killed, its guard lives",
			do: func(_ *group, n *testcluster.Node) error { n.Kill(); return nil }},
		{name: "the primary and its guard are killed",
			do: func(_ *group, n *testcluster.Node) error { n.Crash(); return nil }},
	} {
		f.undo = func(g *group, n *testcluster.Node) error { return g.StartNode(n) }
		var took []int64
		for i := range b.Runs {
			if _, err := p.waitHealthy(ctx); err != nil {
				return err
			}
			one, err := f.once(ctx, p.group)
			if err != nil {
				return fmt.Errorf("run %d: %w", i+1, err)
			}
			took = append(took, one)
			logf("two: %v, %s, run %d: %d ms", latency, f.name, i+1, one/1e6)
		}
		b.add(figure{Name: fmt.Sprintf("store of %v: first commit on the other host after %s", latency, f.name), Unit: "ms",
			Values: percentiles(took, time.Millisecond), Count: len(took)})
	}
	v, err := p.verify(ctx)
	if err != nil {
		return err
	}
	logf("two: %d commits, %d of them in quarantine, none lost", v.Committed, v.Quarantined)
	primary, err := p.waitHealthy(ctx)
	if err != nil {
		return err
	}
	if count {
		if err := b.countStore(ctx, p, "both hosts"); err != nil {
			return err
		}
	}
	for _, n := range p.Nodes {
		if n != primary {
			n.Crash()
		}
	}
	if _, err := primary.WaitFor(ctx, "an archive that is needed", vote("needed")); err != nil {
		return err
	}
	if err := waitSyncable(ctx, primary); err != nil {
		return err
	}
	if err := b.singleHostSyncs(primary, latency); err != nil || !count {
		return err
	}
	return b.countStore(ctx, p, "one host left")
}

// pair starts a cluster of two hosts whose archive (an S3 bucket) acts as the third voter. The hosts reach the
// archive through a proxy that adds the given latency.
func (b *bench) pair(ctx context.Context, endpoint string, latency time.Duration) (*pair, error) {
	proxy, err := s3server.StartProxy(endpoint, 1, nil)
	if err != nil {
		return nil, err
	}
	proxy.Set(s3server.Faults{Delay: latency})
	args := []string{"--archive-votes", "--archive", s3server.URL(proxy.Endpoint(), "two-"+latency.String())}
	g, err := b.group(ctx, testcluster.Options{Size: 2, Args: args, Env: awsEnv}, "two-"+latency.String())
	if err != nil {
		return nil, errors.Join(err, proxy.Close())
	}
	return &pair{g, proxy}, nil
}

func vote(state string) func(testcluster.Status) bool {
	return func(s testcluster.Status) bool { return s.Archive.Vote.State == state }
}

// waitHealthy waits until both hosts are up and the archive is ready to act as the third voter, so that one
// host may fail. It returns the primary.
func (p *pair) waitHealthy(ctx context.Context) (*testcluster.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	if err := p.WaitSettled(ctx); err != nil {
		return nil, err
	}
	primary, err := p.WaitPrimary(ctx)
	if err != nil {
		return nil, err
	}
	_, err = primary.WaitFor(ctx, "an archive that votes",
		func(s testcluster.Status) bool { return vote("ready")(s) && s.Archive.Vote.MayFail == 1 })
	return primary, err
}

// waitSyncable retries "lsnode sync" on n for up to a minute, until the command succeeds.
//
// When one of two hosts goes down, the survivor needs the archive's vote for a quorum. If the archive responds
// too slowly, the survivor can briefly lose the primary role.
func waitSyncable(ctx context.Context, n *testcluster.Node) error {
	for end := time.Now().Add(time.Minute); ; {
		_, err := n.Run(ctx, "sync", testcluster.DatabaseName, "--timeout", "10s")
		if err == nil || ctx.Err() != nil || time.Now().After(end) {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// singleHostSyncs measures the rate of durable commits in a two-host cluster while one host is down. The
// remaining host forms a quorum with the archive, an object store that acts as the third voter.
func (b *bench) singleHostSyncs(n *testcluster.Node, latency time.Duration) error {
	for _, clients := range []int{1, 16} {
		var rates []float64
		for range b.Rounds {
			r, err := b.runApp("requests", "--db", n.DB(testcluster.DatabaseName), "--client", "lsnode", "--url",
				"http://"+n.HTTP+"/"+testcluster.DatabaseName,
				"--clients", fmt.Sprint(clients), "--for", max(b.Time, 20*latency).String())
			if err != nil {
				return err
			}
			rate, err := perSecond(r)
			if err != nil {
				return err
			}
			rates = append(rates, rate)
		}
		b.add(medianFigure(fmt.Sprintf("store of %v: commit and sync with one host left, %d clients", latency, clients), "/s",
			rates))
	}
	return nil
}

// countStore reports the number of object store requests per hour, first while idle and then with one
// writer. It extrapolates from a measurement of length b.Span.
func (b *bench) countStore(ctx context.Context, p *pair, hosts string) error {
	primary, err := p.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	for _, rate := range []int{0, requestsRate} {
		if rate > 0 {
			// Use a new writer ID, because the database already has rows with the earlier IDs.
			child, err := b.apps.Start("bank", "--db", primary.DB(testcluster.DatabaseName), "--worker",
				fmt.Sprint(time.Now().Unix()), "--rate", fmt.Sprint(rate))
			if err != nil {
				return err
			}
			defer child.Kill()
			if _, err := child.WaitFor(ctx, "commits while requests are counted",
				func(r app.Report) bool { return r.Count > int64(rate) }); err != nil {
				return err
			}
		}
		// Earlier commits trigger a compaction of the archive about 30 s later. Wait for it, so that it does
		// not inflate the count of S3 requests.
		select {
		case <-time.After(min(b.Span, 40*time.Second)):
		case <-ctx.Done():
			return ctx.Err()
		}
		p.proxy.Reset()
		select {
		case <-time.After(b.Span):
		case <-ctx.Done():
			return ctx.Err()
		}
		f := requestsFigure(fmt.Sprintf("requests to the store in an hour, %s, %d commits/s", hosts, rate), p.proxy.Counts())
		for kind := range f.Values {
			f.Values[kind] *= float64(time.Hour) / float64(b.Span)
		}
		b.add(f)
	}
	return nil
}
