package main

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/s3server"
)

// requestsRate is the number of commits per second while S3 requests are counted under load.
const requestsRate = 100

// quietFor is how long lsnode or Litestream must send no write request to S3 to count as idle. It is several
// times their upload interval of one second.
const quietFor = 5 * time.Second

// archivedDB is a database that is archived to the S3 server through a proxy that counts requests.
type archivedDB struct {
	name  string
	db    string
	proxy *s3server.Proxy
	pids  []int // the processes that archive it
	// disk holds only the database and the files of those processes. It is nil unless ownDisks is set.
	disk *testcluster.SlowDisk
}

// requests counts the S3 requests of lsnode and Litestream side by side: first while idle, and then for the
// same time under the same commit load.
func (b *bench) requests(ctx context.Context) error {
	return b.withArchivedDBs(ctx, false, b.countRequests)
}

// withArchivedDBs starts lsnode and Litestream with a database each, and calls measure after their first uploads. If
// ownDisks is set, each of them gets a disk of its own.
func (b *bench) withArchivedDBs(ctx context.Context, ownDisks bool, measure func(context.Context, [2]archivedDB) error) error {
	if why := b.lacks("run", "--archive"); why != "" {
		return &skipError{why}
	}
	endpoint, stop, err := b.s3(ctx)
	if err != nil {
		return err
	}
	defer stop()
	var all [2]archivedDB
	for i, name := range []string{"lsnode", "litestream"} {
		all[i].name = name
		if all[i].proxy, err = s3server.StartProxy(endpoint, 1, nil); err != nil {
			return err
		}
		defer all[i].proxy.Close()
	}
	options := testcluster.Options{Size: 1, Args: []string{"--archive", s3server.URL(all[0].proxy.Endpoint(), "lsnode")}}
	if ownDisks {
		options.Slow = deviceSize
		if all[1].disk, err = b.mountDevice("litestream-s3"); err != nil {
			return err
		}
		defer all[1].disk.Close()
	}
	c, err := b.cluster("cluster", options)
	if err != nil {
		return err
	}
	defer c.Close()
	c.Nodes[0].Env = awsEnv
	all[0].db, all[0].disk = firstDB(c), c.SlowDisk(c.Nodes[0])
	if err := b.startFirst(ctx, c); err != nil {
		return err
	}
	if all[1].db, err = b.plain("litestream-s3"); err != nil {
		return err
	}
	litestream, err := b.litestreamServer(ctx, litestreamURL(all[1].proxy.Endpoint()), all[1].db)
	if err != nil {
		return err
	}
	defer litestream.stop()
	all[0].pids = processes(c.Nodes[0])
	all[1].pids = []int{litestream.cmd.Process.Pid}
	for _, a := range all { // wait for the initial upload
		if err := a.waitQuiet(ctx, 1); err != nil {
			return err
		}
	}
	return measure(ctx, all)
}

// litestreamURL returns the URL of Litestream's replica on the S3 server.
func litestreamURL(endpoint string) string {
	return "s3://" + s3server.Bucket + "/litestream?forcePathStyle=true&region=us-east-1&endpoint=" + endpoint
}

// countRequests counts the S3 requests of lsnode and Litestream while their databases are idle, and then under
// load.
func (b *bench) countRequests(ctx context.Context, all [2]archivedDB) error {
	logf("requests: %s without a commit", b.Span)
	for _, a := range all {
		a.proxy.Reset()
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(b.Span):
	}
	for _, a := range all {
		counts := a.proxy.Counts()
		f := requestsFigure(fmt.Sprintf("requests in %s without a commit, %s", b.Span, a.name), counts)
		if a.name == "lsnode" {
			f.Aims = []aim{atMost("PUT", 0), atMost("LIST", 0)}
		}
		b.add(f)
		b.add(uploadFigure(fmt.Sprintf("uploaded in %s without a commit, %s", b.Span, a.name), counts))
		a.proxy.Reset()
	}
	logf("requests: %s at %d commits/s", b.Span, requestsRate)
	var children [2]*app.Child
	for i, a := range all {
		child, err := b.apps.Start("bank", "--db", a.db, "--worker", "2", "--rate", fmt.Sprint(requestsRate),
			"--count", fmt.Sprint(int(requestsRate*b.Span.Seconds())))
		if err != nil {
			return err
		}
		defer child.Kill()
		children[i] = child
	}
	for i, a := range all {
		r, err := children[i].Wait()
		if err != nil {
			return fmt.Errorf("%s: %w", a.name, err)
		}
		if err := a.waitQuiet(ctx, 1); err != nil { // wait for the final uploads
			return err
		}
		logf("requests: %d commits, %s", r.Count, a.name)
	}
	var puts, bytes [2][]float64
	for i, a := range all {
		counts := a.proxy.Counts()
		b.add(requestsFigure(fmt.Sprintf("requests in %s at %d commits/s, %s", b.Span, requestsRate, a.name), counts))
		puts[i] = []float64{float64(writes(counts).Requests)}
		bytes[i] = []float64{float64(writes(counts).In)}
		b.add(uploadFigure(fmt.Sprintf("uploaded in %s at %d commits/s, %s", b.Span, requestsRate, a.name), counts))
	}
	b.add(ratioFigure("PUT requests under load, lsnode ÷ litestream", puts[0], puts[1], atMost("ratio", 1)))
	b.add(ratioFigure("bytes uploaded under load, lsnode ÷ litestream", bytes[0], bytes[1], atMost("ratio", 1)))
	return nil
}

// requestsFigure returns a benchmark result with the number of S3 requests by method. POST requests count
// as PUT.
func requestsFigure(name string, counts map[string]s3server.Count) figure {
	f := figure{Name: name, Unit: "requests", Values: values{"PUT": float64(writes(counts).Requests), "LIST": 0, "GET": 0,
		"HEAD": 0, "DELETE": 0}, Count: 1}
	for _, kind := range []string{"LIST", "GET", "HEAD", "DELETE"} {
		f.Values[kind] = float64(counts[kind].Requests)
	}
	return f
}

// uploadFigure returns a benchmark result with the megabytes uploaded to S3.
func uploadFigure(name string, counts map[string]s3server.Count) figure {
	return medianFigure(name, "MB", []float64{float64(writes(counts).In) / mega})
}

// writes returns the sum of PUT and POST requests. A POST starts or completes a multipart upload, or
// deletes a batch of objects.
func writes(counts map[string]s3server.Count) s3server.Count {
	put, post := counts["PUT"], counts["POST"]
	return s3server.Count{Requests: put.Requests + post.Requests, In: put.In + post.In}
}

// waitQuiet waits until the uploads to S3 have stopped: the proxy has counted at least minWrites write
// requests, and no new one for the duration quietFor. It gives up after two minutes.
func (a archivedDB) waitQuiet(ctx context.Context, minWrites int64) error {
	last, since := int64(-1), time.Now()
	for limit := time.Now().Add(2 * time.Minute); ; {
		n := writes(a.proxy.Counts()).Requests
		if n != last {
			last, since = n, time.Now()
		}
		if n >= minWrites && time.Since(since) > quietFor {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(50 * time.Millisecond):
		}
		if time.Now().After(limit) {
			return fmt.Errorf("wait until %s writes nothing more: it goes on, after %d requests", a.name, n)
		}
	}
}
