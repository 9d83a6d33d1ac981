package archiving

import (
	"errors"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

func TestNodeVouchesOnlyAfterReading(t *testing.T) {
	for name, tt := range map[string]struct {
		read          *reading
		primary, want api.ArchiveState
	}{
		"found":                 {&reading{epoch: 3}, api.ArchiveOK, api.ArchiveOK},
		"not read yet":          {nil, api.ArchiveOK, api.ArchiveUnknown},
		"found in earlier term": {&reading{epoch: 2}, api.ArchiveOK, api.ArchiveUnknown},
		"store unreachable":     {&reading{3, errors.New("timeout")}, api.ArchiveOK, api.ArchiveUnknown},
		"empty":                 {&reading{3, owner.ErrNone}, api.ArchiveOK, api.ArchiveFailing},
		"stale copy":            {&reading{3, errElsewhere}, api.ArchiveLagging, api.ArchiveFailing},
		"found, but failing":    {&reading{epoch: 3}, api.ArchiveFailing, api.ArchiveFailing},
	} {
		if got := tt.read.qualify(verdict{State: tt.primary}, 3); got.State != tt.want {
			t.Errorf("%s: %+v, want %s", name, got, tt.want)
		}
	}
}

func TestCheckPositionFindsTheEndOfAFolder(t *testing.T) {
	st := store.NewMemory(nil)
	archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-3\nraw 4-7\nsnapshot 5")
	for txid, found := range map[walstream.TXID]bool{0: true, 1: true, 5: true, 7: true, 8: false} {
		err := checkPosition(t.Context(), st, claim{database: "app", folder: 1, txid: txid})
		if found && err != nil || !found && !errors.Is(err, errElsewhere) {
			t.Errorf("transaction %d: %v", txid, err)
		}
	}
}
