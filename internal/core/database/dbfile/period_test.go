package dbfile

import (
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

func reopenAsPrimary(t *testing.T, d *Database) {
	t.Helper()
	_, _, err := d.Unfence(t.Context(), func() bool { return true })
	testenv.Must(t, err)
}

func recordSwitchover(d *Database) {
	d.Handover.Record(walstream.Position{Epoch: 1, TXID: 1}, d.IntactAt())
}

// A file that is writable when the node starts may have lost a commit under an earlier process.
func TestPeriodStartsWhenThePrimaryOpensAWritableFile(t *testing.T) {
	d := openEmptyTable(t)
	earlier := Clock()
	reopenAsPrimary(t, d)
	during := Clock()
	recordSwitchover(d)
	_, from, until, _ := d.Handover.Period()
	if from < earlier || from > during {
		t.Errorf("the period starts at %d, want %d to %d", from, earlier, during)
	}
	if now := Clock(); until < during || until > now {
		t.Errorf("the period ends at %d, want %d to %d", until, during, now)
	}
}

func TestNoPeriodInDoubt(t *testing.T) {
	for name, steps := range map[string]func(*testing.T, *Database){
		"no switchover": func(*testing.T, *Database) {},
		"no log":        func(_ *testing.T, d *Database) { d.Handover.Record(walstream.Position{}, d.IntactAt()) },
		"opened again": func(t *testing.T, d *Database) {
			recordSwitchover(d)
			reopenAsPrimary(t, d)
		},
		"the WAL was removed": func(t *testing.T, d *Database) {
			testenv.Must(t, d.File.RemoveWAL())
			recordSwitchover(d)
		},
		"unexplained pages": func(t *testing.T, d *Database) {
			d.state.note(reconcile.Unexplained)
			recordSwitchover(d)
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := openEmptyTable(t)
			reopenAsPrimary(t, d)
			steps(t, d)
			if _, from, until, ok := d.Handover.Period(); ok {
				t.Errorf("the period is %d to %d, want none", from, until)
			}
		})
	}
}
