package dbfile

import (
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
)

func TestHandoverCoversOnlyCommitsOfItsTerm(t *testing.T) {
	var h Handover
	h.ClosedAt.Store(10)
	if h.Done() {
		t.Error("Done() = true before a switchover")
	}
	h.Record(dbtest.At(1, 7), 20)
	for begun, want := range map[int64]bool{9: false, 10: true, 20: true, 21: false} {
		if _, got := h.Covers(begun); got != want {
			t.Errorf("Covers(%d) = %t, want %t", begun, got, want)
		}
	}
}
