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

// Key returns the name of the archive object that holds the state of the emulated Raft voter with the given ID.
func Key(id string) string { return id + ".json" }

// Folder returns the key prefix for data that does not fit in a voter's main state object, such as large
// batches of commits. The main object is named by [Key].
func Folder(id string) string { return id + "/" }

// Record is the durable state of the archive voter, an object store that casts the third vote in a two-host
// cluster.
type Record struct {
	Number uint64 // incremented by each write
	Write  string // random ID of the write that produced this record
	Lease  Claim
	Raft   Raft
	Held   Held

	// The overflow field is nil unless this Record is too large for one object. It then lists the objects that
	// hold the pieces.
	overflow *overflow
}

// While its follower is unavailable, a primary renews its lease by writing a Claim to the archive. The lease in
// a Claim may have expired. Claim is comparable, and the zero value means no lease.
type Claim struct {
	Epoch uint64 `json:"epoch"`
	Node  string `json:"node"`
	Count uint64 `json:"count"` // grows each time a primary acquires or renews the lease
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

// A Held value maps each database name to recent commits that may not be archived yet. The primary of a
// two-host cluster stores them with the archive voter when its follower is unavailable.
type Held map[string]Tail

// A Tail describes the end of one database's transaction log that is not archived yet. The Archived field is
// the last archived position. The Parts field lists the later transactions in order, either inline or by
// reference.
type Tail struct {
	Archived state.Position `json:"archived"`
	Parts    []Part         `json:"parts,omitempty"`
	// The Open field is a second copy of a database's unarchived commits, for a restore after all hosts are
	// lost. The other fields are encrypted with a key that only the hosts have. This copy uses a restore key,
	// which is stored in the archive. Package voterlog defines the format.
	Open []byte `json:"-"`
}

// Part is a run of transactions in log format, stored either inline or in a separate object.
type Part struct {
	To     state.Position `json:"to"`
	Data   []byte         `json:"data,omitempty"`
	Object string         `json:"object,omitempty"` // name of the archive object that holds the transactions; if set, Data is empty
	// The Size field is the length in bytes of the archive object named by the Object field. It is 0 if the
	// Part keeps its transactions in the Data field instead.
	Size int64 `json:"size,omitempty"`
	// The Copy field names a duplicate of the Part's archive object, for a restore after all hosts are lost.
	// The original is encrypted with a key that only the hosts have. The duplicate uses a restore key, which is
	// stored in the archive.
	Copy string `json:"copy,omitempty"`
}

// End returns the database's position after the last transaction in t.Parts. If there are no parts, it returns
// t.Archived, the position at which they would start.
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

// Format versions of a stored [Record]. Version 1 is a single object. Version 2 spans several objects.
//
// Older binaries cannot read version 2. It is therefore used only for records above maxRecord bytes, a size
// that those binaries never supported.
const (
	recordVersion   = 1
	overflowVersion = 2
)

// A file is the JSON form of a [Record], as stored in the archive. The Lease field is not encrypted, so that
// operators can read it.
type file struct {
	Version int    `json:"version"`
	Number  uint64 `json:"number"`
	Write   string `json:"write"`
	Lease   *Claim `json:"lease,omitempty"`
	// The Tails field holds each database's unarchived commits, for a restore after all hosts are lost. They
	// are encrypted with a restore key, which is stored in the archive; see [Tail.Open]. The Sealed field has
	// the same commits, but only the hosts can decrypt it.
	Tails  map[string][]byte `json:"tails,omitempty"`
	Sealed []byte            `json:"sealed"`
	// A [Record] that is too large for one object is split into pieces. The Beside field lists the objects that
	// hold the pieces, in order.
	Beside []string `json:"beside,omitempty"`
}

// content is the encrypted part of the archive voter's stored state.
type content struct {
	Raft Raft `json:"raft"`
	Held Held `json:"held,omitempty"`
}

// Errors from decoding the archive voter's stored state.
var (
	// ErrRecord means that a stored object is corrupt or belongs to a different voter.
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

// tails returns the nonempty [Tail.Open] fields, by database name.
func (r *Record) tails() map[string][]byte {
	tails := map[string][]byte{}
	for db, t := range r.Held {
		if len(t.Open) > 0 {
			tails[db] = t.Open
		}
	}
	return tails
}

// encode serializes r as a single JSON object and encrypts its content with key. The result can be decoded only
// with the same voter ID.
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

// associatedData returns the additional authenticated data for encrypting and decrypting f.Sealed. It binds the
// ciphertext to this voter and to this particular write, so that an attacker cannot reuse the ciphertext
// elsewhere.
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

// decode parses and decrypts a stored [Record]. If the Record was split across several objects, the caller must
// complete the result with [register.loadOverflow].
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

// maxPlain limits the size, in bytes, to which a record's encrypted part may decompress.
const maxPlain = 256 << 20

// newWriteID returns a unique random ID for a write.
func newWriteID() string { return rand.Text() }
