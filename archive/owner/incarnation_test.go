package owner_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
)

// After a new cluster is bootstrapped from an archive, the old cluster must be unable to claim that archive or
// to rotate the token that proves ownership.
//
// The archive also lists the nodes of the cluster that owns it. A token rotation must preserve that list, and a
// bootstrap must clear it.
func TestOneLife(t *testing.T) {
	s := store.NewMemory(nil)
	first, second := []owner.Member{{Name: "n1", Address: "10.0.0.1:7400"}}, []owner.Member{{Name: "n2", Address: "10.0.0.2:7400"}}
	names := func(want []owner.Member) owner.Owner {
		t.Helper()
		o, err := owner.Read(t.Context(), s)
		if err != nil || !slices.Equal(o.Members, want) {
			t.Errorf("members are %+v, want %+v, %v", o.Members, want, err)
		}
		return o
	}
	for _, members := range [][]owner.Member{first, append(first, second...)} {
		if err := owner.ClaimForEpoch(t.Context(), s, "c", 7, 7, members, owner.Expect{}, keyA); err != nil {
			t.Fatal(err)
		}
		names(members)
	}
	if err := owner.Share(t.Context(), s, "c", 7, keyA, keyB, yes); err != nil {
		t.Fatal(err)
	}
	o := names(append(first, second...))
	const floor = 1_000_000
	if err := o.Renew(t.Context(), s, floor); err != nil {
		t.Fatal(err)
	}
	if err := o.Renew(t.Context(), s, floor+1); !errors.Is(err, store.ErrChanged) {
		t.Errorf("somebody else who begins it anew at the same time: %v", err)
	}
	if err := names(nil).Renew(t.Context(), s, floor); err == nil {
		t.Error("two begin it anew with the same epochs")
	}
	if err := owner.ClaimForEpoch(t.Context(), s, "c", floor+1, floor+1, second, owner.Expect{}, keyB); err != nil {
		t.Fatal(err)
	}
	if err := owner.ClaimForEpoch(t.Context(), s, "c", 7, floor+9, first, owner.Expect{}, keyA); !errors.Is(err, owner.ErrOutlived) {
		t.Errorf("a primary of the former life: %v", err)
	}
	if err := owner.Share(t.Context(), s, "c", 7, keyA, []byte("third"), yes); !errors.Is(err, owner.ErrOutlived) {
		t.Errorf("the former life changes its token: %v", err)
	}
	if err := owner.ClaimForEpoch(t.Context(), s, "other", floor+2, floor+2, first, owner.Expect{}, keyA); !errors.Is(err, owner.ErrForeign) {
		t.Errorf("another cluster: %v", err)
	}
	names(second)
}

// cluster.json is rewritten with the same content once it is older than Expect.Fresh.
func TestFresh(t *testing.T) {
	s, members := store.NewMemory(nil), []owner.Member{{Name: "n1", Address: "10.0.0.1:7400"}}
	keep := func(fresh time.Duration) owner.Owner {
		t.Helper()
		if err := owner.ClaimForEpoch(t.Context(), s, "c", 1, 3, members, owner.Expect{Fresh: fresh}, keyA); err != nil {
			t.Fatal(err)
		}
		o, err := owner.Read(t.Context(), s)
		if err != nil || !o.ProvedBy(keyA) || o.Epoch != 3 || !slices.Equal(o.Members, members) {
			t.Errorf("%+v, %v", o, err)
		}
		return o
	}
	first := keep(time.Hour)
	if again := keep(time.Hour); !again.Written.Equal(first.Written) {
		t.Error("a fresh one was written anew")
	}
	if again := keep(time.Nanosecond); !again.Written.After(first.Written) {
		t.Error("an old one was not written anew")
	}
}

// If the caller knows that the archive had an owner, a missing cluster.json is an error. ClaimForEpoch must not
// claim the archive as if it were new.
func TestExpected(t *testing.T) {
	s := store.NewMemory(nil)
	if err := owner.ClaimForEpoch(t.Context(), s, "c", 1, 3, nil, owner.Expect{There: true}, keyA); !errors.Is(err, owner.ErrNone) || len(s.Keys()) > 0 {
		t.Errorf("%v, and there is %v", err, s.Keys())
	}
}

