package reconcile

// State is everything that a running node remembers about a database file, beyond the state record on disk.
// The zero value describes a file that the node has not touched yet. [State.Allows] defines the transitions.
type State struct {
	Handle  Handle
	Access  Access
	Finding Finding
}

// Handle says how the node holds the file.
//
//	Frozen ◀──▶ Closed ◀──▶ Open ◀──▶ LockedOut
type Handle int

// Values of [State.Handle].
const (
	Closed Handle = iota
	// Frozen means that the file is not replicated yet, and that the node holds its write lock while the hosts
	// compare their files.
	Frozen
	Open
	// LockedOut means that the file is open, but its WAL or wal-index is unusable. All clients are locked out
	// until the node closes it.
	LockedOut
)

// IsOpen reports whether the node has the database open.
func (h Handle) IsOpen() bool { return h == Open || h == LockedOut }

// Access says whether this process has let applications write to the file.
//
//	ReadOnly ──unfence──▶ Writable ──fence──▶ Demoted ──settle or close──▶ ReadOnly
type Access int

// Values of [State.Access].
const (
	// ReadOnly means that this process has granted no write access. The file itself may still be unfenced, for
	// example after a crash.
	ReadOnly Access = iota
	// Writable lasts until a fence succeeds, even if the database is closed meanwhile.
	Writable
	// Demoted means that the file is fenced, but applications may still regard this host as the primary. They
	// must not be able to write to a file that replaces it.
	Demoted
)

// Finding is a fact about the file's content that a later step must act on.
type Finding int

// Values of [State.Finding].
const (
	NoFinding Finding = iota
	// ApplyFailed means that a logged transaction did not produce its checksum on the replica.
	ApplyFailed
	// PositionRejected means that the primary's log does not contain the replica's position.
	PositionRejected
	// Diverged means that the replica is intact, yet disagrees with the primary. The primary may be the one that
	// is wrong, so the replica is quarantined before a repair changes it.
	Diverged
	// Unlogged means that a candidate has accepted changes that the WAL does not show. They must be logged
	// before the file becomes writable.
	Unlogged
	// Unexplained means that a few pages differ from the log, through either a commit or damage, and that no
	// replica was reachable to repair them. The pages are not replicated, so the primary confirms no sync.
	Unexplained
	// LostWAL means that the only voter may lack commits, because its WAL was deleted or damaged.
	LostWAL
)
