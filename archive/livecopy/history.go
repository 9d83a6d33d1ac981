package livecopy

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/durable"
)

const (
	historyFile    = "history.json"
	historyVersion = 1
)

// history identifies the cluster and epoch whose commits the replica follows. The replica's position is not
// enough for that, because a position does not name a cluster. The history is written to historyFile before a
// replica is created, and again when it changes. A replica from an earlier lsnode version has no such file. It
// adopts the history of the first archive destination that it follows successfully.
type history struct {
	Version int `json:"version"`
	// Cluster, Epoch, Created and Start are copied from an epoch's manifest in the archive. That epoch is the
	// highest one seen in the history that the replica follows.
	Cluster string             `json:"cluster"`
	Epoch   walstream.Epoch    `json:"epoch"`
	Created time.Time          `json:"created"`
	Start   walstream.Position `json:"start"`
	// Reached is a position that the replica has reached in its current epoch. After a crash, the position in
	// the replica's state file may still be in an earlier epoch. Reached then keeps the replica from following
	// an archive that ends in that earlier epoch.
	Reached walstream.Position `json:"reached"`
	// Fingerprints identify the history of a Litestream backup. They are empty for an lsnode archive.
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

// recordHistory durably records which cluster and epoch the replica follows, taking them from the head
// argument. Set switched if the replica is new or has moved to an unrelated history, such as another cluster's.
// Unless switched is set, the recorded epoch never decreases. Most calls change nothing and write nothing.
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
