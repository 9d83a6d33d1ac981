package archiving

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/archiving/retention"
	"github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/internal/core/units"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

const day = 24 * time.Hour

// asks returns a member that has just reported a retention. Zero means that it has no setting.
func asks(id string, period time.Duration) settings.Member {
	return settings.Member{ID: id, Name: id, Promotable: true, Current: true, Report: &settings.Report{Retention: period}}
}

// recordRetention stores a retention that the given members have asked for.
func (n *testNode) recordRetention(period time.Duration, members ...string) {
	defaults := n.a.Policy()
	r := retention.Record{Periods: retention.PeriodsOf(period, defaults.Detail), Members: map[string]retention.Periods{}}
	for _, id := range members {
		r.Members[id] = retention.Periods{period}
	}
	_, version, _ := retention.Read(n.ctx, n.store())
	_, err := retention.Write(n.ctx, n.store(), r, version)
	testenv.Must(n.t, err)
}

// retain begins a term in which the node maintains the retention.
func (n *testNode) retain(members ...settings.Member) {
	n.members = members
	n.lead().background(func(ctx context.Context) error { return n.a.MaintainRetention(ctx, n.session) })
}

// wantExpiry checks, after a pause, the age at which the archiver deletes history. Zero means that nothing expires.
func (n *testNode) wantExpiry(pause, want time.Duration) {
	n.t.Helper()
	time.Sleep(pause)
	got, expires := n.session.Archiver.At(0).Retention()
	if !expires {
		got = 0
	}
	if got != want {
		n.t.Errorf("history expires after %s, want %s", got, want)
	}
}

func TestNothingExpiresUntilTheRetentionIsKnown(t *testing.T) {
	const settled = 2 * settings.TTL
	cases(t, map[string]func(*testing.T, *testNode){
		"every member confirms a shorter retention": func(t *testing.T, n *testNode) {
			n.recordRetention(9*day, "n", "m")
			n.retain(asks("n", 2*day), asks("m", 3*day))
			n.wantExpiry(settled, 3*day)
			if r, _, err := retention.Read(n.ctx, n.store()); err != nil || r.Periods.Retention() != 3*day || r.Since.IsZero() {
				t.Errorf("the record is %+v, %v", r, err)
			}
		},
		"a member has never reported": func(t *testing.T, n *testNode) {
			n.recordRetention(2*day, "n")
			n.retain(asks("n", 2*day), settings.Member{ID: "m", Name: "m", Promotable: true})
			n.wantExpiry(settled, 0)
			if s := n.dest().retainer.Load().status(); !s.Held {
				t.Errorf("the status is %+v", s)
			}
		},
		"a restarted member gets time to report": func(t *testing.T, n *testNode) {
			n.recordRetention(9*day, "n", "m")
			n.retain(asks("n", 2*day), settings.Member{ID: "m", Name: "m", Promotable: true})
			n.wantExpiry(settings.TTL/2, 0)
			n.wantExpiry(settled, 9*day)
		},
		"the record cannot be read": func(t *testing.T, n *testNode) {
			n.recordRetention(90*day, "n")
			n.store().Inject(store.Fault{Key: layout.RetentionKey, Err: errOutage})
			n.retain(asks("n", 0))
			n.wantExpiry(settled, 0)
			n.store().Inject()
			n.wantExpiry(2*ownershipTTL, 90*day)
		},
		"the record is damaged": func(t *testing.T, n *testNode) {
			testenv.Must(t, n.lead().claim())
			archivetest.Build(t, n.store(), "app", "epoch 1\nsnapshot 1")
			n.recordRetention(90*day, "n")
			n.store().Corrupt(layout.RetentionKey, []byte("damaged"))
			n.store().Inject(store.Fault{Kind: store.KindList, Key: "app/", Err: errOutage, Times: 1})
			n.retain(asks("n", 0))
			n.wantExpiry(settled, 0)
		},
		"a recovery found no record": func(t *testing.T, n *testNode) {
			archivetest.Build(t, n.store(), "app", "epoch 1\nsnapshot 1")
			n.state.FirstEpoch = state.Beyond(1, "n")
			n.state.Primary.Epoch = n.state.FirstEpoch
			n.dest().restored.Store(true)
			n.retain(asks("n", 0))
			n.wantExpiry(settled, 0)
			if r, _, err := retention.Read(n.ctx, n.store()); err != nil || uint64(r.Hold) != n.state.FirstEpoch {
				t.Errorf("the record is %+v, %v", r, err)
			}
		},
		"a deposed primary leaves the record alone": func(t *testing.T, n *testNode) {
			n.record(termRecord(4, ownAddress))
			n.recordRetention(9*day, "n")
			n.deposed.Store(true)
			n.retain(asks("n", 2*day))
			time.Sleep(settled)
			if r, _, err := retention.Read(n.ctx, n.store()); err != nil || r.Periods.Retention() != 9*day {
				t.Errorf("the record is %+v, %v", r, err)
			}
		},
		"a late write of a longer retention": func(t *testing.T, n *testNode) {
			n.recordRetention(2*time.Minute, "n") // the record is refreshed after half of that
			n.retain(asks("n", 0))
			n.wantExpiry(settled, 2*time.Minute)
			n.recordRetention(9*day, "n")
			n.wantExpiry(2*time.Minute, 9*day)
		},
	}, testURL)
}

