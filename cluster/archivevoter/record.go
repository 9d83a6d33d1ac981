package archivevoter

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/cluster/state"
)

// Prefix starts the ID of every archive voter. Host IDs never contain "-", so the two cannot collide.
const Prefix = "voter-"

// NewID returns the ID of a new voter.
func NewID() string { return Prefix + identity.NewID() }

// Is reports whether id belongs to an archive voter.
func Is(id string) bool { return strings.HasPrefix(id, Prefix) }

// Key returns the key of a voter's record in the archive.
func Key(id string) string { return id + ".json" }

// Folder returns the key prefix of the objects to which a voter's record refers.
func Folder(id string) string { return id + "/" }

// Record is the voter's durable state.
type Record struct {
	Number uint64 // incremented by each write
	Write  string // random ID of the write that produced this record
	Lease  Claim
	Raft   Raft
	Held   Held

	overflow *overflow // the separate objects that store Raft and Held if the record is too large; otherwise nil
}

// Claim states which host holds or held the primary's lease with the archive voter's consent, and in which
// epoch. It is comparable, and the zero value means no claim.
type Claim struct {
	Epoch uint64 `json:"epoch"`
	Node  string `json:"node"`
	Count uint64 `json:"count"` // incremented by each renewal
}

// Raft is the persistent state of a Raft voter.
type Raft struct {
	Term     uint64    `json:"term"`
	VoteTerm uint64    `json:"voteTerm"`
	Vote     string    `json:"vote"`
	Snapshot *Snapshot `json:"snapshot,omitempty"`
	Entries  []Entry   `json:"entries,omitempty"` // entries after the snapshot
	Commit   uint64    `json:"commit"`
}

// Snapshot is the replicated state at an index.
type Snapshot struct {
	Index         uint64 `json:"index"`
	Term          uint64 `json:"term"`
	Version       int    `json:"version"`       // Raft's snapshot format version
	Configuration []byte `json:"configuration"` // cluster membership, in hashicorp/raft's encoding
	ConfiguredAt  uint64 `json:"configuredAt"`  // log index of Configuration
	State         []byte `json:"state"`
}

// Entry is a Raft log entry.
type Entry struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	Type  uint8  `json:"type"`
	Data  []byte `json:"data,omitempty"`
}

// Last returns the newest entry's index and term.
func (r Raft) Last() (index, term uint64) {
	if n := len(r.Entries); n > 0 {
		return r.Entries[n-1].Index, r.Entries[n-1].Term
	}
	if r.Snapshot != nil {
		return r.Snapshot.Index, r.Snapshot.Term
	}
	return 0, 0
}

// Held maps each database name to the unarchived transactions that the archive voter stores for it.
type Held map[string]Tail

// Tail holds the transactions of one database that are not archived yet. Archived is the last archived
// position, and Parts continue from there in order.
type Tail struct {
	Archived state.Position `json:"archived"`
	Parts    []Part         `json:"parts,omitempty"`
	// Open is a second copy of the unarchived commits. It is stored outside the record's encrypted part, so
	// that a restore can read it without the voter's key. The creator of the Tail defines its format.
	Open []byte `json:"-"`
}

// Part is a run of transactions in log format, stored either inline or in a separate object.
type Part struct {
	To     state.Position `json:"to"`
	Data   []byte         `json:"data,omitempty"`
	Object string         `json:"object,omitempty"` // object key; if set, Data is empty
	Size   int64          `json:"size,omitempty"`   // size of Object
	// Copy is the key of a second object with the same transactions, for a restore that does not have the
	// voter's encryption key.
	Copy string `json:"copy,omitempty"`
}

// End returns the position after the last transaction, or Archived if there are no parts.
func (t Tail) End() state.Position {
	if n := len(t.Parts); n > 0 {
		return t.Parts[n-1].To
	}
	return t.Archived
}

// Positions returns the last position of each database.
func (h Held) Positions() map[string]state.Position {
	all := make(map[string]state.Position, len(h))
	for db, t := range h {
		all[db] = t.End()
	}
	return all
}

// Record format versions. Version 2 keeps the content in separate objects and is written only when a
// version 1 record would exceed maxRecord. Older binaries cannot read version 2, but they could not write a
// record of that size either.
const (
	recordVersion   = 1
	overflowVersion = 2
)

