package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

// part is one benchmark that the -parts flag can select.
type part struct {
	name, about string
	run         func(*bench, context.Context) error
}

// parts lists all benchmarks in their default order.
var parts = []part{
	{"lag", "from COMMIT's return to visible in another process's reader on a follower", (*bench).lag},
	{"rate", "commits a second of an application at full speed, beside bare SQLite and Litestream", (*bench).rate},
	{"latency",
		"how long a commit takes at 1,000 a second, and the worst one of three saturating writers, beside bare SQLite",
		(*bench).latency},
	{"bulk", "loading many rows until both followers show them, beside bare SQLite's load", (*bench).bulk},
	{"changes", "what lists of changed rows cost the writer, and how long after a commit its event is there",
		(*bench).changes},
	{"proxy", "requests a second through a follower's proxy, beside Caddy", (*bench).proxy},
	{"proxy-sync", "latency of a POST and a page with and without the proxy's confirmation", (*bench).proxySync},
	{"proxy-post", "confirmed POSTs a second through the primary's proxy, beside unconfirmed ones", (*bench).proxyPost},
	{"proxy-latency", "latency of busy application servers behind the proxy, beside plain nginx", (*bench).proxyLatency},
	{"site", "requests a second of one web shop, beside PostgreSQL, rqlite and plain SQLite", (*bench).site},
	{"https", "requests per CPU second over HTTP/2, beside nginx and Caddy in front of the proxy", (*bench).https},
	{"read-scaling", "requests a second of a Django site on three hosts, beside one host and three unreplicated copies",
		(*bench).readScaling},
	{"tenants", "the proxy's cost and guarantees with one database per tenant", (*bench).tenants},
	{"tenant-archive", "a tenant's monthly archive requests, and disaster recovery of all tenants", (*bench).tenantArchive},
	{"tenant-join", "two nodes joining a host with many tenants, and the first host failure", (*bench).tenantJoin},
	{"tenant-quota", "elections after a host failure with many tenants and little CPU", (*bench).tenantQuota},
	{"tenant-reads", "bytes read per switchover, with small and with large idle tenants", (*bench).tenantReads},
	{"tenant-stop", "the clean stop of a single voter whose tenants have commits in their WALs", (*bench).tenantStop},
	{"sql", "point reads and durable inserts beside rqlite's, the latency of writes, and commits beside 16 remote readers",
		(*bench).sql},
	{"sql-export", "CPU time of lsnode sql for a large result in each format, beside sqlite3", (*bench).sqlExport},
	{"sql-import", "CPU time of lsnode sql for a dump, beside sqlite3", (*bench).sqlImport},
	{"changes-export", "CPU time of lsnode changes for all rows of a large table, beside sqlite3", (*bench).changesExport},
	{"backfill", "CPU time of a backfill to a webhook with exclude-column, beside one without", (*bench).backfill},
	{"nats-sink", "events a second that a NATS sink delivers over a round trip of 10 ms", (*bench).natsSink},
	{"commands", "CPU time of lsnode health, status and sync, beside curl", (*bench).commands},
	{"sync", "commits that are durable on a majority, beside rqlite's writes", (*bench).syncs},
	{"reads", "reads a second on a follower under 1,000 commits a second, beside a plain database under the same",
		(*bench).reads},
	{"driver", "CPU time of a read through the Go driver wrapper, beside the plain driver", (*bench).driverReads},
	{"vanish", "from the instant at which the primary's host is cut off to the first commit on another node",
		(*bench).vanish},
	{"kill", "from SIGKILL of the primary's lsnode, whose guard lives, to the first commit on another node",
		(*bench).kill},
	{"switchover", "between the last commit on the old primary and the first on the new one", (*bench).switchover},
	{"application", "the longest waits and the failed requests of an application's users when the primary changes",
		(*bench).application},
	{"deploy", "the longest waits and the failed requests in a deploy, with one port and with two", (*bench).deploys},
	{"two", "failover, syncs and requests of two hosts and an archive that votes, by how long its store takes to answer",
		(*bench).two},
	{"seed", "from the start of a new node to a copy that streams, beside copying the file over TLS", (*bench).seed},
	{"snapshot", "archiving a snapshot of a database that is not in memory", (*bench).snapshot},
	{"repair", "repairing 1% of the pages, beside reading both files", (*bench).repair},
	{"restore", "restoring from S3, beside litestream restore", (*bench).restore},
	{"summary", "searching 10,000 restore points for a mistake, beside one restore", (*bench).summary},
	{"requests", "what is asked of an S3 server, idle and at 100 commits/s, beside litestream replicate",
		(*bench).requests},
	{"start", "from start to primary with a large and a small database, after a clean stop", (*bench).start},
	{"cold-start", "starts without a volume, with 50 MB at 30 ms per request, beside Litestream", (*bench).coldStart},
	{"idle", "what many idle databases cost, beside Litestream", (*bench).idle},
	{"quiet", "wakeups and CPU of one quiet host, beside Litestream", (*bench).quiet},
	{"quiet-costs", "device writes, fsyncs and requests of one quiet host, beside Litestream and SQLite alone", (*bench).quietCosts},
	{"quiet-replica", "the traffic of an idle read replica", (*bench).quietReplica},
	{"databases", "lag and CPU with a growing number of databases", (*bench).growDatabases},
	{"many", "until many databases can be written on another node, after a kill and a switchover", (*bench).failoverMany},
	{"followers", "lag and CPU with a growing number of followers", (*bench).growFollowers},
	{"sizes", "lag and CPU with a growing database", (*bench).growSize},
	{"slow-disk", "commits on a cheap disk during background reads, and the device's flushes, beside bare SQLite", (*bench).slowDisk},
	{"structure", "time and memory of the structure check, and commits on a cheap disk during it", (*bench).structure},
	{"slow-tenants", "commits and backups of 200 idle and active tenants on a cheap disk", (*bench).slowTenants},
	{"wan", "bytes and CPU that read replicas cost, the commit rate on a slow link, and the effect on voters", (*bench).wan},
}

