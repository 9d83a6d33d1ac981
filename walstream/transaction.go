package walstream

import (
	"iter"
	"time"
)

// Kind specifies the effect of a transaction on the replica that applies it.
type Kind uint8

// Transaction kinds. Their values are part of the log and wire formats.
const (
	// KindPages is an ordinary transaction that changes pages.
	KindPages Kind = 1
	// KindEpoch is an epoch record, the first record of a new primary. It has no pages, and raises the epoch
	// without changing the TXID or checksum.
	KindEpoch Kind = 2
	// KindBase is a base record, which restarts a database's log at a new position. The content at that
	// position came from outside the log: an existing file, a full copy or a repair. A base record has no pages
	// and is never sent to other nodes.
	KindBase Kind = 3
)

// Place is the location in the primary's WAL at which a transaction ends. It is logged with the transaction,
// but is meaningful only on the node that captured it. When capture resumes, that node uses it to verify that
// no commit was missed. The zero value means that no location is known.
type Place struct {
	BootID  [16]byte // the kernel's boot ID
	Device  uint64   // device number of the database file
	Inode   uint64   // inode number of the database file
	Salt    [2]uint32
	Frame   uint32    // the transaction's last frame, from 1; 0 if the WAL is empty
	FrameCk [2]uint32 // WAL checksum stored in that frame
}

// Header holds all of a transaction's data except its pages.
type Header struct {
	Database  string
	Kind      Kind
	PageSize  uint32
	PageCount uint32 // database size in pages after the transaction; may be 0 unless Kind is KindPages
	// Time is when the primary captured the newest commit, to the millisecond. An epoch or base record may
	// hold the time of its own creation instead.
	Time  time.Time
	Pre   Position // position before the transaction; zero for KindBase
	Post  Position // position after the transaction, which may combine several commits
	Place Place
	// Uncounted reports that the transaction may contain more commits than its TXIDs indicate. This happens
	// when capture could not read the commits from the WAL, for example after downtime, and found the changed
	// pages by comparing checksums instead.
	Uncounted bool
}

// Page is the newest image of one page. In page 1, byte 18 is always 2 (WAL mode), never the read-only mark
// of a replica.
type Page struct {
	No   uint32
	Data []byte // exactly one page long
}

// Pages iterates over the pages of a transaction in ascending order of page number. A page's Data is valid
// only until the next iteration step. Iteration stops after an error. A Pages may be iterated more than once,
// unless its source documents otherwise, as package pull does for pages read from a connection.
type Pages = iter.Seq2[Page, error]

// Txn is the unit of replication: complete page images and the resulting database size. A large Txn is not
// held in memory; its pages are read from the WAL or the log during iteration.
type Txn struct {
	Header
	Pages Pages
}

// NoPages is a [Pages] that yields nothing.
func NoPages(func(Page, error) bool) {}
