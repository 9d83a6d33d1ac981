package daemon

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/walstream"
)

// trimLog drops the oldest transactions to keep the transaction log within --log-bytes and its share of the disk.
//
// A node that still needs the dropped transactions is repaired page by page instead. An archive that still
// needs them gets a gap, and continues from a snapshot.
//
// Until a replica is flushed to disk, it needs the log to recover from a power loss. So trimLog flushes the
// replicas first. If that fails, it still enforces --log-bytes, because the disk may be full.
func (u *upkeep) trimLog(ctx context.Context) {
	log, dir := u.shared.TXLog, filepath.Join(u.cfg.DataDir, "log")
	// The log's share is at least half of the free space, so it rarely has to be measured.
	if !log.Exceeds(space.Limit(dir, 0, u.cfg.LogBytes)) {
		return
	}
	limit := space.Limit(dir, directoryBytes(dir), u.cfg.LogBytes)
	if !log.Exceeds(limit) {
		return
	}
	hardLimit, archived, needs := u.cfg.LogBytes, u.archive.Load().ArchivedTXIDs(), map[string]logNeeds{}
	for _, d := range u.databases.All() {
		// Check before the flush, which misses the commits of a hold that ends meanwhile.
		if d.HeldBack() {
			hardLimit = 0 // Acknowledged commits are only in the log for a few seconds.
		}
		flushed, err := d.SyncForTrim(ctx)
		if err != nil && ctx.Err() == nil {
			u.log.Warn("cannot sync a database before trimming its log", "database", d.Name, "error", err)
		}
		committed, _ := d.Progress.Committed()
		shared, _ := log.At(d.Name, min(committed.TXID, archived(d.Name))) // zero if the log starts later
		needs[d.Name] = logNeeds{flushed, shared}
	}
	dropped, err := log.Trim(func(db string) walstream.Position {
		need, known := needs[db]
		// All databases share the segments, so one that is unregistered or no longer selected by --take must not pin them.
		if !known && (u.cfg.Nonvoter || u.databases.Registry.Detached(db)) {
			need = logNeeds{log.Last(db), log.Last(db)}
		}
		return need.keepAfter(log.Exceeds(limit), log.Exceeds(limit+limit/2))
	}, hardLimit)
	if err != nil {
		u.log.Error("cannot trim the log", "error", err)
	}
	for _, d := range dropped {
		u.log.Info("dropped old transactions from the log", "database", d.Database, "from", d.From, "to", d.To)
		d.Early = true // Only size makes this node drop transactions.
		u.archive.Load().CountEarlyDrops(d)
		if b := u.databases.Known(d.Database); b != nil {
			if err := b.FlushTable(context.Background()); err != nil {
				u.log.Warn("cannot flush page checksums", "database", d.Database, "error", err)
			}
		}
	}
}

// archiveRenewals starts the uploads that the archiver has deferred after a failover, once other databases have filled
// a quarter of the log. If the log dropped those transactions, every idle database would need a new snapshot.
func (u *upkeep) archiveRenewals() {
	r := u.roles.Session()
	if r == nil || r.Archiver == nil {
		return
	}
	limit := space.Limit(u.cfg.DataDir, 0, u.cfg.LogBytes) / 4
	for _, d := range u.databases.All() {
		h := d.SchemaRenewal.Load()
		if h == nil || h.Post.Epoch != r.Epoch {
			continue
		}
		all := r.Archiver.Status(d.Name)
		if !slices.ContainsFunc(all, func(s archiver.Status) bool { return s.TXID < h.Post.TXID }) {
			d.SchemaRenewal.CompareAndSwap(h, nil)
		} else if slices.ContainsFunc(all, func(s archiver.Status) bool { return s.Transactions > 0 }) &&
			u.shared.TXLog.Grown(d.Name, h.Pre) > limit {
			r.Archiver.Database(d.Name).Touch(0)
		}
	}
}

// logNeeds describes how far a database's commits exist outside this node's log.
type logNeeds struct {
	flushed walstream.Position // durable in the database's own files
	shared  walstream.Position // on a quorum and in the archive
}

// keepAfter returns the position after which the log must keep the database's transactions. A log that exceeds its
// limit gives up those that nobody needs. If the disk is about to fill up, it keeps only those that have no other
// durable copy on this node.
func (n logNeeds) keepAfter(exceeded, urgent bool) walstream.Position {
	switch {
	case !exceeded:
		return walstream.Position{}
	case urgent || n.shared.Compare(n.flushed) >= 0:
		return n.flushed
	}
	return n.shared
}
