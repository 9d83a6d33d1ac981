package structure

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/quickcheck"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

var (
	start          = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	errInterrupted = fmt.Errorf("%w by a stop", ErrInterrupted)
	errUnsupported = errors.New("unknown function")
	errPage7       = malformed("Tree 2 page 7 cell 3: Extends off end of page", "Freelist: size is 3 but should be 4")
)

func malformed(findings ...string) error {
	return fmt.Errorf("%w: %w", sqlitedb.ErrMalformed, quickcheck.Findings(findings))
}

func at(txid walstream.TXID) walstream.Position {
	return walstream.Position{Epoch: 1, TXID: txid, Checksum: walstream.ChecksumFlag | walstream.Checksum(txid)}
}

func TestSchedule(t *testing.T) {
	passed := Record{}.After(at(1), nil, start)
	found, accepted := passed.After(at(2), errPage7, start), passed.After(at(2), errPage7, start)
	accepted.Accepted = true
	for _, tt := range []struct {
		name          string
		record        Record
		content       walstream.TXID
		age           time.Duration
		audit, repeat bool
	}{
		{"never checked", Record{}, 1, 0, true, false},
		{"unchanged", passed, 1, 10 * week, false, false},
		{"changed within a week", passed, 2, week - time.Second, false, false},
		{"changed after a week", passed, 2, week, true, false},
		{"clock set back", passed, 2, -2 * week, true, false},
		{"interrupted today", passed.After(at(2), errInterrupted, start), 2, day - time.Second, false, false},
		{"interrupted yesterday", passed.After(at(2), errInterrupted, start), 2, day, true, false},
		{"unsupported yesterday", passed.After(at(2), errUnsupported, start), 2, day, false, false},
		{"unsupported last week", passed.After(at(2), errUnsupported, start), 2, week, true, false},
		{"found today", found, 3, day - time.Second, false, false},
		{"found yesterday", found, 2, day, false, true},
		{"interrupted repeat", found.After(at(3), errInterrupted, start), 3, time.Hour, false, true},
		{"accepted yesterday", accepted, 3, day, false, false},
		{"accepted last week", accepted, 3, week, true, false},
		{"rollback not committed", passed.BeforeRollback(3), 2, 0, false, false},
		{"rolled back", passed.BeforeRollback(3), 3, 0, false, true},
		{"rolled back during a check", passed.BeforeRollback(3).After(at(2), nil, start), 3, 0, false, true},
		{"rolled back after an interruption", passed.After(at(2), errInterrupted, start).BeforeRollback(3), 3, 0, false, true},
		{"rollback checked", passed.BeforeRollback(3).After(at(3), nil, start), 4, day, false, false},
		{"rollback uncheckable", passed.BeforeRollback(3).After(at(3), errUnsupported, start), 4, day, false, false},
		{"rollback's check just interrupted", passed.BeforeRollback(3).After(at(3), errInterrupted, start), 3, 0, false, false},
		{"rollback's check interrupted", passed.BeforeRollback(3).After(at(3), errInterrupted, start), 3, time.Hour, false, true},
	} {
		now := start.Add(tt.age)
		audit, repeat := tt.record.AuditDue(at(tt.content).Checksum, now), tt.record.RepeatDue(tt.content, now)
		if audit != tt.audit || repeat != tt.repeat {
			t.Errorf("%s: audit due = %t and repeat due = %t, want %t and %t", tt.name, audit, repeat, tt.audit, tt.repeat)
		}
	}
}

// Each step uses a new store, as after a restart.
func TestFindingLastsUntilAPassOrAccept(t *testing.T) {
	dir := t.TempDir()
	for i, step := range []struct {
		result  error
		accept  bool
		state   api.StructureState
		failing bool
		passed  walstream.TXID
	}{
		{result: nil, accept: true, state: api.StructureOK, passed: 1},
		{result: errUnsupported, state: api.StructureNotChecked, passed: 1},
		{result: errPage7, state: api.StructureMalformed, failing: true, passed: 1},
		{result: errInterrupted, state: api.StructureMalformed, failing: true, passed: 1},
		{result: errPage7, accept: true, state: api.StructureMalformed, passed: 1},
		{result: malformed("Tree 2 page 7 cell 4: Extends off end of page", "Freelist: size is 8 but should be 9"),
			state: api.StructureMalformed, passed: 1},
		{result: malformed("Tree 2 page 8: free space corruption"), state: api.StructureMalformed, failing: true, passed: 1},
		{result: errPage7, accept: true, state: api.StructureMalformed, passed: 1},
		{result: nil, state: api.StructureOK, passed: 9},
		{result: errPage7, state: api.StructureMalformed, failing: true, passed: 9},
	} {
		txid := walstream.TXID(i + 1)
		testenv.Must(t, NewStore(dir).Update(func(r Record) Record { return r.After(at(txid), step.result, start) }))
		if step.accept {
			if accepted, err := NewStore(dir).Accept(); err != nil || accepted != (step.result != nil) {
				t.Errorf("step %d: Accept() = %t, %v", txid, accepted, err)
			}
		}
		got := NewStore(dir).Get().Status()
		if got.State != step.state || got.Failing() != step.failing || got.PassedTXID != step.passed.String() {
			t.Errorf("step %d: the status is %+v, want %+v", txid, got, step)
		}
	}
}

