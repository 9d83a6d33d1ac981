package database

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// phaseMethods calls each transition by its name.
var phaseMethods = map[string]func(*Phase) error{
	"BeginSwitchover": (*Phase).BeginSwitchover,
	"BeginFence":      func(p *Phase) error { return p.BeginFence(context.Background()) },
	"Undo":            func(p *Phase) error { return p.Undo(always) },
	"Resume":          (*Phase).Resume,
	"Block":           (*Phase).Block,
	"Hold":            (*Phase).Hold,
	"Release":         (*Phase).Release,
	"Close":           func(p *Phase) error { return p.Close(context.Background()) },
}

func phaseAt(s stage, departing bool) *Phase {
	p := new(Phase)
	if p.now.Store(int32(s)); departing {
		p.Depart()
	}
	return p
}

func TestPhaseTransitions(t *testing.T) {
	// A cell has the next stage, or "-" if the transition is invalid. "a/b" is a before Depart and b after it.
	const table = `
		from            BeginSwitchover  BeginFence      Undo       Resume   Block      Hold  Release    Close
		serving         switching        -               -          -        -/blocked  held  -          -
		switching       -                fencing         switching  serving  -          -     -          -
		fencing         -                -               switching  -        -          -     -          -
		blocked         blocked          blockedFencing  blocked    blocked  -/blocked  held  -          -
		blockedFencing  -                -               blocked    -        -          -     -          -
		held            -                -               -          -        -/held     held  serving/-  -/closed
		closed          -                -               -          -        -          -     -          -`
	rows := strings.Split(strings.TrimSpace(table), "\n")
	names := strings.Fields(rows[0])[1:]
	if len(names) != len(phaseMethods) {
		t.Fatalf("the table has %d of %d transitions", len(names), len(phaseMethods))
	}
	for from := serving; from <= closed; from++ {
		for i, cell := range strings.Fields(rows[from+1])[1:] {
			before, after, differs := strings.Cut(cell, "/")
			if !differs {
				after = before
			}
			for departing, want := range map[bool]string{false: before, true: after} {
				p := phaseAt(from, departing)
				var reported error
				p.OnInvalid = func(err error) { reported = err }
				err := phaseMethods[names[i]](p)
				got := p.stage().String()
				if err != nil && p.stage() == from {
					got = "-"
				}
				if got != want || reported != err || (err != nil) != (want == "-") {
					t.Errorf("%s in %s, departing %t: got %s, want %s; returned %v, reported %v",
						names[i], from, departing, got, want, err, reported)
				}
			}
		}
	}
}

func TestPhaseReportsItsStage(t *testing.T) {
	type report struct{ leaving, handingOver, blocked, held, releasable bool }
	for s, want := range map[stage]report{
		serving:        {},
		switching:      {leaving: true},
		fencing:        {leaving: true, handingOver: true},
		blocked:        {leaving: true, blocked: true},
		blockedFencing: {leaving: true, blocked: true, handingOver: true},
		held:           {leaving: true, blocked: true, held: true, releasable: true},
		closed:         {leaving: true, blocked: true, held: true, handingOver: true},
	} {
		for _, departing := range []bool{false, true} {
			p := phaseAt(s, departing)
			want.releasable = want.releasable && !departing
			if got := (report{p.Leaving(), p.HandingOver(), p.Blocked(), p.Held(), p.Releasable()}); got != want {
				t.Errorf("%s, departing %t: got %+v, want %+v", s, departing, got, want)
			}
		}
	}
}

// Only a valid Release, or an Undo that a blocked primary cannot avoid, lets writers continue.
func TestPhaseKeepsItsLocks(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	s.lead(1)
	for _, c := range []struct {
		from       stage
		departing  bool
		transition string
		kept       bool
	}{
		{switching, false, "Undo", false},
		{blocked, true, "Undo", true},
		{blockedFencing, true, "Undo", false},
		{held, false, "Release", false},
		{held, true, "Release", true},
		{held, false, "Undo", true},
		{closed, true, "Undo", true},
	} {
		p := phaseAt(c.from, c.departing)
		testenv.Must(t, p.Drain(t.Context(), []*Database{s.d}))
		err := phaseMethods[c.transition](p)
		if kept := len(p.locks) == 1; kept != c.kept {
			t.Errorf("%s in %s, departing %t: lock kept: %t; error: %v", c.transition, c.from, c.departing, kept, err)
		}
		testenv.Must(t, p.ReleaseLocks())
	}
}

