package pagesum

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lsnode/lsnode/walstream"
)

// Flush makes the table's current checksums durable and stores pos with them. The caller must ensure that the
// checksums describe the database at pos, and that pos is durable in the transaction log. Reads and updates of
// the table do not block on the I/O. Flush does nothing if the table has no file.
//
// After an error, such as a full disk, the table in memory is intact and Flush can be retried. The file then
// names either the previous position or pos, and replaying the log from there restores the table.
func (t *Table) Flush(pos walstream.Position) error {
	return t.flush(func() walstream.Position { return pos }, nil)
}

// FlushCurrent saves the latest page checksums and their position to disk. Unlike [Table.Flush], it is safe
// during concurrent updates.
//
// The saved checksums must not get ahead of the transaction log. The optional callback therefore runs first,
// and must wait until the log is durable up to the given position. If it fails, nothing is written.
func (t *Table) FlushCurrent(synced func(walstream.Position) error) error {
	return t.flush(func() walstream.Position { return t.mu.current }, synced)
}

// flushBatch is the data that one flush writes.
type flushBatch struct {
	slot   slot
	blocks map[uint32][]walstream.Checksum
}

func (t *Table) flush(at func() walstream.Position, synced func(walstream.Position) error) error {
	if t.file == nil {
		return nil
	}
	t.flushing.Lock()
	defer t.flushing.Unlock()
	c := t.collectDirty(at)
	if len(c.blocks) == 0 && t.file.last.sequence > 0 && c.slot.position == t.file.last.position {
		return nil
	}
	if err := t.write(c, synced); err != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		for b := range c.blocks {
			t.mu.dirty[b] = struct{}{}
		}
		return fmt.Errorf("flush page checksums: %w", err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.position = c.slot.position
	return nil
}

// collectDirty copies the blocks of checksums that changed since the last flush, and marks them clean. It
// labels the copy with the database position that the callback returns. The callback runs with t.mu held.
func (t *Table) collectDirty(at func() walstream.Position) flushBatch {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := flushBatch{
		slot:   slot{pageSize: t.pageSize, pageCount: uint32(len(t.mu.sums)), position: at()},
		blocks: make(map[uint32][]walstream.Checksum, len(t.mu.dirty)),
	}
	for b := range t.mu.dirty {
		// Skip blocks beyond the end of the database.
		if first := int(b) * blockEntries; first < len(t.mu.sums) {
			c.blocks[b] = slices.Clone(t.mu.sums[first:min(first+blockEntries, len(t.mu.sums))])
		}
	}
	clear(t.mu.dirty)
	return c
}

func (t *Table) write(c flushBatch, synced func(walstream.Position) error) (err error) {
	if synced != nil {
		if err := synced(c.slot.position); err != nil {
			return err
		}
	}
	if err := t.file.open(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.file.close()) }()
	for _, b := range slices.Sorted(maps.Keys(c.blocks)) {
		if err := t.file.writeBlock(b, c.blocks[b]); err != nil {
			return err
		}
	}
	return t.file.commit(c.slot, len(c.blocks) > 0)
}
