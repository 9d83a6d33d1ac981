package dbfile

// A database in rollback-journal mode cannot be adopted while a write transaction is open, as during an import or
// VACUUM INTO. This file finds evidence that the writes to such a file are not commits.

import (
	"bytes"
	"encoding/binary"
	"os"
	"syscall"

	"github.com/lsnode/lsnode/internal/core/database/reconcile"
)

// journalMagic starts a rollback journal from the first write to the database file until the commit.
const journalMagic = "\xd9\xd5\x05\xf9\x20\xa1\x63\xd7"

// Journal identifies an unfinished transaction in rollback-journal mode. The zero value means that none is known.
type Journal struct {
	Open  bool
	First bool   // the database was empty before the transaction
	nonce uint32 // random for each transaction
}

// ReadJournal returns the unfinished transaction that has written to the database at path. It does not open the
// database file, so it affects no lock.
func ReadJournal(path string) Journal {
	head := readHead(path+"-journal", 20)
	if !bytes.HasPrefix(head, []byte(journalMagic)) {
		return Journal{}
	}
	return Journal{Open: true, nonce: binary.BigEndian.Uint32(head[12:]), First: binary.BigEndian.Uint32(head[16:]) == 0}
}

// Headerless reports whether a new database's file is known to start with zeros. SQLite writes page 1 only when it
// commits, so this reveals an unfinished first transaction that has no journal. It does not block.
func (d *Database) Headerless() bool {
	// Closing the file would drop the locks of this process's connections.
	if d.Embedded || d.History.exists() || !d.content.TryLock() {
		return false
	}
	defer d.content.Unlock()
	return d.state.get().Handle == reconcile.Closed && bytes.Equal(readHead(d.Path, 100), make([]byte, 100))
}

// readHead returns the first n bytes of a file, or nil.
func readHead(path string, n int) []byte {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil
	}
	defer f.Close()
	head := make([]byte, n)
	if _, err := f.ReadAt(head, 0); err != nil {
		return nil
	}
	return head
}
