package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

// wanMeasures lists the measurements of the "wan" benchmark, which the -wan flag selects.
var wanMeasures = []part{
	{"bytes", "bytes on a read replica's interface per commit", (*bench).wanBytes},
	{"link", "commits a second that a replica sustains on 10 Mbit/s", (*bench).wanLink},
	{"outage", "time and bytes for a replica to catch up after 30 s", (*bench).wanOutage},
	{"fanout", "bytes and CPU per commit of a primary with 40 replicas", (*bench).wanFanout},
	{"lan", "lag and commit rates of three voters", (*bench).wanVoters},
}

// wan measures what read replicas cost, and that voters do not pay for their savings.
func (b *bench) wan(ctx context.Context) error {
	measures, err := selectAmong(wanMeasures, b.WAN)
	if err != nil {
		return err
	}
	for _, m := range measures {
		err := m.run(b, ctx)
		if why, ok := errors.AsType[*skipError](err); ok {
			b.skip(m.about, why.reason)
		} else if err != nil {
			return fmt.Errorf("%s: %w", m.name, err)
		}
	}
	return nil
}

// wanFillMB is the amount of row data that each workload's table starts with, unless -mb is lower. That is ten
// times SQLite's page cache, even without the indexes.
const wanFillMB = 20

// withReplicas starts a primary on one host and read replicas on a second, and calls measure. The database
// starts with rows for the given workloads.
func (b *bench) withReplicas(ctx context.Context, replicas int, fillMB int64, fill []string,
	measure func(*testcluster.Cluster) error) (err error) {
	if why := testcluster.NetworkMissing(); why != "" {
		return &skipError{why}
	}
	c, err := b.cluster("replicas", testcluster.Options{Size: 1 + replicas, Nonvoters: true, Namespace: true})
	if err != nil {
		return err
	}
	defer func() {
		if err = errors.Join(err, c.Close()); err == nil {
			err = os.RemoveAll(c.Dir)
		}
	}()
	// With a host for each of 40 replicas, their gossip would overflow the default size of the kernel's ARP
	// table, which all network namespaces share.
	for i, n := range c.Nodes[1:] {
		n.Space, n.HTTP = c.Network.Space(2), fmt.Sprint("127.0.0.1:", 7480+i)
		n.Listen = fmt.Sprint(c.Network.Address(2), ":", 7400+i)
	}
	for _, workload := range fill {
		size := min(b.SizeMB, fillMB) * mega
		if _, err := b.runApp("workload", "--db", firstDB(c), "--mode", workload, "--grow-to", fmt.Sprint(size)); err != nil {
			return err
		}
	}
	limited, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	if err := c.Start(limited); err != nil {
		return err
	}
	if err := waitEqual(ctx, c); err != nil {
		return err
	}
	return measure(c)
}

// commit runs a workload on the primary for the duration of one measurement.
func (b *bench) commit(c *testcluster.Cluster, workload string, rate int) (app.Report, error) {
	return b.runApp("workload", "--db", firstDB(c), "--mode", workload, "--rate", fmt.Sprint(rate), "--for", b.Time.String())
}

// cost is what one commit costs a node, including the node's share of heartbeats and other idle work.
type cost struct {
	received, sent float64 // bytes
	cpu            float64 // milliseconds
}

// costs runs a workload once per round, and returns the node's cost per commit in each round.
func (b *bench) costs(ctx context.Context, c *testcluster.Cluster, n *testcluster.Node, workload string,
	rate int) (all []cost, err error) {
	pids := processes(n)
	for range b.Rounds {
		before, err := n.Traffic()
		if err != nil {
			return nil, err
		}
		cpu := readUsage(pids...).cpu
		r, err := b.commit(c, workload, rate)
		if err == nil {
			err = waitEqual(ctx, c)
		}
		if err != nil {
			return nil, err
		}
		cpu = readUsage(pids...).cpu - cpu
		after, err := n.Traffic()
		if err != nil {
			return nil, err
		}
		count := float64(r.Count)
		all = append(all, cost{float64(after.Received-before.Received) / count, float64(after.Sent-before.Sent) / count,
			cpu.Seconds() * 1000 / count})
		logf("wan: %s: %d commits, each %+.2f", workload, r.Count, all[len(all)-1])
	}
	return all, nil
}

// wanBytes counts the bytes that cross a replica's interface in both directions, for each workload.
func (b *bench) wanBytes(ctx context.Context) error {
	type load struct {
		workload, name string
		rate           int
		aims           []aim
	}
	loads := []load{
		{"insert", "insert with two indexes", 100, []aim{atMost("median", 600)}},
		{"update", "update of one column", 100, nil},
		{"queue", "job queue", 100, nil},
		{"fts", "FTS5 insert", 100, nil},
		{"insert50", "50 inserts", 5, nil},
	}
	fill := []string{"insert", "queue", "fts"}
	if !hasFTS5() {
		b.skip("FTS5 insert", "build the benchmark with the tag sqlite_fts5")
		loads, fill = slices.DeleteFunc(loads, func(l load) bool { return l.workload == "fts" }), fill[:2]
	}
	return b.withReplicas(ctx, 1, wanFillMB, fill, func(c *testcluster.Cluster) error {
		for _, l := range loads {
			all, err := b.costs(ctx, c, c.Nodes[1], l.workload, l.rate)
			if err != nil {
				return err
			}
			b.add(medianFigure(fmt.Sprintf("%s, %d commits/s: a replica's traffic", l.name, l.rate), "bytes/commit",
				each(all, func(c cost) float64 { return c.received + c.sent }), l.aims...))
		}
		return nil
	})
}