// "lsnode recover" restarts one node as a separate cluster. Only one of the two clusters may then write to the
// archive. The original cluster wins if it has had a primary continuously since the restart. Otherwise the
// recovered node wins.
func TestOneOfTwoParts(t *testing.T) {
	const alone = 1_000_700 // the epoch in which one node restarts as a separate cluster after "lsnode recover"
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for _, lived := range []bool{true, false} {
		s := store.NewMemory(nil)
		keep := func(epoch uint64, r owner.Recovery) error {
			return owner.ClaimForEpoch(t.Context(), s, "c", 1, epoch, nil, owner.Expect{Recovery: r}, keyA)
		}
		majority := owner.Recovery{Lived: func(when time.Time) bool { return lived && when.Equal(at) }}
		recovered := owner.Recovery{Epoch: alone, At: at}
		if err := errors.Join(keep(7, majority), keep(alone+1, recovered)); err != nil {
			t.Fatal(err)
		}
		err := keep(7, majority)
		if !lived {
			if !errors.Is(err, owner.ErrOutlived) || keep(alone+1, recovered) != nil {
				t.Errorf("those who came back: %v", err)
			}
			continue
		}
		// The original cluster keeps the archive, but the recovered node has already recorded a much higher
		// epoch there. Every claim in epoch 7 must fail with a BeyondError, which tells the cluster to move
		// past that higher epoch first.
		for range 2 {
			if beyond := new(owner.BeyondError); !errors.As(err, &beyond) || beyond.Epoch != alone+1 {
				t.Errorf("those who lived on: %v", err)
			}
			err = keep(7, majority)
		}
		if err := keep(alone+2, recovered); !errors.Is(err, owner.ErrOutlived) {
			t.Errorf("who was recovered beside them: %v", err)
		}
		if err := keep(alone+2, majority); err != nil {
			t.Errorf("beyond: %v", err)
		}
	}
}

// If an operator runs "lsnode recover" on two nodes of one cluster, each becomes a separate cluster, and both
// try to use the archive. The right to write may change hands at first, but must settle on exactly one of them.
func TestOneOfTwoRecoveries(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	// Simulate "lsnode recover" on two nodes, an hour apart. In one variant, the first node keeps working
	// throughout. A working cluster keeps its archive, so that node must end up as the only writer. In the
	// other variant, either node may win.
	for _, lived := range []bool{true, false} {
		for _, epochs := range [][2]uint64{{1_000_100, 1_000_700}, {1_000_700, 1_000_100}} {
			s := store.NewMemory(nil)
			parts := []owner.Recovery{
				{Epoch: epochs[0], At: at, Lived: func(time.Time) bool { return lived }},
				{Epoch: epochs[1], At: at.Add(time.Hour), Lived: func(time.Time) bool { return false }},
			}
			archiving := func() (who []int) {
				for i, r := range parts {
					err := owner.ClaimForEpoch(t.Context(), s, "c", 1, epochs[i]+1, nil, owner.Expect{Recovery: r}, keyA)
					// A BeyondError means that this node owns the archive, but must first move to an epoch
					// above beyond.Epoch. Do that as a real node would, and treat the ClaimForEpoch call as
					// successful.
					if beyond := new(owner.BeyondError); errors.As(err, &beyond) {
						epochs[i] = beyond.Epoch + 1
						err = nil
					}
					if err == nil {
						who = append(who, i)
					} else if !errors.Is(err, owner.ErrOutlived) {
						t.Error(err)
					}
				}
				return who
			}
			archiving()
			archiving()
			first := archiving()
			if again := archiving(); len(first) != 1 || !slices.Equal(first, again) || lived && first[0] != 0 {
				t.Errorf("lived: %v, epochs %v: %v archive, and then %v", lived, epochs, first, again)
			}
		}
	}
}
