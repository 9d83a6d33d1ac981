package archiving

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/archiving/retention"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
)

type discardSink struct{}

func (discardSink) Ship(context.Context, *walstream.Txn) error { return nil }

// replaceDisk claims all destinations, and then empties the first.
func (n *testNode) replaceDisk() {
	for _, dest := range n.a.destinations {
		_, err := dest.writableStore(n.ctx)
		testenv.Must(n.t, err)
	}
	n.stores[testURL] = namedStore{store.NewMemory(nil), testURL}
}

// snapshotToNewDisk runs the command for a captured database, and checks which destinations it initializes. The
// archiver does not know the database, so the final snapshot fails.
func (n *testNode) snapshotToNewDisk(want ...string) error {
	n.t.Helper()
	d, err := n.catalog.Get("app")
	testenv.Must(n.t, err)
	dbtest.CreateTable(n.t, d.Path)
	testenv.Must(n.t, d.Open(n.ctx, true))
	c, err := capture.New(capture.Config{DB: d.File, Name: d.Name, Epoch: 5, Table: d.Table, Sink: discardSink{}, Logger: d.Logger})
	testenv.Must(n.t, err)
	defer c.Close()
	_, err = c.Rebase(n.ctx)
	testenv.Must(n.t, err)
	d.SetCapture(c)
	made, err := n.a.SnapshotToNewDisk(n.ctx, d.Name)
	if !slices.Equal(made.Initialized, want) {
		n.t.Errorf("initialized %v, want %v; error: %v", made.Initialized, want, err)
	}
	return err
}

func TestNewDiskInitializesOnlyEmptyDestinations(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){
		"one is empty": func(t *testing.T, n *testNode) {
			n.lead().replaceDisk()
			tasksDue := n.a.tasks.replaced.Next()
			_ = n.snapshotToNewDisk(testURL)
			dbtest.WantOutput(t, n.owner().Cluster, "c")
			dbtest.Within(t, tasksDue, "the request to record the tasks again")
		},
		"the other is unreadable": func(t *testing.T, n *testNode) {
			n.lead().replaceDisk()
			n.stores[secondURL].Inject(store.Fault{Err: errOutage})
			_ = n.snapshotToNewDisk(testURL)
		},
		"the new disk is unreadable": func(t *testing.T, n *testNode) {
			n.lead().replaceDisk()
			n.store().Inject(store.Fault{Err: errOutage})
			wantError(t, n.snapshotToNewDisk(), "no readable destination is empty")
		},
		"the keys are missing": func(t *testing.T, n *testNode) {
			n.lead().a.keyErr = errNoIdentity
			wantError(t, n.snapshotToNewDisk(), errNoIdentity.Error())
		},
		"the claim fails": func(t *testing.T, n *testNode) {
			n.lead().replaceDisk()
			n.store().Inject(store.Fault{Skip: 1, Err: errOutage})
			wantError(t, n.snapshotToNewDisk(), "initialize archive "+testURL)
		},
		"the retention is recorded again": func(t *testing.T, n *testNode) {
			n.recordRetention(90*day, "n")
			n.retain(asks("n", 0))
			time.Sleep(settings.TTL)
			synctest.Wait()
			n.replaceDisk()
			err := n.dest().initialize(n.ctx, n.session.Archiver.At(0))
			time.Sleep(settings.TTL)
			r, _, readErr := retention.Read(n.ctx, n.store())
			if err := errors.Join(err, readErr); err != nil || r.Periods.Retention() != 90*day {
				t.Errorf("the record is %+v, %v", r, err)
			}
		},
	}, testURL, secondURL)
}
