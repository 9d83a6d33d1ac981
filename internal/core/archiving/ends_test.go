package archiving

import (
	"errors"
	"maps"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

func TestLackingComparesEachDatabase(t *testing.T) {
	st := store.NewMemory(nil)
	if _, err := Lacking(t.Context(), st, nil); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("an empty store: %v", err)
	}
	for _, name := range []string{"equal", "ahead", "behind", "diverged", "unknown", "deleted"} {
		archivetest.Build(t, st, name, "epoch 1\nsnapshot 1\nraw 2-3\nepoch 2 parent 1 branch 3\nraw 4-6\nepoch 3")
	}
	mark := layout.Mark{Seq: 1, Kind: layout.Deleted, At: walstream.Position{Epoch: 3, TXID: 6}}
	for _, key := range []string{layout.ClusterKey, mark.Key("deleted")} {
		if err := st.Put(t.Context(), key, store.Bytes(nil), nil); err != nil {
			t.Fatal(err)
		}
	}
	have := map[string]walstream.Position{"equal": {Epoch: 2, TXID: 6}, "ahead": {Epoch: 3, TXID: 7}, "behind": {Epoch: 2, TXID: 5},
		"diverged": {Epoch: 1, TXID: 9}, "deleted": {Epoch: 1, TXID: 1}}
	want := map[string]walstream.TXID{"behind": 6, "diverged": 6, "unknown": 6}
	if got, err := Lacking(t.Context(), st, have); err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
	st.Inject(store.Fault{Kind: store.KindList, Key: "behind/*/0000/", Err: store.ErrDenied})
	if _, err := Lacking(t.Context(), st, have); !errors.Is(err, store.ErrDenied) {
		t.Errorf("a failed listing: %v", err)
	}
}
