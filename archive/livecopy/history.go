package livecopy

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream"
)

const (
	historyFile    = "history.json"
	historyVersion = 1
)

// The history type records which cluster and epoch the replica's commits come from. A position contains no
// cluster ID, so without this record another cluster's archive could be mistaken for the replica's own.
//
// The record is saved before a replica is created, and on every change. A replica from an older lsnode version
// has no record until it first follows an archive successfully.
type history struct {
	Version int `json:"version"`
	// These four fields describe the newest epoch that the replica has followed: its cluster, its number, when
	// its archiving began, and its starting position. They are copied from the epoch's manifest in the archive.
	Cluster string             `json:"cluster"`
	Epoch   walstream.Epoch    `json:"epoch"`
	Created time.Time          `json:"created"`
	Start   walstream.Position `json:"start"`
	// A crash can leave the replica's recorded position in an earlier epoch than its content. An outdated
	// archive could then look newer than the replica. To prevent that, comparisons use the Reached field
	// instead. It holds a position that the replica reached in its current epoch.
	Reached walstream.Position `json:"reached"`
	// Fingerprints are set only if the replica follows a Litestream backup. They describe a few of the backup's
	// files, so that a later poll can tell whether the backup was replaced by a different one.
	Fingerprints []restore.Fingerprint `json:"fingerprints,omitempty"`
	// Directory is the inode number that the replica's state directory had when this record was saved. A
	// different number later shows that the directory was copied.
	Directory uint64 `json:"directory"`
}

// loadHistory reads the file that records which cluster and epoch the replica follows. If the file is missing,
// l.history is left zero, which means unknown.
func (l *live) loadHistory() error {
	l.history = history{}
	if err := durable.ReadJSON(l.file(historyFile), historyVersion, &l.history); err != nil {
		return fmt.Errorf("%w; remove that file to let the replica adopt the archive's history", err)
	}
	return nil
}

// head returns the replica's cluster, epoch and position as a [restore.Head], so that the replica can be
// compared with the newest state of an archive destination.
func (l *live) head() restore.Head {
	h := l.history
	at := l.position()
	if !at.IsZero() && !l.matchesPosition() && h.Reached.Epoch > at.Epoch {
		at = h.Reached
	}
	return restore.Head{
		Manifest: layout.Epoch{Cluster: h.Cluster, Epoch: h.Epoch, Created: h.Created, Start: h.Start},
		Position: at, Fingerprints: h.Fingerprints,
	}
}

// recordHistory durably records which cluster and epoch the replica follows, taking both from head, an
// archive's newest state. It writes nothing if the record is unchanged.
//
// The recorded epoch normally never decreases. The switched parameter lifts that rule, for a replica that is
// new or moves to an unrelated archive.
func (l *live) recordHistory(head restore.Head, switched bool) error {
	h, m := l.history, head.Manifest
	if switched || m.Epoch >= h.Epoch {
		h.Cluster, h.Epoch, h.Created, h.Start = m.Cluster, m.Epoch, m.Created, m.Start
	}
	if at := cmp.Or(l.position(), head.Position); switched || h.Reached.IsZero() || at.Epoch != h.Reached.Epoch {
		h.Reached = at
	}
	h.Fingerprints = head.Fingerprints
	return l.saveHistory(h)
}

// saveHistory durably writes h, the record of which cluster and epoch the replica follows. It adds the state
// directory's inode number, so that a later run can detect that the directory was copied. It skips the write if
// nothing has changed.
func (l *live) saveHistory(h history) error {
	dir, err := os.Stat(l.dir)
	if err != nil {
		return err
	}
	h.Version, h.Directory = historyVersion, durable.Inode(dir)
	if old := l.history; h.Cluster == old.Cluster && h.Epoch == old.Epoch && h.Reached == old.Reached &&
		h.Directory == old.Directory && slices.Equal(h.Fingerprints, old.Fingerprints) {
		return nil
	}
	if err := durable.WriteJSON(l.file(historyFile), h, 0o600); err != nil {
		return fmt.Errorf("record the replica's history: %w", err)
	}
	l.history = h
	return nil
}
