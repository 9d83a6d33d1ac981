package state

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster/lease"
)

func TestTimingChanges(t *testing.T) {
	s := cluster(t)
	set := func(seq uint64) Command { return Command{SetTiming: &TimingChange{Seq: seq, Level: lease.LevelMedium}} }
	for seq := range uint64(MaxTimingChanges + 2) {
		s = mustApply(t, s, set(seq+1))
	}
	newest, _ := s.Timing()
	if newest.Seq != MaxTimingChanges+2 || len(s.TimingChanges) != MaxTimingChanges {
		t.Errorf("%d changes, the newest is %+v", len(s.TimingChanges), newest)
	}
	if _, err := tryApply(t, s, set(newest.Seq)); !errors.Is(err, ErrInvalid) {
		t.Errorf("a change that was decided for an earlier level: %v", err)
	}
	data, err := s.Encode()
	if err != nil || !strings.Contains(string(data), `"version":4`) {
		t.Fatalf("an older binary would accept the snapshot: %.40s, %v", data, err)
	}
	if back, err := Decode(data); err != nil || !reflect.DeepEqual(back.TimingChanges, s.TimingChanges) {
		t.Errorf("decoded as %+v, %v", back, err)
	}
}
