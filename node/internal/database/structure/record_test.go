package structure

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/quickcheck"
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
	} {
		now := start.Add(tt.age)
		audit, repeat := tt.record.AuditDue(at(tt.content).Checksum, now), tt.record.RepeatDue(now)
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