// The end of the term takes over a lock in every stage, unless Fence has used it.
func TestEndOfTermTakesOnlySpareLocks(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	term := &Session{Epoch: 1, Valid: always, AfterSwitchover: true}
	s.leadAs(term)
	p := &term.Phase
	for from := switching; from <= closed; from++ {
		p.now.Store(int32(from))
		testenv.Must(t, p.Drain(t.Context(), []*Database{s.d}))
		lock, ok := p.take(s.d)
		if lock == nil || !ok {
			t.Fatalf("%s: got lock %v, %t", from, lock, ok)
		}
		testenv.Must(t, lock.Release())
	}
	testenv.Must(t, p.Drain(t.Context(), []*Database{s.d}))
	testenv.Must(t, p.Fence(t.Context(), false))
	if lock, ok := p.take(s.d); lock != nil || ok {
		t.Errorf("after Fence: got lock %v, %t", lock, ok)
	}
}

func TestFencingWaitsForDatabasesThatAreOpening(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			from       stage
			transition string
			begin      func(*Phase) func()
			waits      bool
		}{
			{switching, "BeginFence", (*Phase).beginUnfencing, true},
			{switching, "BeginFence", (*Phase).beginAdding, true},
			{held, "Close", (*Phase).beginUnfencing, true},
			{held, "Close", (*Phase).beginAdding, false},
		} {
			p := phaseAt(c.from, true)
			opening := time.AfterFunc(time.Second, c.begin(p))
			testenv.Must(t, phaseMethods[c.transition](p))
			if waited := !opening.Stop(); waited != c.waits {
				t.Errorf("%s has waited: %t", c.transition, waited)
			}
		}
		p := phaseAt(switching, false)
		p.beginAdding()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if p.BeginFence(ctx) == nil {
			t.Error("fencing begins during a registration")
		}
	})
}

func TestOnlyAnAwaitedDatabaseOpensDuringAHandover(t *testing.T) {
	for _, c := range []struct {
		stage         stage
		awaited, want bool
	}{{serving, false, true}, {fencing, false, false}, {fencing, true, true}, {closed, true, false}} {
		for _, valid := range []bool{true, false} {
			r := &Primary{Session: &Session{Valid: func() bool { return valid }}}
			r.Session.Phase.now.Store(int32(c.stage))
			r.added = r.Session.Phase.beginAdding()
			if !c.awaited {
				r.endAdding()
			}
			if got := r.mayUnfence(); got != (c.want && valid) {
				t.Errorf("%+v, with a lease: %t: got %t", c, valid, got)
			}
			if c.stage != serving && !errors.Is(r.register(t.Context(), "app"), dbfile.ErrDeposed) {
				t.Errorf("a database is registered in stage %s", c.stage)
			}
		}
	}
}

func TestReleaseOfLocksLeavesTheFence(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	term := &Session{Epoch: 1, Valid: always, AfterSwitchover: true, Sole: func() bool { return false }}
	s.leadAs(term)
	p := &term.Phase
	testenv.Must(t, errors.Join(p.BeginSwitchover(), p.Drain(t.Context(), []*Database{s.d}), p.BeginFence(t.Context())))
	testenv.Must(t, s.d.FenceHeld(t.Context(), p.locks[s.d])) // as if another database had failed
	err := p.ReleaseLocks()
	if marked, _ := s.d.HasFenceMark(); !marked || !errors.Is(err, dbfile.ErrDeposed) {
		t.Errorf("fenced: %t, error: %v", marked, err)
	}
}
