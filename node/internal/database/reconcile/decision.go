package reconcile

// Relation describes how the file at a database's path relates to the node's log.
type Relation int

// Results of [Classify].
const (
	Absent     Relation = iota // The path has no file, an empty file, or lsnode's placeholder.
	Unreadable                 // not a database that SQLite can read
	Equal                      // matches the end of the log
	Behind                     // matches an earlier position in the log
	Ahead                      // The file has the content at the end of the log, plus newer application commits.
	Damaged                    // Some pages differ from the log, but not because of application commits.
	// Anything else, such as another database, a mixture of two, or an old backup that was then written to.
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
	// The WAL does not continue from the log, so the file's extra data may come from another database. Treat
	// that data as new commits in only two cases: an operator ran "lsnode release" on the file, or there is no
	// other way to restore the database.
	case o.MaybeDirty && !o.WALContinues && o.HadFullLog && o.CountersPlausible && (o.Released || o.OnlyReplica && !o.LogSuffices):
		return Ahead
	case !o.MaybeDirty && o.Fenced && o.MatchesRecord:
		return Damaged
	}
	return Other
}

// Action is the next step to perform on a file. Each step is durable once it completes, and is safe to
// interrupt at any point.
type Action int

// Actions that [Decide] returns for a follower or candidate, whose file must be fenced.
const (
	Proceed           Action = iota // nothing to do
	Wait                            // wait until the files stop changing
	CloseReplaced                   // close the open file, which clients no longer reach through the path
	CreatePlaceholder               // reserve the path with a placeholder
	Fetch                           // fetch the whole database
	MoveAside                       // rename the file and create a placeholder
	MarkDirty                       // record that applications may have written to the file
	Fence                           // make the file read-only for applications
	// Copy the file into quarantine if it has data that the cluster lacks, and drop logged commits that are not
	// in the cluster's history.
	Quarantine
	Repair    // repair the file from the log or from another node
	MarkClean // record that the file has no commits that the log lacks
)

// Additional actions that [DecidePrimary] returns for a primary, whose file applications are writing to.
const (
	Capture      Action = iota + 100 // Accept the file's current content as the database, and replicate it.
	HandOver                         // Let another node become primary, so that this file can be repaired.
	StepDown                         // end the term without capturing the file's content
	ReportDamage                     // report the damage and continue
)

// String returns the action's name for log messages.
func (a Action) String() string {
	if a >= Capture {
		return []string{"capture", "hand over", "give way", "report"}[a-Capture]
	}
	return []string{
		"go on", "wait", "leave", "hold the place", "fetch", "put aside", "suspect", "close", "keep", "mend", "settle",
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
	case !o.Quiescent && relation != Equal:
		return Wait
	case relation == Unreadable:
		return MoveAside
	case !o.Fenced && !o.MaybeDirty:
		// Record that applications may have written to the file before fencing it. Otherwise a crash could leave a
		// fenced file that looks like a clean replica.
		return MarkDirty
	case !o.Fenced:
		return Fence
	case o.MaybeDirty && o.Promoting && (relation == Equal || relation == Ahead || relation == Damaged && o.OnlyReplica && !o.LogSuffices):
		return Proceed // Leave the file as it is. This node is about to become primary and will capture any additional commits.
	case o.MaybeDirty && (relation == Equal && !o.DivergedTail || relation == Behind):
		return MarkClean
	case o.MaybeDirty, relation == Other:
		return Quarantine
	case relation != Equal && o.LogSuffices:
		// Repair from the log first. That also applies logged commits that are not on the timeline, so that a later
		// step can quarantine them as a complete database.
		return Repair
	case o.DivergedTail:
		return Quarantine
	case relation != Equal:
		return Repair
	}
	return Proceed
}

// DecidePrimary returns the action that a primary takes on its file. sole is true if no other node can
// become primary.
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
		return Capture // No other node can take over, so the file's content becomes the database.
	case relation == Damaged && o.Path == SameFile:
		return HandOver
	}
	return StepDown
}
