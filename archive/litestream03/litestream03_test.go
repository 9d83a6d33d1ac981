package litestream03

import (
	"errors"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

const (
	snapshot = "generations/3f9a1c0be27d4856/snapshots/00000000.snapshot.lz4"
	wal      = "generations/e01d5c0be27d4856/wal/00000000_00000000.wal.lz4"
	manifest = "generations/0000000000000002/epoch.json"
	segment  = "generations/0000000000000001/0000/0000000000000001-0000000000000001.ltx"
)

func storeWith(t *testing.T, keys ...string) *store.Memory {
	st := store.NewMemory(nil)
	for _, key := range keys {
		testenv.Must(t, st.Put(t.Context(), key, store.Bytes([]byte("x")), nil))
	}
	return st
}

func TestGenerationsAreDistinguishedFromEpochs(t *testing.T) {
	for name, c := range map[string]struct {
		keys []string
		want []walstream.Epoch
	}{
		"empty":                           {},
		"one generation lacks a snapshot": {[]string{snapshot, wal}, []walstream.Epoch{0xe01d5c0be27d4856, 0x3f9a1c0be27d4856}},
		"a database of that name":         {[]string{manifest, segment}, nil},
		"an epoch without its manifest":   {[]string{segment}, nil},
		"both":                            {[]string{manifest, snapshot}, []walstream.Epoch{0x3f9a1c0be27d4856}},
		"unrelated files":                 {[]string{"generations/images/snapshots/1.png"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := Generations(t.Context(), storeWith(t, c.keys...))
			testenv.Must(t, err)
			if !slices.Equal(got, c.want) {
				t.Errorf("Generations() = %v, want %v", got, c.want)
			}
		})
	}
}

func TestGenerationsListsOnlyTheNewestEpoch(t *testing.T) {
	st := storeWith(t, manifest, segment)
	st.Inject(store.Fault{Kind: store.KindList, Skip: 2, Err: errors.New("a third listing")})
	_, err := Generations(t.Context(), st)
	testenv.Must(t, err)
}

func TestFailedRequestDoesNotPermitANewArchive(t *testing.T) {
	outage := errors.New("outage")
	for request := range 3 {
		st := storeWith(t, snapshot)
		st.Inject(store.Fault{Skip: request, Times: 1, Err: outage})
		if err := CheckNewArchive(t.Context(), st); !errors.Is(err, outage) {
			t.Errorf("request %d failed: CheckNewArchive() = %v, want %v", request, err, outage)
		}
	}
}
