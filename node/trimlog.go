package node

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/lsnode/lsnode/internal/space"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/walstream"
)

// trimLog drops the oldest transactions to keep the transaction log within --log-bytes and its share of the disk.
//
// A node that still needs the dropped transactions is repaired page by page instead. An archive that still
// needs them gets a gap, and continues from a snapshot.
//
// Until a replica is flushed to disk, it needs the log to recover from a power loss. So trimLog flushes the
// replicas first. If that fails, it still enforces --log-bytes, because the disk may be full.
func (n *Node) trimLog(ctx context.Context) {
	log, dir := n.shared.TXLog, filepath.Join(n.cfg.DataDir, "log")
	// The log's share is at least half of the free space, so it rarely has to be measured.
	if !log.Exceeds(space.Limit(dir, 0, n.cfg.LogBytes)) {
		return
	}
	limit := space.Limit(dir, directoryBytes(dir), n.cfg.LogBytes)
	if !log.Exceeds(limit) {
		return
	}
	all, archived, needs := n.databases.All(), n.archives.ArchivedTXIDs(), map[string]logNeeds{}
	for _, d := range all {
		flushed, err := d.SyncForTrim(ctx)
		if err != nil && ctx.Err() == nil {
			n.log.Warn("cannot sync a database before trimming its log", "database", d.Name, "error", err)
		}
		committed, _ := d.Progress.Committed()
		needs[d.Name] = logNeeds{flushed, min(committed.TXID, archived(d.Name))}
	}
	hardLimit := n.cfg.LogBytes
	if slices.ContainsFunc(all, (*database.Database).HeldBack) {
		hardLimit = 0 // Acknowledged commits are only in the log for a few seconds.
	}
	dropped, err := log.Trim(func(db string) walstream.Position {
		need, known := needs[db]
		if !known && n.cfg.Nonvoter { // no longer selected by --take
			need.flushed = log.Last(db)
		}
		return need.keepAfter(log.Exceeds(limit), log.Exceeds(limit+limit/2))
	}, hardLimit)
	if err != nil {
		n.log.Error("cannot trim the log", "error", err)
	}
	for _, d := range dropped {
		n.log.Info("dropped old transactions from the log", "database", d.Database, "from", d.From, "to", d.To)
		d.Early = true // Only size makes this node drop transactions.
		n.archives.CountEarlyDrops(d)
		if b := n.databases.Known(d.Database); b != nil {
			if err := b.FlushTable(context.Background()); err != nil {
				n.log.Warn("cannot flush page checksums", "database", d.Database, "error", err)
			}
		}
	}
}

// logNeeds describes how far a database's commits exist outside this node's log.
type logNeeds struct {
	flushed walstream.Position // durable in the database's own files
	shared  walstream.TXID     // on a quorum and in the archive
}

// keepAfter returns the position after which the log must keep the database's transactions. A log that exceeds its
// limit gives up those that nobody needs. If the disk is about to fill up, it keeps only those that have no other
// durable copy on this node.
func (n logNeeds) keepAfter(exceeded, urgent bool) walstream.Position {
	switch {
	case !exceeded:
		return walstream.Position{}
	case urgent || n.shared >= n.flushed.TXID:
		return n.flushed
	}
	return walstream.Position{Epoch: n.flushed.Epoch, TXID: n.shared}
}