// newRetainer begins a term whose retainer runs only when the test calls it.
func (n *testNode) newRetainer(members ...settings.Member) *retainer {
	n.members = members
	testenv.Must(n.t, n.lead().claim())
	r := &retainer{dest: n.dest(), term: n.session, archiver: n.session.Archiver.At(0)}
	n.dest().retainer.Store(r)
	return r
}

func TestRetainerNeverExpiresHistoryEarly(t *testing.T) {
	oneLevel := archiver.Policy{Compaction: []time.Duration{time.Hour}}
	cases(t, map[string]func(*testing.T, *testNode){
		"a shorter retention restarts the grace period": func(t *testing.T, n *testNode) {
			wantAge := func(want time.Duration) {
				t.Helper()
				if got := time.Since(n.archiverNode().RetentionSince()); got != want {
					t.Errorf("the grace period began %s ago, want %s", got, want)
				}
			}
			wantAge(0)
			r := n.newRetainer(asks("n", 9*day))
			wantAge(0)
			testenv.Must(t, r.load(n.ctx))
			time.Sleep(time.Hour)
			r.decide()
			wantAge(time.Hour)
			n.members[0] = asks("n", 2*day)
			r.decide()
			wantAge(0)
		},
		"a longer retention applies and is recorded despite rejected intervals": func(t *testing.T, n *testNode) {
			r := n.newRetainer(asks("n", 2*day))
			testenv.Must(t, errors.Join(r.load(n.ctx), r.save(n.ctx)))
			n.a.SetPolicy(oneLevel)
			n.members[0] = asks("n", 90*day)
			r.decide()
			n.wantExpiry(0, 90*day)
			testenv.Must(t, r.save(n.ctx))
			if got, _, err := retention.Read(n.ctx, n.store()); err != nil || got.Periods.Retention() != 90*day {
				t.Errorf("the record is %+v, %v", got, err)
			}
		},
		"the archiver has accepted no policy": func(t *testing.T, n *testNode) {
			r := n.newRetainer(asks("n", 90*day))
			n.a.SetPolicy(oneLevel)
			testenv.Must(t, r.load(n.ctx))
			n.wantExpiry(0, 0)
		},
		"a late write of a shorter retention": func(t *testing.T, n *testNode) {
			n.recordRetention(90*day, "n")
			r := n.newRetainer(asks("n", 0))
			testenv.Must(t, r.load(n.ctx))
			n.recordRetention(2*day, "n")
			testenv.Must(t, r.load(n.ctx))
			n.wantExpiry(0, 90*day)
		},
		"no record is written before the first decision": func(t *testing.T, n *testNode) {
			r := n.newRetainer(settings.Member{ID: "m", Name: "m", Promotable: true})
			testenv.Must(t, errors.Join(r.load(n.ctx), r.save(n.ctx)))
			if _, version, err := retention.Read(n.ctx, n.store()); version != "" || err != nil {
				t.Errorf("the record has version %q, %v", version, err)
			}
		},
		"a damaged record is replaced only with a hold": func(t *testing.T, n *testNode) {
			r := n.newRetainer(asks("n", 0))
			archivetest.Build(t, n.store(), "app", "epoch 1\nsnapshot 1")
			n.recordRetention(90*day, "n")
			n.store().Corrupt(layout.RetentionKey, []byte("damaged"))
			n.store().Inject(store.Fault{Kind: store.KindList, Err: errOutage, Times: 1})
			wantError(t, r.load(n.ctx), errOutage.Error())
			testenv.Must(t, errors.Join(r.load(n.ctx), r.save(n.ctx)))
			if got, _, err := retention.Read(n.ctx, n.store()); err != nil || got.Hold != 5 {
				t.Errorf("the record is %+v, %v", got, err)
			}
		},
		"the owner cannot be checked": func(t *testing.T, n *testNode) {
			r := n.newRetainer(asks("n", 2*day))
			testenv.Must(t, r.load(n.ctx))
			time.Sleep(2 * ownershipTTL)
			n.store().Inject(store.Fault{Key: layout.ClusterKey, Err: errOutage})
			wantError(t, r.load(n.ctx), errOutage.Error())
			wantError(t, r.save(n.ctx), errOutage.Error())
		},
	}, testURL)
}

// A lifecycle rule would delete an old cluster.json, without which backups are suspended.
func TestOwnerRecordIsRenewedWithoutExpiry(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		n := newTestNode(t, "archive")
		n.a.SetPolicy(archiver.Policy{Retention: units.Forever})
		for _, step := range []struct{ pause, wantAge time.Duration }{{0, 0}, {14 * day, 14 * day}, {2 * day, 0}} {
			time.Sleep(step.pause)
			_, err := n.a.destinations[0].writableStore(n.ctx)
			testenv.Must(t, err)
			o, err := n.store().Stat(n.ctx, layout.ClusterKey)
			if age := time.Since(o.Modified).Truncate(day); err != nil || age != step.wantAge {
				t.Errorf("cluster.json has the age %s (%v), want %s", age, err, step.wantAge)
			}
		}
	})
}
