package sql

import (
	"math"
	"testing"

	"github.com/lsnode/lsnode/walstream"
)

func position(epoch walstream.Epoch, txid walstream.TXID) walstream.Position {
	return walstream.Position{Epoch: epoch, TXID: txid, Checksum: walstream.ChecksumFlag}
}

func TestIndexesHaveTheOrderOfPositions(t *testing.T) {
	const lastTXID, lastEpoch = 1<<36 - 1, 1<<27 - 1
	ascending := []index{
		indexOf(walstream.Position{}),
		lastTXID, // without an epoch
		indexOf(position(1, 1)),
		indexOf(position(1, lastTXID)),
		indexOf(position(2, 1)),
		indexOf(position(100_000_000, 1)),
		indexOf(position(lastEpoch, lastTXID-1)),
		unfitIndex,
	}
	for i := 1; i < len(ascending); i++ {
		if ascending[i-1] >= ascending[i] {
			t.Errorf("index %d is %d, but its predecessor is %d", i, ascending[i], ascending[i-1])
		}
	}
	for _, got := range []index{indexOf(position(1, lastTXID+1)), indexOf(position(lastEpoch+1, 1))} {
		if got != unfitIndex {
			t.Errorf("a position that does not fit has the index %d", got)
		}
	}
}

func TestReplicaReachesIndex(t *testing.T) {
	of := func(epoch walstream.Epoch, txid walstream.TXID) index { return indexOf(position(epoch, txid)) }
	for _, tt := range []struct {
		name  string
		seen  index
		shown walstream.Position
		want  bool
	}{
		{"the same commit", of(3, 11), position(3, 11), true},
		{"a commit that is still to come", of(3, 12), position(3, 11), false},
		{"a former primary with higher TXIDs", of(3, 11), position(1, 30), false},
		{"a former primary whose position does not fit", of(3, 11), position(1, 1<<40), false},
		{"a lost commit", of(1, 30), position(3, 10), true},
		{"no epoch, reached", 11, position(3, 11), true},
		{"no epoch, not reached", 12, position(3, 11), false},
		{"a position that does not fit", unfitIndex, position(1<<30, 1<<40), false},
		{"a number above all indexes", math.MaxUint64, position(1<<30, 1<<40), false},
	} {
		if got := tt.seen.reachedBy(tt.shown); got != tt.want {
			t.Errorf("%s: reached = %t, want %t", tt.name, got, tt.want)
		}
	}
}
