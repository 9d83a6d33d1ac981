package dbfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream"
)

// txidMarker stores a TXID in the name of an empty file, which needs no free block on a full disk.
type txidMarker struct{ dir, prefix string }

func (m txidMarker) path(txid walstream.TXID) string {
	return filepath.Join(m.dir, m.prefix+strconv.FormatUint(uint64(txid), 10))
}

// create durably records a TXID, in addition to any earlier ones.
func (m txidMarker) create(txid walstream.TXID) error {
	if err := createEmpty(m.path(txid)); err != nil {
		return ignore(err, fs.ErrExist)
	}
	return durable.SyncDir(m.dir)
}

// list returns the recorded TXIDs in ascending order.
func (m txidMarker) list() (txids []walstream.TXID) {
	entries, _ := os.ReadDir(m.dir) // a database that has never been opened has no directory
	for _, entry := range entries {
		digits, ok := strings.CutPrefix(entry.Name(), m.prefix)
		if txid, err := strconv.ParseUint(digits, 10, 64); ok && err == nil && entry.Type().IsRegular() {
			txids = append(txids, walstream.TXID(txid))
		}
	}
	slices.Sort(txids)
	return txids
}

// removeAll durably removes the recorded TXIDs.
func (m txidMarker) removeAll() (err error) {
	for _, txid := range m.list() {
		err = errors.Join(err, durable.Remove(m.path(txid)))
	}
	return err
}