// file is the JSON format of the record. The Lease field is not encrypted, so that operators can read it.
type file struct {
	Version int               `json:"version"`
	Number  uint64            `json:"number"`
	Write   string            `json:"write"`
	Lease   *Claim            `json:"lease,omitempty"`
	Tails   map[string][]byte `json:"tails,omitempty"` // unarchived commits of each database, for a restore ([Tail.Open])
	Sealed  []byte            `json:"sealed"`
	// keys of the objects that store an oversized record's content; only in [overflowVersion]
	Beside []string `json:"beside,omitempty"`
}

// content is the encrypted part of the record.
type content struct {
	Raft Raft `json:"raft"`
	Held Held `json:"held,omitempty"`
}

// Errors from decoding a record.
var (
	// ErrRecord means that the object is not a valid record of this voter.
	ErrRecord = errors.New("invalid archive voter record for this cluster")
	// ErrVersion means that a newer version of lsnode wrote the record.
	ErrVersion = errors.New("record was written by a newer lsnode; upgrade this node")
)

// file returns the record's unencrypted header fields.
func (r *Record) file(version int) file {
	f := file{Version: version, Number: r.Number, Write: r.Write}
	if r.Lease != (Claim{}) {
		f.Lease = &r.Lease
	}
	return f
}

// tails returns, by database, the copies of unarchived commits that are stored for a restore ([Tail.Open]).
// It omits empty ones.
func (r *Record) tails() map[string][]byte {
	tails := map[string][]byte{}
	for db, t := range r.Held {
		if len(t.Open) > 0 {
			tails[db] = t.Open
		}
	}
	return tails
}

// encode returns the record as a single version 1 object, given the voter's ID and encryption key.
func (r *Record) encode(id string, key []byte) ([]byte, error) {
	f := r.file(recordVersion)
	f.Tails = r.tails()
	plain, err := json.Marshal(content{Raft: r.Raft, Held: r.Held})
	if err == nil {
		f.Sealed, err = Seal(key, f.associatedData(id), plain)
	}
	if err != nil {
		return nil, fmt.Errorf("encode record: %w", err)
	}
	text, err := json.Marshal(f)
	if err != nil {
		return nil, fmt.Errorf("encode record: %w", err)
	}
	return text, nil
}

// maxRecord is the maximum size of an object that is written by compare-and-swap.
const maxRecord = 1 << 20

// associatedData returns the data that is authenticated together with the encrypted part, so that parts of
// different records cannot be combined.
func (f file) associatedData(id string) []byte {
	var claim Claim
	if f.Lease != nil {
		claim = *f.Lease
	}
	return fmt.Appendf(nil, "%s %d %s %d %s %d", id, f.Number, f.Write, claim.Epoch, claim.Node, claim.Count)
}

// parse decodes a record without decrypting it.
func parse(text []byte) (f file, err error) {
	var version struct {
		Version int `json:"version"`
	}
	if err := json.Unmarshal(text, &version); err != nil { // check the version first: newer formats may differ
		return f, fmt.Errorf("%w: %w", ErrRecord, err)
	}
	if version.Version > overflowVersion {
		return f, fmt.Errorf("%w (format version %d, supported up to %d)", ErrVersion, version.Version, overflowVersion)
	}
	err = json.Unmarshal(text, &f)
	if err != nil || version.Version < 1 {
		return f, fmt.Errorf("%w: version %d: %w", ErrRecord, version.Version, cmp.Or(err, errors.New("no such version")))
	}
	return f, nil
}

// decode parses and decrypts a record. If its content is in overflow objects, the caller must complete it
// with [register.loadOverflow].
func decode(text []byte, id string, key []byte) (*Record, error) {
	f, err := parse(text)
	if err != nil {
		return nil, err
	}
	plain, err := Open(key, f.associatedData(id), f.Sealed, maxPlain)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrRecord, err)
	}
	r := &Record{Number: f.Number, Write: f.Write}
	if f.Lease != nil {
		r.Lease = *f.Lease
	}
	if f.Version == overflowVersion {
		if len(plain) != len(sum{}) || len(f.Beside) == 0 {
			return nil, fmt.Errorf("%w: no overflow objects are listed", ErrRecord)
		}
		r.overflow = &overflow{objects: f.Beside, textSum: sum(plain)}
		return r, nil
	}
	var c content
	if err := json.Unmarshal(plain, &c); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrRecord, err)
	}
	for db, t := range c.Held {
		t.Open = f.Tails[db]
		c.Held[db] = t
	}
	r.Raft, r.Held = c.Raft, c.Held
	return r, nil
}

// maxPlain limits the decompressed size of a record.
const maxPlain = 256 << 20

// newWriteID returns a unique random ID for a write.
func newWriteID() string { return rand.Text() }
