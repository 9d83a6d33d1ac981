package restore_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// After a failover, the archive can hold commits that the new primary does not have. A restore follows the
// newest epoch by default, and Target.Epoch selects another epoch's history.
func TestRestoreOfAnotherLine(t *testing.T) {
	st := store.NewMemory(nil)
	w := archivetest.Build(t, st, "app", twoEpochs)
	source := restore.NewSource(st, "app")
	for _, tt := range []struct {
		target restore.Target
		want   []byte
	}{
		{restore.Target{}, w.At(3, 20)},
		{restore.Target{Epoch: 3}, w.At(3, 20)},
		{restore.Target{Epoch: 1}, w.At(1, 12)},
		{restore.Target{Epoch: 1, TXID: 10}, w.At(1, 10)},
		{restore.Target{Epoch: 1, Time: archivetest.Time(12)}, w.At(1, 12)},
	} {
		if got, _, err := restoreTo(t, st, source, tt.target, restore.FileOptions{}); err != nil || !bytes.Equal(got, tt.want) {
			t.Errorf("%+v: another database, or none: %v", tt.target, err)
		}
	}
	if _, _, err := restoreTo(t, st, source, restore.Target{Epoch: 2}, restore.FileOptions{}); !errors.Is(err, restore.ErrMissing) {
		t.Errorf("an epoch that is not there: %v", err)
	}
}
