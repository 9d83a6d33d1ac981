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
	// KindEpoch is an epoch record, which a new primary logs to start its epoch for a database. The record has
	// no pages, and raises the epoch without changing the TXID or checksum.
	KindEpoch Kind = 2
	// KindBase is a base record, which restarts a database's transaction log at a new position. The content at
	// that position came from outside the log: an existing file, a full copy or a repair. A base record has no
	// pages and is never replicated as a transaction.
	KindBase Kind = 3
)

// WALPosition is the location in the primary's WAL at which a transaction ends, or zero if unknown. It is logged with
// the transaction, but the location is meaningful only on the node that read that WAL.
//
// When that node resumes reading its WAL, it uses the location to verify that it missed no commit.
type WALPosition struct {
	BootID  [16]byte // the kernel's boot ID
	Device  uint64   // device number of the database file
	Inode   uint64   // inode number of the database file
	Salt    [2]uint32
	Frame   uint32    // number of the transaction's last WAL frame, from 1; 0 if the WAL is empty
	FrameCk [2]uint32 // checksum stored in the transaction's last WAL frame
}

// Header holds all of a transaction's data except its pages.
type Header struct {
	Database  string
	Kind      Kind
	PageSize  uint32
	PageCount uint32 // database size in pages after the transaction; may be 0 unless Kind is KindPages
	// Time is when the primary read the transaction's newest commit from the WAL, to the millisecond. A record
	// that lsnode generates itself, such as one that starts an epoch, may hold the time of its own creation
	// instead.
	Time time.Time
	Pre  Position // position before the transaction; zero for KindBase
	Post Position // position after the transaction, which may combine several commits
	WAL  WALPosition
	// Uncounted is set if lsnode does not know how many SQLite commits this transaction combines. That happens
	// when it finds changes by comparing pages, for example after downtime.
	Uncounted bool
	// Dated is set if the primary read the transaction's commits promptly, so that Time is the time of each. Otherwise
	// they can be much older, as after downtime. It requires a location in the primary's WAL, so deltas omit it.
	Dated bool
}

// TimeKnown reports whether the transaction's first commit was made at about h.Time. Otherwise that time is only an
// upper bound. A commit that lsnode makes itself has no location in the WAL, and always has a known time.
func (h *Header) TimeKnown() bool {
	own := h.WAL == WALPosition{} && !h.Uncounted
	return h.Dated || own
}

// Page is the content of one database page after a transaction. In page 1, byte 18 (SQLite's write version) is
// 2, for WAL mode, even if the page was read from a replica. A replica's own file has a higher value there,
// which makes the file read-only.
type Page struct {
	No   uint32
	Data []byte // exactly one page long
}

// Pages iterates over the pages of a transaction in ascending order of page number. A page's Data is valid only
// until the next iteration step. Iteration stops after an error.
//
// The iterator can be reused unless its source documents otherwise. For example, package pull documents that
// pages streamed from a connection can be read only once.
type Pages = iter.Seq2[Page, error]

// Txn is a transaction, the unit of replication. It consists of complete images of the changed pages and the
// resulting database size. The pages need not be in memory: the iterator may read them from the WAL, the
// transaction log or the network.
type Txn struct {
	Header
	Pages Pages
}

// NoPages is a [Pages] that yields nothing.
func NoPages(func(Page, error) bool) {}
