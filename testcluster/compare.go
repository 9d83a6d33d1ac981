package testcluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/oracle"
)

// compareLimit is how long CompareDatabase keeps retrying a failed comparison. Retries are needed because
// the position that a node reports can briefly lag behind the last commit in its file.
const compareLimit = 10 * time.Second

// Compare checks that the default database is identical on all running nodes, and returns its digest. It first
// waits until the nodes report the same position. It then reads each node's file in a separate process and
// compares raw pages and rows. No application may be writing.
func (c *Cluster) Compare(ctx context.Context) (app.Digest, error) {
	found, err := c.CompareDatabase(ctx, DatabaseName)
	if err != nil {
		return app.Digest{}, err
	}
	return found[c.running()[0]], nil
}

// CompareDatabase is like [Cluster.Compare] for the named database. It returns the digest of each running
// node's file. If the files differ, it returns the digests along with the error.
func (c *Cluster) CompareDatabase(ctx context.Context, name string) (map[*Node]app.Digest, error) {
	for limit := time.Now().Add(compareLimit); ; {
		// One comparison of a large database can outlast the limit, so the last attempt begins after it.
		last := time.Now().After(limit)
		reported, err := c.WaitEqual(ctx, name)
		if err != nil {
			return nil, err
		}
		found, err := c.compare(ctx, name, reported)
		if err == nil || ctx.Err() != nil || last {
			return found, err
		}
	}
}

func (c *Cluster) compare(ctx context.Context, name string, reported DatabaseStatus) (map[*Node]app.Digest, error) {
	found := map[*Node]app.Digest{}
	var errs []error
	nodes := c.running()
	for _, n := range nodes {
		d, err := c.Apps.Digest(ctx, n.DB(name))
		if err != nil {
			return found, fmt.Errorf("read copy of node %s: %w", n.Name, err)
		}
		found[n] = d
		if d.Integrity != "ok" {
			errs = append(errs, fmt.Errorf("copy of node %s: integrity_check: %s", n.Name, d.Integrity))
		}
		if d.Checksum != reported.Checksum {
			errs = append(errs, fmt.Errorf("node %s says its checksum is %s; its pages have %s", n.Name, reported.Checksum,
				d.Checksum))
		}
		if first := found[nodes[0]]; d.Content != first.Content {
			errs = append(errs, fmt.Errorf("copy of node %s holds other rows: %v, not %v", n.Name, d.Rows, first.Rows))
		}
	}
	return found, errors.Join(errs...)
}

func (c *Cluster) running() (nodes []*Node) {
	for _, n := range c.Nodes {
		if n.Running() {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// Verdict summarizes the outcome of the commits that the applications recorded.
type Verdict struct {
	Committed   int // commits that the applications saw succeed
	Doubtful    int // commits whose outcome the applications never learned
	Quarantined int // commits lost in a failover, but saved in a node's quarantine directory
}

// Verify checks the default database on every running node, row by row, against the commits that the
// applications recorded. If a successful commit is missing from the database, it must be in some node's
// quarantine, the directory for commits lost in a failover. No application may be writing.
func (c *Cluster) Verify(ctx context.Context, record *oracle.Record) (Verdict, error) {
	v := Verdict{Committed: record.Committed(), Doubtful: record.Doubtful()}
	var copies []string
	for _, n := range c.Nodes {
		paths, err := oracle.Quarantined(n.DataDir)
		if err != nil {
			return v, err
		}
		copies = append(copies, paths...)
	}
	for i, n := range c.running() {
		found, err := record.Check(ctx, n.DB(DatabaseName))
		if err != nil {
			return v, fmt.Errorf("check node %s: %w", n.Name, err)
		}
		if len(found.Missing) > 0 {
			lost, err := record.FindIn(ctx, found.Missing, copies)
			if err != nil {
				return v, fmt.Errorf("look into quarantine: %w", err)
			}
			if len(lost) > 0 {
				return v, fmt.Errorf("check node %s: %d commits are neither there nor in the %d copies in quarantine, %v …",
					n.Name, len(lost), len(copies), lost[:min(5, len(lost))])
			}
		}
		if i > 0 && len(found.Missing) != v.Quarantined {
			return v, fmt.Errorf("check node %s: it lacks %d commits, the first one lacks %d", n.Name, len(found.Missing),
				v.Quarantined)
		}
		v.Quarantined = len(found.Missing)
		found.Missing = nil
		if err := found.Err(); err != nil {
			return v, fmt.Errorf("check node %s: %w", n.Name, err)
		}
	}
	return v, nil
}

// Settle runs the final checks of a test: [Cluster.WaitSettled], [Cluster.Compare] and [Cluster.Verify]. The
// limit argument is the timeout for all three together. The remaining arguments are the paths of the files in
// which the applications recorded their commits.
func (c *Cluster) Settle(ctx context.Context, limit time.Duration, records ...string) (Verdict, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := c.WaitSettled(ctx); err != nil {
		return Verdict{}, err
	}
	if _, err := c.Compare(ctx); err != nil {
		return Verdict{}, err
	}
	record, err := oracle.Read(records...)
	if err != nil {
		return Verdict{}, err
	}
	return c.Verify(ctx, record)
}