// hasFTS5 reports whether the test applications, which run in this binary, can use FTS5.
func hasFTS5() bool {
	c, err := app.Open(":memory:", app.Settings{Create: true})
	if err != nil {
		return false
	}
	defer c.Close()
	return c.Exec("CREATE VIRTUAL TABLE t USING fts5(body)") == nil
}

// sustainedLag is how soon after the last commit a replica must be current for the commit rate to count as
// sustained.
const sustainedLag = 250 * time.Millisecond

// wanLink raises the rate of inserts until a replica on a 10 Mbit/s link falls behind, and reports the highest
// rate that it sustained.
func (b *bench) wanLink(ctx context.Context) error {
	return b.withReplicas(ctx, 1, wanFillMB, []string{"insert"}, func(c *testcluster.Cluster) error {
		if err := c.Network.Throttle(2, 10_000_000); err != nil {
			return err
		}
		best, err := b.highestRate(ctx, c)
		b.add(medianFigure("inserts with two indexes that a replica sustains on 10 Mbit/s", "/s", []float64{best},
			atLeast("median", 1500)))
		return err
	})
}

// highestRate returns the highest rate of inserts that the writer achieved and the replica sustained. It stops
// after two failures in a row, because one stall of the machine can spoil a step.
func (b *bench) highestRate(ctx context.Context, c *testcluster.Cluster) (best float64, err error) {
	failures := 0
	for _, rate := range []int{50, 100, 200, 400, 800, 1600, 2400, 3200, 4000, 5000, 6000, 8000} {
		r, err := b.commit(c, "insert", rate)
		if err != nil {
			return best, err
		}
		achieved, err := perSecond(r)
		if err != nil {
			return best, err
		}
		limited, cancel := context.WithTimeout(ctx, 5*time.Second)
		_, err = c.WaitEqual(limited, testcluster.DatabaseName)
		cancel()
		lag := time.Duration(app.Clock() - r.Last)
		logf("wan: %.0f of %d commits/s; waited %v for the replica", achieved, rate, lag.Round(time.Millisecond))
		if err == nil && lag <= sustainedLag {
			best, failures = max(best, achieved), 0
		} else if failures++; failures == 2 || err != nil {
			break
		}
	}
	return best, ctx.Err()
}

// wanFanout measures the primary's cost per insert with 40 read replicas, or as many as -followers allows.
func (b *bench) wanFanout(ctx context.Context) error {
	replicas := min(b.Followers, 40)
	name := fmt.Sprintf("primary with %d replicas, 100 commits/s: ", replicas)
	return b.withReplicas(ctx, replicas, wanFillMB, []string{"insert"}, func(c *testcluster.Cluster) error {
		all, err := b.costs(ctx, c, c.Nodes[0], "insert", 100)
		if err != nil {
			return err
		}
		b.add(medianFigure(name+"sent", "bytes/commit", each(all, func(c cost) float64 { return c.sent }),
			atMost("median", 60_000*float64(replicas)/40)))
		b.add(medianFigure(name+"CPU", "ms/commit", each(all, func(c cost) float64 { return c.cpu })))
		return b.checkStreaming(ctx, c)
	})
}

// wanVoters measures three voters on loopback, without and with a read replica. Its figures serve comparisons with
// -against.
func (b *bench) wanVoters(ctx context.Context) error {
	if b.Against == "" {
		return &skipError{"nothing to compare with: pass -against PATH"}
	}
	for replicas, name := range []string{"three voters", "three voters and a read replica"} {
		if err := b.measureVoters(ctx, name, replicas); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) measureVoters(ctx context.Context, name string, replicas int) error {
	c, err := b.cluster(fmt.Sprint("voters-", replicas), testcluster.Options{Size: 3 + replicas})
	if err != nil {
		return err
	}
	defer c.Close()
	for _, n := range c.Nodes[3:] {
		n.Nonvoter = true
	}
	limited, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	if err := c.Start(limited); err != nil {
		return err
	}
	if err := b.warm(ctx, c); err != nil {
		return err
	}
	for _, m := range b.voterMeasures(ctx) {
		value, err := m.run(c)
		if err := errors.Join(err, waitEqual(ctx, c)); err != nil {
			return fmt.Errorf("%s: %w", m.name, err)
		}
		b.add(medianFigure(name+": "+m.name, m.unit, []float64{value}))
	}
	return nil
}

// voterMeasure is one quantity by which clusters of voters are compared.
type voterMeasure struct {
	name, unit string
	run        func(c *testcluster.Cluster) (float64, error)
}

func (b *bench) voterMeasures(ctx context.Context) []voterMeasure {
	rate := func(c *testcluster.Cluster, name string, args ...string) (float64, error) {
		r, err := b.runApp(name, append(args, "--db", firstDB(c), "--for", b.Time.String())...)
		if err != nil {
			return 0, err
		}
		return perSecond(r)
	}
	durable := func(clients string) func(*testcluster.Cluster) (float64, error) {
		return func(c *testcluster.Cluster) (float64, error) {
			url := "http://" + c.Nodes[0].HTTP + "/" + testcluster.DatabaseName
			return rate(c, "requests", "--client", "lsnode", "--url", url, "--clients", clients)
		}
	}
	return []voterMeasure{
		{"median lag at 500 commits/s", "ms", func(c *testcluster.Cluster) (float64, error) {
			lags, err := b.lagOn(ctx, c, 500, []int{1}, 20*time.Microsecond)
			return percentiles(lags, time.Millisecond)["p50"], err
		}},
		{"durable commits, 1 client", "/s", durable("1")},
		{"durable commits, 16 clients", "/s", durable("16")},
		{"commits at full speed", "/s", func(c *testcluster.Cluster) (float64, error) {
			return rate(c, "insert")
		}},
	}
}
