package majority

import (
	"math/bits"
	"testing"
)

// The test enumerates all sets of up to eight voters as bit masks, and compares the arithmetic with the
// definitions.
func TestQuorumsIntersect(t *testing.T) {
	for voters := 1; voters <= 8; voters++ {
		q, all := Of(voters), uint(1)<<voters-1
		for a := uint(0); a <= all; a++ {
			n, meetsEveryQuorum := bits.OnesCount(a), true
			for b := uint(0); b <= all; b++ {
				if a&b == 0 && q.Reached(bits.OnesCount(b)) {
					meetsEveryQuorum = false
				}
			}
			if outnumbers := n > bits.OnesCount(all&^a); q.Reached(n) != outnumbers {
				t.Fatalf("%d of %d voters: Reached = %v", n, voters, q.Reached(n))
			}
			if q.Reached(n) && !meetsEveryQuorum {
				t.Fatalf("%d of %d voters are a quorum that is disjoint from another", n, voters)
			}
			if meetsEveryQuorum != (n >= q.Blocking()) {
				t.Fatalf("%d of %d voters: meets every quorum = %v, but Blocking = %d", n, voters, meetsEveryQuorum, q.Blocking())
			}
			if rest := n - q.Spare(n); !q.Reached(rest) || q.Reached(rest-1) {
				t.Fatalf("%d of %d voters: Spare = %d", n, voters, q.Spare(n))
			}
		}
	}
	if Of(0).Reached(0) {
		t.Error("an empty set of voters has a quorum")
	}
}

func TestHighest(t *testing.T) {
	for _, tt := range []struct {
		voters int
		values []int
		want   int
	}{
		{0, nil, 0},
		{1, []int{7}, 7},
		{2, []int{9, 7}, 7},
		{3, []int{9}, 0},
		{3, []int{9, 7}, 7},
		{3, []int{9, 1, 7}, 7},
		{4, []int{9, 7}, 0},
		{4, []int{9, 1, 7, 3}, 3},
		{5, []int{9, 1, 7, 3}, 3},
		{5, []int{9, 1, 7, 3, 8}, 7},
	} {
		if got := Highest(Of(tt.voters), tt.values); got != tt.want {
			t.Errorf("%d voters at %v: got %d, want %d", tt.voters, tt.values, got, tt.want)
		}
	}
}
