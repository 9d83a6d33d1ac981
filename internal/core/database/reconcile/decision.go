package reconcile

// Relation describes how the file at a database's path relates to the node's log.
type Relation int

// Results of [Classify].
const (
	// Absent means that there is no database: the file is missing, empty, or only a placeholder that lsnode
	// created.
	Absent     Relation = iota
	Unreadable          // not a database that SQLite can read
	Equal               // The file has exactly the content that the last logged commit produced.
	Behind              // The file has the content that an earlier logged commit produced.
	Ahead               // The file has every logged commit, plus newer commits by applications.
	// Damaged means that something other than an application's commit, such as a disk fault, has changed pages
	// of the file.
	Damaged
	// Other means that the database file relates to the node's transaction log in none of the ways above. For
	// example, the file is a different database, mixes pages of two databases, or is an old backup that was
	// then written to.
	Other
)

// String returns the relation's name for log messages.
func (r Relation) String() string {
	return []string{"absent", "unreadable", "equal", "behind", "ahead", "damaged", "other"}[r]
}

// Classify returns how the observed file relates to the node's log.
func Classify(o Observation) Relation {
	switch {
	case o.Path == NoFile, o.Path == Placeholder:
		return Absent
	case !o.Readable:
		return Unreadable
	case o.Content == AtLogEnd:
		return Equal
	case o.Content == EarlierState:
		return Behind
	case o.MaybeDirty && o.Tampered:
		return Other
	case o.MaybeDirty && o.WALContinues && o.CapturedIntact && o.ExtraCommits:
		return Ahead
	case o.MaybeDirty && o.WALContinues && !o.CapturedIntact && !o.ExtraCommits && o.Content == FewPagesDiffer:
		return Damaged
	// The file has changed and its header looks plausible. But the WAL is gone, so nothing proves that the
	// changes are application commits. Accept them if an operator made the file writable with "lsnode release".
	// As a last resort, also accept them if the database cannot be restored any other way, unless they look
	// like damage: replicating that would destroy the intact pages on every host.
	case o.MaybeDirty && !o.WALContinues && o.HadFullLog && o.CountersPlausible &&
		(o.Released || o.OnlyReplica && !o.LogSuffices && o.Content != FewPagesDiffer):
		return Ahead
	case !o.MaybeDirty && o.Fenced && o.MatchesRecord:
		return Damaged
	}
	return Other
}

// Action is the next step to perform on a database file. A crash may safely interrupt any step, because the
// node inspects the file again when it restarts.
type Action int

// These are the actions that [Decide] returns for a follower or candidate. They turn the node's database file
// into a valid replica that applications cannot write to.
const (
	Proceed Action = iota // nothing to do
	Wait                  // wait until the database file and its WAL stop changing
	// CloseReplaced closes the open database, because its files were removed or replaced, or its WAL is
	// unusable.
	CloseReplaced
	// CreatePlaceholder puts an empty read-only database at the database's path, so that no application creates
	// its own file there.
	CreatePlaceholder
	Fetch // fetch the whole database
	// MoveAside renames an unreadable file, and reserves its path with an empty read-only database.
	MoveAside
	MarkDirty // record that applications may have written to the file
	Fence     // make the file read-only for applications
	// Quarantine saves a copy of the database file if it has data that the cluster lacks.
	//
	// It also cuts from the transaction log any commits that a failover discarded. Commits that never reached
	// the file would be missing from the copy. If they can still be applied, the cut is postponed until a copy
	// includes them.
	Quarantine
	Repair    // repair the file from the log or from another node
	MarkClean // record that the file has no commits that the log lacks
	OpenFile  // open the database
	Distrust  // record that the replica must be verified in full
)

// Actions that only [DecidePrimary] returns.
const (
	// Capture accepts the file's current content as authoritative, and replicates it.
	Capture Action = iota + 100
	// HandOver gives up the primary role, so that the damaged database file can be repaired. A file is repaired
	// only while no application can write to it.
	HandOver
	// StepDown gives up the primary role because the database file cannot be trusted, for example after it was
	// replaced. The file's new content is not replicated.
	StepDown
	ReportDamage // report the damage and continue
)

// String returns a label for the action in log messages.
func (a Action) String() string {
	if a >= Capture {
		return []string{"capture", "hand over", "give way", "report"}[a-Capture]
	}
	return []string{
		"go on", "wait", "leave", "hold the place", "fetch", "put aside", "suspect", "close", "keep", "mend", "settle",
		"open", "distrust",
	}[a]
}

// Decide returns the next step for a follower, or for a node that is about to become primary.
func Decide(o Observation) Action {
	relation := Classify(o)
	switch {
	case o.Path == OtherFile:
		return CloseReplaced
	case o.Path == NoFile:
		return CreatePlaceholder
	case relation == Absent:
		return Fetch
	case o.Needs != NeedsNothing:
		return [...]Action{NeedsOpen: OpenFile, NeedsLock: Fence, NeedsDistrust: Distrust}[o.Needs]
	case !o.Quiescent && relation != Equal:
		return Wait
	case relation == Unreadable:
		return MoveAside
	case !o.Fenced && !o.MaybeDirty:
		// The file is writable, so an application may have changed it. Record that fact before making the file
		// read-only. In the opposite order, a crash between the two steps would make the file look like an
		// untouched replica.
		return MarkDirty
	case !o.Fenced:
		return Fence
	case o.MaybeDirty && o.Promoting && (relation == Equal || relation == Ahead):
		// This node is about to become primary, so leave its database file as it is. The node will replicate
		// any new commits in the file once it is primary.
		return Proceed
	case o.MaybeDirty && o.Promoting && o.Content == FewPagesDiffer && !o.ExtraCommits && o.OnlyReplica && !o.LogSuffices:
		// Neither the log nor another node can repair these pages. Serve the rest of the database without
		// replicating them; see [Unexplained].
		return Proceed
	case o.MaybeDirty && (relation == Equal && !o.DivergedTail || relation == Behind):
		return MarkClean
	case o.MaybeDirty, relation == Other:
		return Quarantine
	case relation != Equal && o.LogSuffices:
		// Bring the file up to date from the local log, including commits that a failover has discarded. A
		// later step copies the file to the quarantine directory, so that an operator can recover those
		// commits.
		return Repair
	case o.DivergedTail:
		return Quarantine
	case relation != Equal, o.Mismatch:
		return Repair
	}
	return Proceed
}

// Pending returns the finding that later steps must act on, after [Decide] has returned Proceed, or a Repair
// that needs another node.
func Pending(o Observation) Finding {
	switch relation := Classify(o); {
	case o.Mismatch:
		return Diverged
	case !o.MaybeDirty, relation == Equal, relation == Ahead && o.WALContinues:
		return NoFinding
	case relation == Ahead:
		return Unlogged
	}
	return Unexplained
}

// DecidePrimary returns the action that a primary takes on its database file. Set "sole" if this node is the
// cluster's only voter, so that no other node can take over.
func DecidePrimary(o Observation, sole bool) Action {
	relation := Classify(o)
	switch {
	case relation == Equal && o.Path == SameFile:
		return Proceed
	case relation == Ahead && o.Path == SameFile:
		return Capture
	case sole && o.Path == SameFile && (relation == Damaged || relation == Unreadable):
		return ReportDamage
	case sole:
		// The database file was changed or replaced unexpectedly. This node is the only voter, so no other node
		// can become primary. Accept the new content instead of stepping down.
		return Capture
	case relation == Damaged && o.Path == SameFile:
		return HandOver
	}
	return StepDown
}
