package reconcile

import (
	"iter"
	"testing"
)

// fenceObservations yields every combination of the facts on which DecideFence depends.
func fenceObservations() iter.Seq[FenceObservation] {
	return func(yield func(FenceObservation) bool) {
		for i := range int(LockedOut+1) * int(Demoted+1) * int(Abandon+1) * int(Replaced+1) * 8 {
			next := func(n int) int { digit := i % n; i /= n; return digit }
			if !yield(FenceObservation{
				State: State{Handle: Handle(next(int(LockedOut + 1))), Access: Access(next(int(Demoted + 1)))},
				Goal:  Goal(next(int(Abandon + 1))), Health: Health(next(int(Replaced + 1))),
				Logged: next(2) == 1, MatchesRecord: next(2) == 1, Sealed: next(2) == 1,
			}) {
				return
			}
		}
	}
}

// possible reports whether a node can make the observation.
func possible(o FenceObservation) bool {
	if o.Handle.IsOpen() {
		return o.Handle == Open || o.Logged // only a replicated database is locked out
	}
	return o.Health != Replaced && !o.Sealed && o.Access != Demoted
}

// after returns the observation that follows a step which is not final.
func after(o FenceObservation, a FenceAction) FenceObservation {
	o.Handle, o.Sealed = Closed, false
	if o.Access == Demoted {
		o.Access = ReadOnly
	}
	if a == ResetWAL || o.Health == Replaced {
		o.Health = Usable
	}
	return o
}

// TestEveryFenceObservationIsHandled follows the decisions from every observation to a final step.
func TestEveryFenceObservationIsHandled(t *testing.T) {
	seen := map[FenceAction]bool{}
	for start := range fenceObservations() {
		o, a := start, DecideFence(start)
		if (a != Unhandled) != possible(o) {
			t.Errorf("%+v: action %d, possible %t", o, a, possible(o))
		}
		for steps := 0; a != Unhandled; steps++ {
			seen[a] = true
			checkFenceStep(t, o, a)
			if a.Final() {
				break
			}
			o = after(o, a)
			if a = DecideFence(o); a == Unhandled || steps > 2 {
				t.Fatalf("%+v leads to %+v, and does not end", start, o)
			}
		}
	}
	if len(seen) != int(ResetWAL) {
		t.Errorf("only these actions occur: %v", seen)
	}
}

func checkFenceStep(t *testing.T, o FenceObservation, a FenceAction) {
	t.Helper()
	open := o.Handle.IsOpen()
	for rule, violated := range map[string]bool{
		"a mark reaches all clients only through a usable WAL": a == Mark && open && o.Health != Usable,
		"a running node never leaves its writable database":    a == Leave && o.Goal == KeepRunning && o.Access == Writable,
		"a running node never leaves its own replica":          a == Leave && o.Goal == KeepRunning && o.MatchesRecord,
		"a shutdown leaves a replica only if it is sealed": a == Leave && o.Goal == Shutdown && o.Logged && o.Access != Writable &&
			!(o.Sealed && o.Health == Usable),
		"a shutdown leaves an unreplicated database writable":              a != Leave && o.Goal == Shutdown && !o.Logged,
		"clients of an unreplicated database are not locked out":           (a == LockOut || a == RecoverWAL || a == ResetWAL) && !o.Logged,
		"a primary with a broken WAL does not delay its successor":         a == RecoverWAL && o.Access == Writable && o.Health == BrokenWAL,
		"only a primary with a broken WAL locks out, as its last step":     a == LockOut && !(o.Access == Writable && o.Health == BrokenWAL && a.Final()),
		"an abandoned file stays open, and is marked only if it is in use": o.Goal == Abandon && a != Leave && (a != Mark || o.Handle != Open),
		"a running node recovers a database that is locked out":            o.Goal == KeepRunning && o.Handle == LockedOut && a != LockOut && a != RecoverWAL,
		"an intact WAL is not recovered":                                   a == RecoverWAL && o.Handle == Open && o.Health != BrokenWAL,
		"a usable file is not quarantined":                                 a == CloseOld && o.Health == Usable,
		"a running node fences a file that it has no log of":               a == Leave && o.Goal == KeepRunning && !o.Logged,
		"a shutdown does not repeat a failed fence":                        a != Leave && o.Goal == Shutdown && o.Access == Writable,
		"a shutdown closes a replica that is locked out":                   a != CloseNow && o.Goal == Shutdown && o.Handle == LockedOut && o.Access != Writable,
		"the step suits the handle":                                        a != Leave && a != Mark && open == (a == ResetWAL),
	} {
		if violated {
			t.Errorf("%+v: action %d violates: %s", o, a, rule)
		}
	}
}
