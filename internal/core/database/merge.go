package database

// This file lets a read replica skip intermediate commits. If its backlog overwrites the same pages many times, the
// replica fetches only the newest image of each page, and applies them as one transaction. Each such merge costs at
// most the size of the database, so the lag is bounded even if the link cannot carry the commits.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
)

// gap describes the transactions that a follower must pull.
type gap struct {
	// The next run of missing transactions starts at after and ends at until. If until is zero, it ends where the
	// source's log ends.
	after, until walstream.Position
	// last is the end of the last missing transaction. Queued messages may lie between until and last.
	last    walstream.Position
	missing uint64 // commits up to last that no queued message describes
	single  bool   // at most one transaction is missing, so there is nothing to merge
}

// replayCost returns the bytes that it costs to pull the gap's transactions one by one, given the log up to g.last.
func (g gap) replayCost(b pull.Backlog) int64 {
	small, commits := b.Bytes-b.LargeBytes, walstream.CommitsBetween(g.after, b.End)
	if !g.last.IsZero() && g.missing < commits {
		small = int64(float64(small) * float64(g.missing) / float64(commits))
	}
	return b.LargeBytes + small
}

// minMergeSaving is the number of bytes that a merge must save, to be worth its extra files and fsyncs.
const minMergeSaving = 32 << 10

// worthMerging reports whether to merge a backlog that would otherwise cost the given number of bytes. A replay is
// preferred up to 1.25 times the cost, because readers see its progress.
func worthMerging(b pull.Backlog, cost int64) bool {
	return b.MergedBytes > 0 && cost-b.MergedBytes >= max(minMergeSaving, b.MergedBytes/4)
}

// mayMerge reports whether this node can do without the database's intermediate commits.
func (f *Follower) mayMerge() bool {
	return f.Upstream.MayMerge != nil && f.Upstream.MayMerge(f.Database.Name)
}

// mergeGap fills a gap by a merge from the given node, if that is allowed and cheaper than a replay. It reports
// whether it did. A failure of the node is no error, because the replay that follows reports it.
func (f *Follower) mergeGap(ctx context.Context, node string, g gap) (merged bool, err error) {
	if g.single || g.after.Compare(f.replayUntil) < 0 || !f.mayMerge() {
		return false, nil
	}
	b, err := f.Upstream.client(node).Backlog(ctx, f.since(g.after, g.last))
	if err != nil {
		return false, nil
	}
	if !worthMerging(b, g.replayCost(b)) {
		f.replayUntil = b.End
		return false, nil
	}
	return f.merge(ctx, node, b)
}

// maxSkipTime limits how long a read replica stays off the live stream before it tries the stream again.
const maxSkipTime = 10 * time.Second

// skipBacklog handles a live stream that is far behind. While merging costs less than the stream would, it leaves
// the stream and merges up to the primary's newest commit.
func (f *Follower) skipBacklog(ctx context.Context) error {
	d, primary := f.Database, f.Upstream.Primary
	if _, commits, each := f.inbox.inTransit(d.TXLog.Last(d.Name)); float64(commits)*each < minMergeSaving || !f.mayMerge() {
		return nil
	}
	paused := false
	for start := time.Now(); time.Since(start) < maxSkipTime; {
		after := d.TXLog.Last(d.Name)
		b, err := f.Upstream.client(primary).Backlog(ctx, f.since(after, walstream.Position{}))
		if err != nil {
			return nil // the stream still delivers
		}
		// The stream may be compressed far better than the log, so estimate its cost from recent messages.
		received, _, each := f.inbox.inTransit(after)
		streamed := int64(float64(walstream.CommitsBetween(received, b.End)) * each)
		if !worthMerging(b, b.LargeBytes+min(streamed, b.Bytes-b.LargeBytes)) {
			return nil
		}
		if !paused {
			paused = true
			defer f.Upstream.Live.pause(d.Name)()
		}
		if merged, err := f.merge(ctx, primary, b); !merged || err != nil {
			return err
		}
	}
	return nil
}

