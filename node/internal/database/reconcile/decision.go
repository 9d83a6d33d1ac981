package reconcile

// Relation describes how the file at a database's path relates to the node's log.
type Relation int

// Results of [Classify].
const (
	Absent     Relation = iota // no file, or lsnode's placeholder
	Unreadable                 // not a database that SQLite can read
	Equal                      // matches the end of the log
	Behind                     // matches an earlier position in the log
	Ahead                      // the end of the log plus application commits
	Damaged                    // has corrupt pages, but no additional application commits
	Other                      // another database, a mixture of two, or an old backup that was then written to
)

// String returns the relation's name for log messages.
func (r Relation) String() string {
	return []string{"absent", "unreadable", "equal", "behind", "ahead", "damaged", "other"}[r]
}

// Classify returns the first relation that matches the observation.
func Relate(o Observation) Relation {
	switch {
	case o.Place == Nothing, o.Place == Held:
		return Absent
	case !o.Readable:
		return Unreadable
	case o.Content == AtEnd:
		return Equal
	case o.Content == Earlier:
		return Behind
	case o.Open && o.Odd:
		return Other
	case o.Open && o.Continues && o.Below && o.Commits:
		return Ahead
	case o.Open && o.Continues && !o.Below && !o.Commits && o.Content == FewWrong:
		return Damaged
	// The WAL no longer proves where the commits came from. Accept the file only if an operator released it, or
	// if neither another node nor the log can restore the database.
	case o.Open && !o.Continues && o.Whole && o.Newer && (o.Released || o.Alone && !o.Suffices):
		return Ahead
	case !o.Open && o.Closed && o.Mine:
		return Damaged
	}
	return Other
}

// Action is the next step to perform on a file. Each step is durable once it completes, and is safe to
// interrupt at any point.
type Action int

// Actions that [Decide] returns for a follower or candidate, whose file must be fenced.
const (
	GoOn    Action = iota // nothing to do
	Wait                  // wait until the files stop changing
	Leave                 // close the open file, which clients no longer reach through the path
	Hold                  // reserve the path with a placeholder
	Fetch                 // fetch the whole database
	Aside                 // rename the file and create a placeholder
	Suspect               // record that applications may have written to the file
	Close                 // make the file read-only for applications
	Keep                  // quarantine the file, then truncate the log's diverged tail
	Mend                  // repair the file from the log or from another node
	Settle                // record that the file has no commits that the log lacks
)

// Additional actions that [DecidePrimary] returns for a primary, whose file applications are writing to.
const (
	Capture  Action = iota + 100 // capture the file's current content
	HandOver                     // switch over to another node; continue if none can take over
	GiveWay                      // end the term without capturing the file's content
	Report                       // report the damage and continue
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
	is := Relate(o)
	switch {
	case o.Place == Another:
		return Leave
	case o.Place == Nothing:
		return Hold
	case is == Absent:
		return Fetch
	case !o.Still && is != Equal:
		return Wait
	case is == Unreadable:
		return Aside
	case !o.Closed && !o.Open:
		return Suspect // must precede Fence, or a crash would leave a file that passes for a clean replica
	case !o.Closed:
		return Close
	case o.Open && o.Newest && (is == Equal || is == Ahead || is == Damaged && o.Alone && !o.Suffices):
		return GoOn // this node will capture any additional commits as primary
	case o.Open && (is == Equal && !o.Tail || is == Behind):
		return Settle
	case o.Open, is == Other:
		return Keep
	case is != Equal && o.Suffices:
		return Mend // also applies a diverged tail, so that it can be quarantined as a complete database
	case o.Tail:
		return Keep
	case is != Equal:
		return Mend
	}
	return GoOn
}

// DecidePrimary returns the action that a primary takes on its file. sole is true if no other node can
// become primary.
func DecidePrimary(o Observation, sole bool) Action {
	is := Relate(o)
	switch {
	case is == Equal && o.Place == Same:
		return GoOn
	case is == Ahead && o.Place == Same:
		return Capture
	case sole && o.Place == Same && (is == Damaged || is == Unreadable):
		return Report
	case sole:
		return Capture // a sole voter's file is authoritative, whatever it contains
	case is == Damaged && o.Place == Same:
		return HandOver
	}
	return GiveWay
}