// cluster creates a cluster in its own directory, with the benchmark's binaries and flags. It does not
// start the nodes.
func (b *bench) cluster(name string, o testcluster.Options) (*testcluster.Cluster, error) {
	o.Binary, o.Apps, o.Dir = b.binary, b.apps, b.partPath(name)
	o.Args = append(strings.Fields(b.Args), o.Args...)
	if err := os.MkdirAll(o.Dir, 0o755); err != nil {
		return nil, fmt.Errorf("make directory: %w", err)
	}
	return testcluster.New(o)
}

// startCluster creates a cluster, starts its nodes and waits until it has settled.
func (b *bench) startCluster(ctx context.Context, name string, o testcluster.Options) (*testcluster.Cluster, error) {
	c, err := b.cluster(name, o)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	if err := c.Start(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// extension writes the lsnode.so of a cluster's binary to the cluster's directory, and returns its path.
func (b *bench) extension(ctx context.Context, c *testcluster.Cluster) (string, error) {
	path := c.Dir + "/lsnode.so"
	_, err := c.Nodes[0].Exec(ctx, "extension", "-o", path)
	return path, err
}

// plain creates a database for the "bank" test application and returns its path. lsnode does not manage this
// database.
func (b *bench) plain(name string) (string, error) {
	if err := os.MkdirAll(b.partPath(name), 0o755); err != nil {
		return "", fmt.Errorf("make directory: %w", err)
	}
	path := b.partPath(name) + "/bank.db"
	return path, app.Prepare(path, 200)
}

// runApp runs an application to completion and returns its final report.
func (b *bench) runApp(name string, args ...string) (app.Report, error) {
	child, err := b.apps.Start(name, args...)
	if err != nil {
		return app.Report{}, err
	}
	defer child.Kill()
	return child.Wait()
}

// fill grows the database at path to roughly the given total size. Call it before any node has opened the
// database.
func (b *bench) fill(path string, bytes int64) error {
	info, err := os.Stat(path)
	if err != nil {
		return fmt.Errorf("fill database: %w", err)
	}
	if bytes -= info.Size(); bytes < 4096 {
		return nil
	}
	_, err = b.runApp("load", "--db", path, "--grow-to", fmt.Sprint(bytes), "--payload", "900", "--batch", "20000")
	return err
}

// rounds repeats a comparison of n configurations b.Rounds times. Each round calls the measure callback once
// per configuration. The order rotates between rounds, so that background load affects all configurations
// equally.
func (b *bench) rounds(n int, measure func(round, i int) error) error {
	return b.manyRounds(b.Rounds, n, measure)
}

// shortRoundsFactor is the factor by which shortRounds multiplies the number of rounds.
const shortRoundsFactor = 4

// shortRounds compares n configurations over more rounds than usual. Callers shorten each measurement to
// compensate. The machine's speed fluctuates, so a difference of a few percent shows only over many rounds.
func (b *bench) shortRounds(n int, measure func(round, i int) error) error {
	return b.manyRounds(shortRoundsFactor*b.Rounds, n, measure)
}

// manyRounds repeats a comparison of n configurations for the given number of rounds. Each round calls the
// measure callback once per configuration, and the order rotates between rounds. It stops at the first error.
func (b *bench) manyRounds(rounds, n int, measure func(round, i int) error) error {
	for round := range rounds {
		for i := range n {
			if err := measure(round, (i+round)%n); err != nil {
				return fmt.Errorf("round %d: %w", round+1, err)
			}
		}
	}
	return nil
}

// waitReport waits up to a minute for the application's latest report to satisfy ok.
func waitReport(ctx context.Context, c *app.Child, ok func(app.Report) bool) error {
	limit := time.After(time.Minute)
	for !ok(c.Last()) {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-limit:
			return fmt.Errorf("wait for application %s: waited in vain, last: %d", c.Last().App, c.Last().Count)
		case <-c.Exited():
			if r, err := c.Wait(); err != nil || !ok(r) {
				return fmt.Errorf("wait for application: it has ended: %w", err)
			}
		case <-time.After(time.Millisecond):
		}
	}
	return nil
}

// perSecond returns the operations per second in an application's report.
func perSecond(r app.Report) (float64, error) {
	if r.Count < 2 || r.Last <= r.First {
		return 0, fmt.Errorf("measure rate of %s: it has done %d only", r.App, r.Count)
	}
	return float64(r.Count) / (float64(r.Last-r.First) / 1e9), nil
}