// merge fetches the newest image of each page in the backlog b from a node, and applies them. It returns false
// without an error if the pages cannot be fetched, and the replica is then unchanged.
func (f *Follower) merge(ctx context.Context, node string, b pull.Backlog) (merged bool, err error) {
	d := f.Database
	ctx, cancel := d.Gate.WithEpoch(ctx, f.Upstream.Epoch)
	defer cancel()
	spool, err := pull.OpenSpool(d.spoolPath(), d.Name)
	if err != nil {
		return false, err
	}
	defer spool.Close()
	txn, err := f.fetchMerged(ctx, node, spool, b.End)
	if err != nil {
		if ctx.Err() != nil {
			return false, context.Cause(ctx)
		}
		d.Logger.Info("cannot fetch only the newest pages; replaying the commits", "database", d.Name, "node", node,
			"error", err)
		return false, nil
	}
	if err := d.applyMerged(ctx, f.Upstream.Epoch, txn); err != nil {
		return false, err
	}
	d.Counts.Merges.Inc()
	if d.progressDue() {
		d.Logger.Info("caught up by fetching only the newest pages", "database", d.Name,
			"commits", walstream.CommitsBetween(txn.Pre, txn.Post), "bytes", b.MergedBytes, "log_bytes", b.Bytes)
	}
	return true, errors.Join(spool.Close(), os.RemoveAll(d.spoolPath()))
}

// fetchMerged returns one verified transaction that takes the replica to the position "until" or beyond.
//
// If the spool holds pages from an interrupted transfer, fetchMerged resumes by comparing page checksums. That works
// with any node, and so also after a failover.
func (f *Follower) fetchMerged(ctx context.Context, node string, spool *pull.Spool,
	until walstream.Position) (txn *walstream.Txn, err error) {
	d, client := f.Database, f.Upstream.client(node)
	after := d.TXLog.Last(d.Name)
	q := pull.Repair{Database: d.Name, Have: d.Table, PageSize: d.File.PageSize(), Spool: spool}
	if spool.Held() == 0 {
		txn, err = client.Merge(ctx, q, after, until)
	}
	// After ErrChecksum this replica differs from the node's at the same position. Comparing pages would overwrite
	// the difference unnoticed, so leave it to the replay, which reports the mismatch.
	if txn == nil && spool.Held() > 0 && ctx.Err() == nil && !errors.Is(err, pull.ErrChecksum) {
		txn, err = client.Repair(ctx, q)
	}
	switch {
	case errors.Is(err, pull.ErrChecksum):
		return nil, errors.Join(err, spool.Remove())
	case err != nil:
		return nil, err
	case txn.PageSize != q.PageSize:
		return nil, fmt.Errorf("the page size has changed from %d to %d", q.PageSize, txn.PageSize)
	case txn.Post.Compare(until) < 0:
		return nil, fmt.Errorf("%w: it is at %s", errBehind, txn.Post)
	case !f.Upstream.timeline().Contains(d.Name, txn.Post):
		return nil, fmt.Errorf("%w: it is at %s", errOffTimeline, txn.Post)
	}
	txn.Pre, txn.WAL = after, pull.MergedPlace()
	return txn, nil
}

// applyMerged logs and applies a merged transaction like any other, so that the log recovers it after a crash.
func (d *Database) applyMerged(ctx context.Context, authority walstream.Epoch, txn *walstream.Txn) error {
	if err := d.receive(ctx, authority, txn, nil); err != nil {
		return err
	}
	return markUnapplied(d.finishMerge(ctx))
}

// finishMerge restarts the log if it ends with a merged transaction, because readers of the log may need each commit.
// The replica must be at the end of the log. A crash or a failover can interrupt a merge before this step, so a
// follower also calls finishMerge before it appends to the log.
func (d *Database) finishMerge(ctx context.Context) error {
	last, _ := d.TXLog.LastHeader(d.Name)
	if last.WAL != pull.MergedPlace() {
		return nil
	}
	if err := d.Replica().Sync(ctx); err != nil {
		return err
	}
	return d.rebaseLog(ctx, &walstream.Txn{Header: last})
}
