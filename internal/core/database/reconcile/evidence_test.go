package reconcile

import (
	"reflect"
	"strings"
	"testing"
)

// needsEach checks that a conclusion holds for o, but not if one of the named Boolean fields is inverted.
func needsEach(t *testing.T, o Observation, fields string, holds func(Observation) bool) {
	t.Helper()
	o.Path, o.Readable, o.Quiescent, o.Fenced = SameFile, true, true, true
	if !holds(o) {
		t.Errorf("does not hold for %+v", o)
	}
	for name := range strings.FieldsSeq(fields) {
		changed := o
		field := reflect.ValueOf(&changed).Elem().FieldByName(name)
		field.SetBool(!field.Bool())
		if holds(changed) {
			t.Errorf("also holds if %s is %t", name, field.Bool())
		}
	}
}

func classifiedAs(r Relation) func(Observation) bool {
	return func(o Observation) bool { return Classify(o) == r }
}

// A file that is ahead gets replicated, so a wrong verdict overwrites every replica.
func TestFileIsAheadOnlyWithAllEvidence(t *testing.T) {
	needsEach(t, Observation{Content: Differs, MaybeDirty: true, WALContinues: true, CapturedIntact: true, ExtraCommits: true},
		"MaybeDirty WALContinues CapturedIntact ExtraCommits Tampered", classifiedAs(Ahead))
	needsEach(t, Observation{Content: Differs, MaybeDirty: true, HadFullLog: true, CountersPlausible: true, OnlyReplica: true},
		"MaybeDirty WALContinues HadFullLog CountersPlausible OnlyReplica LogSuffices Tampered", classifiedAs(Ahead))
}

func TestFileIsDamagedOnlyIfItCannotHoldCommits(t *testing.T) {
	o := Observation{Content: FewPagesDiffer, MaybeDirty: true, WALContinues: true}
	needsEach(t, o, "MaybeDirty WALContinues CapturedIntact ExtraCommits", classifiedAs(Damaged))
	o.Content = Differs
	needsEach(t, o, "", classifiedAs(Other))
}

func TestUnexplainedPagesAreServedOnlyAsLastResort(t *testing.T) {
	o := Observation{Content: FewPagesDiffer, MaybeDirty: true, Promoting: true, OnlyReplica: true}
	needsEach(t, o, "MaybeDirty Promoting ExtraCommits OnlyReplica LogSuffices", func(o Observation) bool { return Decide(o) == Proceed })
	needsEach(t, o, "MaybeDirty Mismatch", func(o Observation) bool { return Pending(o) == Unexplained })
	o.Content = Differs
	needsEach(t, o, "", func(o Observation) bool { return Decide(o) == Quarantine })
}

func TestDivergedTailIsQuarantinedFirst(t *testing.T) {
	for _, o := range []Observation{{Content: AtLogEnd, MaybeDirty: true}, {Content: AtLogEnd, LogSuffices: true}, {Content: EarlierState}} {
		o.DivergedTail = true
		needsEach(t, o, "DivergedTail", func(o Observation) bool { return Decide(o) == Quarantine })
	}
}

func TestChangesOutsideTheWALArePending(t *testing.T) {
	needsEach(t, Observation{Content: Differs, MaybeDirty: true, HadFullLog: true, CountersPlausible: true, Released: true},
		"Released", func(o Observation) bool { return Pending(o) == Unlogged })
	settled := func(o Observation) bool { return Pending(o) == NoFinding }
	needsEach(t, Observation{Content: AtLogEnd, MaybeDirty: true}, "Mismatch", settled)
	needsEach(t, Observation{Content: Differs, MaybeDirty: true, WALContinues: true, CapturedIntact: true, ExtraCommits: true},
		"CapturedIntact", settled)
}

func TestPrimaryNeverTrustsAnotherFile(t *testing.T) {
	for _, o := range []Observation{{Content: AtLogEnd}, {Content: Differs, WALContinues: true, CapturedIntact: true, ExtraCommits: true}} {
		o.Path, o.Readable, o.MaybeDirty = OtherFile, true, true
		if got := DecidePrimary(o, false); got != StepDown {
			t.Errorf("%v file: %v", Classify(o), got)
		}
	}
}

func TestOnlyListedTransitionsAreAllowed(t *testing.T) {
	for _, c := range []struct {
		from, to State
		want     bool
	}{
		{State{}, State{Handle: Open}, true},
		{State{}, State{Handle: LockedOut}, false},
		{State{Handle: Open}, State{Handle: Open, Access: Writable}, true},
		{State{}, State{Access: Writable}, false},
		{State{Access: Writable}, State{}, false},
		{State{Handle: LockedOut}, State{Handle: LockedOut, Finding: LostWAL}, true},
		{State{}, State{Finding: LostWAL}, false},
		{State{Finding: Diverged}, State{Finding: ApplyFailed}, false},
		{State{Access: Writable, Finding: LostWAL}, State{Handle: Open, Access: Writable, Finding: LostWAL}, true},
	} {
		if got := c.from.Allows(c.to); got != c.want {
			t.Errorf("from %+v to %+v: %t", c.from, c.to, got)
		}
	}
}

func TestCandidateKeepsEqualFileOnceItIsFullyObserved(t *testing.T) {
	o := Observation{Path: SameFile, Readable: true, Fenced: true, Content: AtLogEnd, MaybeDirty: true, Promoting: true}
	for need, want := range map[Need]Action{NeedsNothing: Proceed, NeedsOpen: OpenFile, NeedsLock: Fence, NeedsDistrust: Distrust} {
		o.Needs = need
		if got := Decide(o); got != want {
			t.Errorf("need %d: got %v, want %v", need, got, want)
		}
	}
	needsEach(t, Observation{Content: AtLogEnd, Promoting: true}, "DivergedTail Mismatch",
		func(o Observation) bool { return Decide(o) == Proceed })
}
