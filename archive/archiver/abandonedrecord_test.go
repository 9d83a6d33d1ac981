package archiver

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

func TestMissingAbandonments(t *testing.T) {
	type records = []layout.Abandonment
	held, accepted := layout.Abandonment{Epoch: 2}, layout.Abandonment{Epoch: 2, Accepted: true}
	for _, c := range []struct {
		name         string
		stored, want records
		unaccepted   []walstream.Epoch
	}{
		{"a new hold", nil, records{held}, []walstream.Epoch{2}},
		{"a stored hold", records{held}, nil, []walstream.Epoch{2}},
		{"an acceptance", records{held}, records{accepted}, nil},
		{"a stored acceptance", records{held, accepted}, nil, nil},
		{"an acceptance on another host", records{held, accepted}, nil, []walstream.Epoch{2}},
		{"a lifecycle rule has deleted the hold", records{accepted}, nil, nil},
	} {
		if got := (abandonments{records: c.stored}).missing(c.unaccepted); !slices.Equal(got, c.want) {
			t.Errorf("%s: missing() = %v, want %v", c.name, got, c.want)
		}
	}
}

// A disaster recovery from an archive with the new epoch, but without the hold, would let the abandoned commits expire.
func TestHoldIsStoredBeforeTheFirstUpload(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.newTerm(testPolicy())
		w.run(2*time.Minute, time.Minute)
		reset := w.image()
		w.run(2*time.Minute, time.Minute)
		w.stop()
		abandoned := w.epoch
		reset()
		w.unaccepted = []walstream.Epoch{abandoned}
		w.store.Inject(store.Fault{Kind: store.KindPut, Key: testDB + "/abandoned-*", Err: errTest})
		w.newTerm(testPolicy())
		w.run(2*time.Minute, time.Minute)
		epochs, err := restore.NewSource(w.store, testDB).Epochs(w.t.Context())
		testenv.Must(w.t, err)
		if slices.Max(epochs) != abandoned {
			w.t.Errorf("without the hold, the archive has the epochs %v", epochs)
		}
	})
}

func TestDropRemovesTheHoldsOfADeletedDatabase(t *testing.T) {
	t.Parallel()
	inTenant(t, func(w *tenant) {
		testenv.Must(w.t, w.store.Put(w.t.Context(), layout.Abandonment{Epoch: 2}.Key(testDB), store.Bytes([]byte("\n")), nil))
		w.delete()
		time.Sleep(tenantPolicy().Retention + time.Hour)
		if keys := w.keys(); strings.Contains(keys, testDB+"/") {
			w.t.Errorf("the archive still has:\n%s", keys)
		}
	})
}
