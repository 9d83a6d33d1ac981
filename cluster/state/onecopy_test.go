package state

import (
	"errors"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/cluster/feature"
)

func oneCopy(epoch, serial uint64, set bool) Command {
	return Command{SetOneCopy: &SetOneCopy{Epoch: epoch, Serial: serial, Set: set}}
}

func TestOneCopyHolders(t *testing.T) {
	promoted := mustApply(t, cluster(t), candidacy("n1"), promote(1, "n1", Position{}))
	set := mustApply(t, promoted, oneCopy(1, 5, true))
	cleared := mustApply(t, set, oneCopy(1, 6, false))
	succeeded := mustApply(t, set, candidacy("n2"), promote(2, "n2", Position{}))
	recovered, err := set.Recover("id-n2", 0)
	if err != nil {
		t.Fatal(err)
	}
	for name, tt := range map[string]struct {
		state *State
		lack  []string
	}{
		"never set":               {promoted, nil},
		"set":                     {set, []string{"n2", "n3"}},
		"in a snapshot":           {decoded(t, set), []string{"n2", "n3"}},
		"cleared":                 {cleared, nil},
		"promotion after that":    {mustApply(t, cleared, candidacy("n2"), promote(2, "n2", Position{})), nil},
		"the holder is reelected": {mustApply(t, set, candidacy("n1"), promote(2, "n1", Position{})), []string{"n2", "n3"}},
		"a successor":             {succeeded, []string{"n3"}},
		"the successor sets it":   {mustApply(t, succeeded, oneCopy(2, 1, true)), []string{"n1", "n3"}},
		"the epoch was raised":    {mustApply(t, cleared, Command{RaiseEpoch: &RaiseEpoch{Floor: 9}}, oneCopy(1, 7, true)), []string{"n2", "n3"}},
		"recovered":               {recovered, nil},
	} {
		lack := slices.DeleteFunc([]string{"n1", "n2", "n3"}, func(n string) bool { return !tt.state.LacksConfirmed("id-" + n) })
		if !slices.Equal(lack, tt.lack) {
			t.Errorf("%s: %v lack confirmed writes, want %v", name, lack, tt.lack)
		}
		want := feature.TrueResponses
		if tt.state == promoted || tt.state == recovered {
			want = feature.Base
		}
		if got := tt.state.FeatureLevel(); got != want {
			t.Errorf("%s: feature level %d, want %d", name, got, want)
		}
	}
}

func TestLateOneCopyCommandIsRejected(t *testing.T) {
	set := mustApply(t, cluster(t), candidacy("n1"), promote(1, "n1", Position{}), oneCopy(1, 3, true))
	cleared := mustApply(t, set, oneCopy(1, 4, false))
	for name, tt := range map[string]struct {
		state   *State
		command Command
		want    error
	}{
		"clearing after a later set":   {decoded(t, set), oneCopy(1, 2, false), ErrInvalid},
		"set after a later clearing":   {decoded(t, cleared), oneCopy(1, 3, true), ErrInvalid},
		"set after a candidacy":        {mustApply(t, cleared, candidacy("n2")), oneCopy(1, 5, true), ErrStaleEpoch},
		"clearing after a promotion":   {mustApply(t, set, candidacy("n2"), promote(2, "n2", Position{})), oneCopy(1, 4, false), ErrStaleEpoch},
		"set before the first primary": {cluster(t), oneCopy(0, 1, true), ErrStaleEpoch},
	} {
		if _, err := tryApply(t, tt.state, tt.command); !errors.Is(err, tt.want) {
			t.Errorf("%s: got %v, want %v", name, err, tt.want)
		}
	}
}
