package archiver

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/policy"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// policyWithoutExpiry is the policy of --archive-retention 0.
func policyWithoutExpiry() Policy {
	p := defaultSchedule()
	p.Retention = policy.Forever
	return p
}

// applyLifecycleRule deletes the objects that have reached an age.
func (w *world) applyLifecycleRule(age time.Duration) {
	for _, key := range w.store.Keys() {
		if o, err := w.store.Stat(w.t.Context(), key); err == nil && time.Since(o.Modified) >= age {
			testenv.Must(w.t, w.store.Delete(w.t.Context(), key))
		}
	}
}

func TestIdleDatabaseWithoutExpirySurvivesLifecycleRule(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "simulates a long run of the archiver")
	for _, mayDelete := range []bool{true, false} {
		t.Run(fmt.Sprint("mayDelete=", mayDelete), func(t *testing.T) {
			inWorld(t, func(w *world) {
				var faults []store.Fault
				if !mayDelete {
					faults = []store.Fault{{Kind: store.KindDelete, Err: store.ErrDenied}}
				}
				w.newTerm(policyWithoutExpiry())
				w.commit()
				time.Sleep(time.Hour)
				for range 130 {
					w.store.Inject(faults...)
					time.Sleep(day)
					w.store.Inject()
					w.applyLifecycleRule(90 * day)
					w.wantRestored(restore.Target{}, w.pos.TXID)
				}
				if n := w.eventCount(KindError); n > 0 {
					w.t.Errorf("%d errors; objects:\n%s", n, w.keys())
				}
			})
		})
	}
}

func TestRenewalWithoutExpiryKeepsTheHistory(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		var before []string
		first := w.pos.TXID + 1
		for range 2 {
			w.newTerm(policyWithoutExpiry())
			w.commit()
			time.Sleep(32 * day) // for a snapshot, and the expiry of merged segments
			before = w.store.Keys()
		}
		snapshots := w.eventCount(KindSnapshot)
		time.Sleep(30 * day)
		if w.eventCount(KindSnapshot) == snapshots || !slices.Equal(w.store.Keys(), before) {
			w.t.Errorf("%d new snapshots; the objects were %q, and are:\n%s", w.eventCount(KindSnapshot)-snapshots, before, w.keys())
		}
		for txid := first; txid <= w.pos.TXID; txid++ {
			w.wantRestored(restore.Target{TXID: txid}, txid)
		}
	})
}

func TestDeniedDeletionStatesMinimumAgeOfLifecycleRule(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		retention, snapshot time.Duration
		want                string
	}{
		{retention: policy.Forever, want: "at least 90 days, which also deletes the older history"},
		{retention: 365 * day, want: "at least 1095 days"},
		{retention: 30 * day, snapshot: 50 * day, want: "at least 150 days"},
		{retention: time.Hour, want: "at least 3 days"},
		{retention: time.Hour, snapshot: time.Hour, want: "at least 1 day"},
	} {
		inWorld(t, func(w *world) {
			p := sweepPolicy()
			p.Retention, p.Snapshot = c.retention, c.snapshot
			w.store.Inject(store.Fault{Kind: store.KindDelete, Err: store.ErrDenied})
			w.newTerm(p)
			w.run(30*time.Second, 3*time.Second)
			time.Sleep(time.Hour)
			if got := fmt.Sprint(w.archiver.Status(testDB).Warning); !strings.Contains(got, c.want) {
				w.t.Errorf("with the retention %s, the warning is %q, want %q", c.retention, got, c.want)
			}
		})
	}
}
