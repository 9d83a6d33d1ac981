package delta

import (
	"testing"

	"github.com/lsnode/lsnode/walstream"
)

func TestHistoryDropsTheOldestDeltas(t *testing.T) {
	const size, added = 1 << 20, 70
	var h History
	encoded := make([]byte, size)
	at := func(i int) walstream.Position { return walstream.Position{Epoch: 1, TXID: walstream.TXID(i)} }
	for i := range added {
		encoded[0] = byte(i)
		h.Add("app", at(i), encoded)
	}
	for i := range added {
		got, want := h.After("app", at(i)), i >= added-HistoryBytes/(size+entryOverhead)
		if (got != nil) != want || want && got[0] != byte(i) || h.After("other", at(i)) != nil {
			t.Errorf("delta %d: got %d bytes, want it retained: %t", i, len(got), want)
		}
	}
}
