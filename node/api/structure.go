package api

// StructureState is the result of SQLite's quick check of a database's b-trees.
type StructureState string

// The results of a structure check.
const (
	StructureOK         StructureState = "ok"
	StructureMalformed  StructureState = "malformed"
	StructureNotChecked StructureState = "not-checked" // the check could not run or was interrupted, which fails nothing
)

// Structure is what one node knows about the b-trees of a database. Page checksums cannot detect damage that was
// replicated, such as damage from before the database had lsnode.
type Structure struct {
	// State stays StructureMalformed until a later check passes.
	State StructureState `json:"state"`
	// Detail is SQLite's finding, or the reason why the database was not checked.
	Detail string `json:"detail,omitempty"`
	// At is when the last check ended, in RFC 3339 format.
	At string `json:"at,omitempty"`
	// DurationMS is how long that check took, in milliseconds.
	DurationMS int64 `json:"duration_ms,omitempty"`
	// Accepted means that "lsnode accept" has silenced the finding on this node.
	Accepted bool `json:"accepted,omitempty"`
	// PassedTXID is the transaction at which a check last passed on this node.
	PassedTXID string `json:"passed_txid,omitempty"`
	// RestoreTXID is the newest restore point that the passing checks of any node show to be intact. It is omitted if
	// there is none, or no finding.
	RestoreTXID string `json:"restore_txid,omitempty"`
}

// Failing reports whether the database is malformed, and no operator has accepted that. s may be nil.
func (s *Structure) Failing() bool { return s != nil && s.State == StructureMalformed && !s.Accepted }
