package database

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
)

const (
	// minBacklog is the number of commits after which a pull starts to apply them in batches. A shorter pull is part
	// of live replication, where each commit should be visible as early as possible.
	minBacklog = 1000
	// batchTime is how long a batch collects commits, and so how often readers see progress.
	batchTime = time.Second
	// minBatchSpace is the free disk space that batches require. The log cannot be trimmed beyond the start of an open
	// batch, and the WAL can hold several batches before it restarts.
	minBatchSpace = 2 << 30
)

// catchUp applies the commits of a long pull in batches. The log receives every commit, but the replica only the newest
// image of each page in a batch. That saves most of the WAL writes and checkpoints, which cost more than the transfer.
type catchUp struct {
	d       *Database
	query   pull.Since
	resume  func(context.Context) error // ends the open batch; nil if there is none
	decided time.Time                   // when a batch was last opened, or ruled out
}

// prepare ends and opens batches as they are due, before the transaction that follows pos is received.
func (c *catchUp) prepare(ctx context.Context, pos walstream.Position) error {
	// A delta builds on the replica's pages, and a pull that follows the log may wait long for its next commit.
	mayBatch := !c.query.Deltas && !c.query.Follow && walstream.CommitsBetween(c.query.After, pos) >= minBacklog
	if !mayBatch || time.Since(c.decided) < batchTime {
		return nil
	}
	if err := c.apply(ctx); err != nil {
		return err
	}
	if !c.d.HeldBack() && hasBatchSpace(c.d.Dir) && hasBatchSpace(c.d.Path) {
		c.resume = c.d.HoldBack()
	}
	c.decided = time.Now()
	return nil
}

// hasBatchSpace reports whether the file system of path is known to have minBatchSpace free.
func hasBatchSpace(path string) bool {
	free, known := space.Free(path)
	return known && free >= minBatchSpace
}

// apply applies the open batch, if there is one.
func (c *catchUp) apply(ctx context.Context) error {
	resume := c.resume
	if resume == nil {
		return nil
	}
	c.resume = nil
	return markUnapplied(resume(ctx))
}
