package sql

import (
	"context"
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/cluster/feature"
	"github.com/lsnode/lsnode/walstream"
)

func position(epoch walstream.Epoch, txid walstream.TXID) walstream.Position {
	return walstream.Position{Epoch: epoch, TXID: txid, Checksum: walstream.ChecksumFlag}
}

func TestIndexesHaveTheOrderOfPositions(t *testing.T) {
	const lastTXID, lastEpoch = 1<<36 - 1, 1<<27 - 1
	ascending := []index{
		indexOf(walstream.Position{}, true),
		indexOf(position(9, lastTXID), false),
		indexOf(position(1, 1), true),
		indexOf(position(1, lastTXID), true),
		indexOf(position(2, 1), true),
		indexOf(position(100_000_000, 1), true),
		indexOf(position(lastEpoch, lastTXID-1), true),
		unfitIndex,
	}
	for i := 1; i < len(ascending); i++ {
		if ascending[i-1] >= ascending[i] {
			t.Errorf("index %d is %d, but its predecessor is %d", i, ascending[i], ascending[i-1])
		}
	}
	if got := indexOf(position(lastEpoch+1, 7), false); got != 7 {
		t.Errorf("the index without an epoch is %d, want the TXID 7", got)
	}
	for _, got := range []index{
		indexOf(position(1, lastTXID+1), true), indexOf(position(1, lastTXID+1), false), indexOf(position(lastEpoch+1, 1), true),
	} {
		if got != unfitIndex {
			t.Errorf("a position that does not fit has the index %d", got)
		}
	}
}

func TestReplicaReachesIndex(t *testing.T) {
	of := func(epoch walstream.Epoch, txid walstream.TXID) index { return indexOf(position(epoch, txid), true) }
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

func TestIndexHasAnEpochOnlyIfAllMembersOrTheClientUnderstandIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var support epochSupport
		lowest, checks := feature.SafeDefaults, 0
		allSupport := func(ctx context.Context, level feature.Level) error {
			checks++
			if ctx.Err() == nil {
				t.Error("the check may wait for a member")
			}
			if lowest < level {
				return errors.New("a member is too old")
			}
			return nil
		}
		if support.inResponse(0, allSupport) || support.inResponse(17, allSupport) || checks != 1 {
			t.Errorf("beside an old member, want no epoch and one check; got %d checks", checks)
		}
		if !support.inResponse(indexOf(position(1, 17), true), allSupport) {
			t.Error("a client that has sent an epoch gets none")
		}
		for _, lowest = range []feature.Level{feature.TrueResponses, feature.SafeDefaults} {
			time.Sleep(levelInterval)
			if got := support.inResponse(17, allSupport); got != (lowest == feature.TrueResponses) {
				t.Errorf("at level %d, the response has an epoch = %t", lowest, got)
			}
		}
	})
}
