package reconcile

// Relation says what lies at a database's path.
type Relation int

// The relations.
const (
	Absent     Relation = iota // nothing, or lsnode's own placeholder
	Unreadable                 // no database that SQLite can read
	Equal                      // what the log ends with
	Behind                     // an earlier state of the log
	Ahead                      // the log's end, and an application's commits on top
	Damaged                    // the database with wrong pages, and nothing of an application's on top
	Other                      // another database, a mixture, or an older copy with which somebody has gone on
)

// String names a relation for logs.
func (r Relation) String() string {
	return []string{"absent", "unreadable", "equal", "behind", "ahead", "damaged", "other"}[r]
}

// Relate returns the first relation that fits.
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
	// The WAL is gone: somebody has to say that it is this database, or nobody else has one.
	case o.Open && !o.Continues && o.Whole && o.Newer && (o.Released || o.Alone && !o.Suffices):
		return Ahead
	case !o.Open && o.Closed && o.Mine:
		return Damaged
	}
	return Other
}

// Action is the next step. Each is durable when it ends, and may be cut off anywhere.
type Action int

// The actions on a file that is to be closed to applications.
const (
	GoOn    Action = iota // nothing is to be done
	Wait                  // until nobody changes anything there
	Leave                 // close what is open: it has no name any more
	Hold                  // the place, with a placeholder
	Fetch                 // a whole copy
	Aside                 // rename it, and hold its place
	Suspect               // record that applications can have written to it
	Close                 // it to applications
	Keep                  // it in quarantine, and then cut off the log's tail
	Mend                  // make it the log's end, or what another node has
	Settle                // record that there is nothing of an application's in it alone
)

// The actions on a primary, whose applications write to the file.
const (
	Capture  Action = iota + 100 // what lies there
	HandOver                     // to another node; go on if none can take over
	GiveWay                      // end this term, and capture nothing more
	Report                       // it, and go on
)

// String names an action for logs.
func (a Action) String() string {
	if a >= Capture {
		return []string{"capture", "hand over", "give way", "report"}[a-Capture]
	}
	return []string{
		"go on", "wait", "leave", "hold the place", "fetch", "put aside", "suspect", "close", "keep", "mend", "settle",
	}[a]
}

// Decide returns the next step of a follower, or of a node that is about to be primary.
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
		return Suspect // first: whoever finds it closed takes it for a copy
	case !o.Closed:
		return Close
	case o.Open && o.Newest && (is == Equal || is == Ahead || is == Damaged && o.Alone && !o.Suffices):
		return GoOn // what is on top is this node's to capture
	case o.Open && (is == Equal && !o.Tail || is == Behind):
		return Settle
	case o.Open, is == Other:
		return Keep
	case is != Equal && o.Suffices:
		return Mend // the log's tail is kept as a whole database, too
	case o.Tail:
		return Keep
	case is != Equal:
		return Mend
	}
	return GoOn
}

// DecidePrimary returns what a primary does about its file. sole: no other node can be primary.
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
		return Capture // its file counts, whatever it is
	case is == Damaged && o.Place == Same:
		return HandOver
	}
	return GiveWay
}
