package verify

// This file finds the backup to advise after a finding.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/structure"
	"github.com/lsnode/lsnode/internal/core/replication/fate"
	"github.com/lsnode/lsnode/walstream"
)

// lookupTimeout limits the search for a restore point.
const lookupTimeout = 30 * time.Second

// findIntact returns the newest restore point that any node knows to be intact, or 0. It asks the other nodes because a
// primary with followers may never have checked.
func (v *Verifier) findIntact(ctx context.Context, d *database.Database) walstream.TXID {
	record := d.Structure.Get()
	spans := slices.Clone(record.Intact)
	for _, peer := range v.askPeers(ctx, d.Name) {
		spans = append(spans, peer.Intact...)
	}
	now, _ := d.Progress.Position()
	spans = onTimeline(record.Refuting(spans), fate.View{Timeline: v.Cluster.State().Timeline(), Database: d.Name, Has: now})
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	return newestRestorable(spans, record.Restore, func(txid walstream.TXID) (walstream.Position, error) {
		return v.FindRestorePoint(ctx, d.Name, txid)
	})
}

// onTimeline returns the spans that belong to the cluster's history, newest first. After a failover, a lost transaction's
// TXID names another state.
func onTimeline(spans []structure.Span, view fate.View) (kept []structure.Span) {
	for _, s := range spans {
		if view.Of(s.To) != fate.Kept {
			continue
		}
		if view.Of(s.From) == fate.Lost {
			s.From = s.To
		}
		kept = append(kept, s)
	}
	slices.SortFunc(kept, func(a, b structure.Span) int { return b.To.Compare(a.To) })
	return kept
}

// newestRestorable returns the last restore point of the first span that has one, or 0. find is [Node].FindRestorePoint.
//
// If the archive cannot be read, it returns the earlier advice, or else a passing transaction. A restore of either yields
// an intact state or an error.
func newestRestorable(spans []structure.Span, advised walstream.TXID,
	find func(walstream.TXID) (walstream.Position, error)) walstream.TXID {
	for _, s := range spans {
		switch point, err := find(s.To.TXID); {
		case err == nil:
			if s.Contains(point) {
				return point.TXID
			}
		case errors.Is(err, restore.ErrTooEarly), errors.Is(err, restore.ErrMissing), errors.Is(err, restore.ErrNoDatabase):
		case advised != 0:
			return advised
		default:
			return s.To.TXID
		}
	}
	return 0
}
