package reconcile

// Health describes whether the files at a database's path can be used. For an open database, it refers to the
// files that the node has open.
type Health int

// Values of [FenceObservation.Health].
const (
	// Usable means that nothing prevents a commit. For a closed database, the file may also be missing.
	Usable Health = iota
	// BrokenWAL means that the database file is in place, but its WAL or wal-index was removed or damaged, or
	// that the file was emptied, which makes SQLite remove the WAL. Clients no longer share a WAL, so a fence
	// mark would not reach all of them.
	BrokenWAL
	// Replaced means that the path no longer leads to the open database file.
	Replaced
)

// Goal is the reason for stopping writers.
type Goal int

// Values of [FenceObservation.Goal].
const (
	// KeepRunning applies when a node stops being primary or starts to follow. A later step settles the file.
	KeepRunning Goal = iota
	// Shutdown applies when the node exits, so that nothing will settle the file.
	Shutdown
	// Abandon applies when a primary has found its file overwritten. It then wants to close the file quickly,
	// and fences it again with KeepRunning.
	Abandon
)

// FenceObservation holds the facts from which [DecideFence] chooses an action.
type FenceObservation struct {
	State
	Goal   Goal
	Health Health
	Logged bool // the node has a transaction log of the database
	// MatchesRecord is set if the state record refers to the file; see [Observation.MatchesRecord].
	MatchesRecord bool
	// Sealed is set if the node holds the write lock of a fenced file that no program has overwritten.
	Sealed bool
}

// FenceAction is a step that stops writers. Unless it is final, the caller observes and decides again.
type FenceAction int

// Results of [DecideFence].
const (
	// Unhandled is returned for an observation that cannot occur.
	Unhandled FenceAction = iota
	// Leave is final: this call has nothing to stop.
	Leave
	// Mark is final: open the file, record that it may be dirty, and commit the fence mark.
	Mark
	// LockOut is final: invalidate the wal-index and hold the path. It is quick, so the next primary need not
	// wait for a recovery.
	LockOut
	// RecoverWAL locks clients out, quarantines the readable content, and closes the database.
	RecoverWAL
	// CloseOld stops writers on the open file and on its replacement, quarantines the open file, and closes it.
	CloseOld
	// CloseNow closes the database without waiting for a program that is still replacing the file.
	CloseNow
	// ResetWAL discards the unusable wal-index of a closed database.
	ResetWAL
)

// Final reports whether the action completes a call.
func (a FenceAction) Final() bool { return a == Leave || a == Mark || a == LockOut }

// DecideFence returns the next step in stopping applications from writing to a database.
func DecideFence(o FenceObservation) FenceAction {
	open := o.Handle.IsOpen()
	switch {
	case !open && (o.Health == Replaced || o.Sealed || o.Access == Demoted), o.Handle == LockedOut && !o.Logged:
		return Unhandled
	case o.Goal == Abandon && o.Handle == Open && o.Health == Usable:
		return Mark
	case o.Goal == Abandon:
		// The next call needs the open files to lock out the applications that are still connected.
		return Leave
	case o.Goal == Shutdown:
		return decideShutdown(o)
	case open && o.Health == BrokenWAL && o.Logged && o.Access == Writable:
		return LockOut
	case o.Handle == LockedOut, open && o.Health == BrokenWAL && o.Logged:
		return RecoverWAL
	case open && o.Health != Usable:
		return CloseOld
	case o.Health == BrokenWAL && o.Logged:
		return ResetWAL
	case o.Logged && !o.MatchesRecord && o.Access != Writable:
		// Another program may still be copying this file into place. Decide waits for it, and then fences it.
		return Leave
	}
	return Mark
}

func decideShutdown(o FenceObservation) FenceAction {
	switch {
	case !o.Logged:
		return Leave
	case o.Access == Writable:
		// The shutdown has already tried to fence the file, and reports that failure.
		return Leave
	case o.Handle == Open && o.Health == Usable && o.Sealed:
		return Leave
	case o.Handle.IsOpen():
		return CloseNow
	}
	return Mark
}
