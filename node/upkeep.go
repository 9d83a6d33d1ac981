package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// upkeepInterval is how often figures are read and the log is trimmed; those of a
// database in which nothing happens are read once in restingFigures times.
const (
	upkeepInterval = time.Second
	restingFigures = 30
)

// upkeep keeps the log within its bound and the figures of WALs fresh, until
// ctx ends.
func (n *Node) upkeep(ctx context.Context) error {
	var moves uint64
	var movedAt time.Time
	for round := 0; backoff.SleepAligned(ctx, upkeepInterval); round++ {
		if now := n.shared.TXLog.Moves(); now != moves {
			moves, movedAt = now, time.Now()
		}
		busy := time.Since(movedAt) < dbfile.ActivityWindow
		for i, d := range n.databases.All() {
			if busy && d.RecentlyActive() || (i+round)%restingFigures == 0 {
				d.RefreshStats()
			}
		}
		// A log that could not be fsynced says nothing any more about what is on
		// disk until it is opened anew: the node has to be started again. While the disk fails it could
		// not start, and says here why it does nothing.
		if err := n.shared.TXLog.Sync(ctx); errors.Is(err, txlog.ErrFailed) && n.disks.Probe() == nil {
			return fmt.Errorf("stop: %w: start the node again once the disk is well", err)
		}
		n.trimLog(ctx)
	}
	return nil
}

// trimLog drops what the log's bound on bytes does not leave room for, the oldest
// first. Older transactions serve nodes that were away: those that come back later
// are repaired by their pages. What goes before it was archived makes a gap in
// the archive, which then goes on from a snapshot. After a power loss the copies are brought up from
// the log, so what goes has to be durable in them: with all hosts down nobody else could help. Where
// that fails the bound counts nonetheless, as the disk may be full.
func (n *Node) trimLog(ctx context.Context) {
	if n.shared.TXLog.Exceeds(n.cfg.LogBytes) {
		n.databases.SyncReplicas(ctx)
	}
	dropped, err := n.shared.TXLog.Trim(func(string) walstream.Position { return walstream.Position{} }, n.cfg.LogBytes)
	if err != nil {
		n.log.Error("trim the log", "error", err)
	}
	for _, d := range dropped {
		n.log.Info("dropped old transactions from the log", "database", d.Database, "from", d.From, "to", d.To)
		n.archives.CountEarlyDrops(d)
		if b := n.databases.Known(d.Database); b != nil {
			if err := b.FlushTable(context.Background()); err != nil {
				n.log.Warn("flush page checksums", "database", d.Database, "error", err)
			}
		}
	}
}