func TestAcceptCoversOnlyTheAcceptedDamage(t *testing.T) {
	const child10, child11 = "Tree 2 page 2 cell 6: 2nd reference to page 10", "Tree 2 page 2 cell 7: 2nd reference to page 11"
	const cell = "Tree 2 page 7 cell 3: Extends off end of page"
	truncated := malformed(slices.Repeat([]string{cell}, 10000)...)
	undecodable := fmt.Errorf("%w: database disk image is malformed", sqlitedb.ErrMalformed)
	for _, tt := range []struct {
		name            string
		accepted, later error
		content         walstream.TXID
		silent          bool
	}{
		{"moved cell", malformed(child10), malformed("Tree 2 page 2 right child: 2nd reference to page 10"), 2, true},
		{"less damage", malformed(child10, child11), malformed(child11), 2, true},
		{"further child", malformed(child10), malformed(child10, child11), 2, false},
		{"other child", malformed(child10), malformed(child11), 2, false},
		{"further cell", malformed(cell), malformed(cell, "Tree 2 page 7 cell 4: Extends off end of page"), 2, false},
		{"worse free list", malformed("Freelist: size is 3 but should be 4"), malformed("Freelist: size is 3 but should be 9"), 2, false},
		{"truncated, same content", truncated, truncated, 1, true},
		{"truncated, other content", truncated, truncated, 2, false},
		{"undecodable, other content", undecodable, undecodable, 2, false},
	} {
		r := Record{}.After(at(1), tt.accepted, start)
		r.Accepted = true
		if silent := !r.After(at(tt.content), tt.later, start).Failing(); silent != tt.silent {
			t.Errorf("%s: silent = %t, want %t", tt.name, silent, tt.silent)
		}
	}
}

func TestSpansDoNotReachPastARepair(t *testing.T) {
	var r Record
	pass := func(txid walstream.TXID, cookie uint32) {
		r = r.Observe(at(txid), cookie).After(at(txid), nil, start).MarkIntact(at(txid))
	}
	pass(1, 7)
	pass(5, 7)
	r = r.Observe(at(8), 8) // the schema has changed at 6, 7 or 8
	pass(10, 8)
	r = r.Observe(at(12), 8).After(at(12), errPage7, start)
	pass(15, 8) // repaired without a change of the schema
	pass(20, 9)
	if want := []Span{{at(1), at(5), true}, {at(8), at(10), true}, {at(15), at(15), true}, {at(20), at(20), true}}; !slices.Equal(r.Intact, want) {
		t.Errorf("the spans are %v, want %v", r.Intact, want)
	}
	for i := range uint32(2 * maxSpans) {
		pass(walstream.TXID(30+i), 30+i)
	}
	if len(r.Intact) != maxSpans || r.Intact[maxSpans-1].To.TXID != r.Passed {
		t.Errorf("the spans are %v, want the newest %d", r.Intact, maxSpans)
	}
}

func TestAcceptThatIsNotStoredSilencesNothing(t *testing.T) {
	s := NewStore(filepath.Join(t.TempDir(), "missing"))
	if err := s.Update(func(r Record) Record { return r.After(at(1), errPage7, start) }); err == nil {
		t.Fatal("Update() = nil without a directory")
	}
	if accepted, err := s.Accept(); accepted || err == nil || !s.Get().Failing() {
		t.Errorf("Accept() = %t, %v, and left %+v; want an error and the finding", accepted, err, s.Get())
	}
}

func TestUnreadableRecordIsNotCheckedAndDue(t *testing.T) {
	s := NewStore(t.TempDir())
	testenv.Must(t, os.WriteFile(s.path, []byte("{"), 0o600))
	if r := s.Get(); r.Status().State != api.StructureNotChecked || !r.AuditDue(0, start) {
		t.Errorf("the record is %+v", r)
	}
}
