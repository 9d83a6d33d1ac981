package reconcile

import "slices"

// These tables list the values to which each field of [State] may change.
var (
	nextHandles = map[Handle][]Handle{
		Closed:    {Frozen, Open},
		Frozen:    {Closed},
		Open:      {Closed, LockedOut},
		LockedOut: {Open},
	}
	nextAccesses = map[Access][]Access{
		ReadOnly: {Writable},
		Writable: {Demoted},
		Demoted:  {ReadOnly, Writable},
	}
	// Settling turns a symptom (ApplyFailed, PositionRejected) into a verdict, and no symptom replaces a verdict.
	// The only voter may accept any file as Unexplained.
	nextFindings = map[Finding][]Finding{
		NoFinding:        {ApplyFailed, PositionRejected, Diverged, Unlogged, Unexplained, LostWAL},
		ApplyFailed:      {NoFinding, PositionRejected, Diverged, Unlogged, Unexplained},
		PositionRejected: {NoFinding, ApplyFailed, Diverged, Unlogged, Unexplained},
		Diverged:         {NoFinding, Unexplained},
		Unlogged:         {NoFinding, Unexplained},
		Unexplained:      {NoFinding, LostWAL},
		LostWAL:          {NoFinding, Unexplained},
	}
)

// Allows reports whether s may change to next.
func (s State) Allows(next State) bool {
	if next.Access == Writable && s.Access != Writable && s.Handle != Open ||
		next.Finding == LostWAL && s.Finding != LostWAL && s.Handle != LockedOut {
		return false
	}
	return listed(nextHandles, s.Handle, next.Handle) && listed(nextAccesses, s.Access, next.Access) &&
		listed(nextFindings, s.Finding, next.Finding)
}

func listed[T comparable](table map[T][]T, from, to T) bool {
	return from == to || slices.Contains(table[from], to)
}
