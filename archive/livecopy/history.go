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

// history identifies the cluster and epoch whose commits the replica follows, which a position alone does
// not. It is stored in historyFile before a replica is created, and updated when it changes. A replica from
// an earlier lsnode version has no such file. It adopts the history of the first destination that confirms
// its checksum.
type history struct {
	Version int `json:"version"`
	// These fields come from the manifest of the highest epoch that the replica has followed.
	Cluster string             `json:"cluster"`
	Epoch   walstream.Epoch    `json:"epoch"`
	Created time.Time          `json:"created"`
	Start   walstream.Position `json:"start"`
	// Reached is a position that the replica has reached in its current epoch. It is needed after a crash,
	// when the replica's recorded position may still be in an earlier epoch.
	Reached walstream.Position `json:"reached"`
	// Fingerprints identify the history of a Litestream backup. They are empty for an lsnode archive.
	Fingerprints []restore.Fingerprint `json:"fingerprints,omitempty"`
	// Directory is the inode number of the state directory. It changes when the directory is copied.
	Directory uint64 `json:"directory"`
}

// loadHistory reads the history file. If it is missing, the history is unknown.
func (l *live) loadHistory() error {
	l.history = history{}
	if err := durable.ReadJSON(l.file(historyFile), historyVersion, &l.history); err != nil {
		return fmt.Errorf("%w; remove that file to let the replica adopt the archive's history", err)
	}
	return nil
}

// head returns the replica's state in the form in which destinations are compared.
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

// recordHistory durably records that the replica follows the history to which head belongs. The recorded
// epoch never decreases, unless switched is set, which means that the replica has moved to an unrelated
// history. Most calls change nothing and write nothing.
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

// saveHistory writes h to the history file, with the current inode number of the state directory. It skips
// the write if nothing has changed.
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
