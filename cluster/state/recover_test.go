package state

import (
	"errors"
	"reflect"
	"testing"
)

func TestRecover(t *testing.T) {
	s := New()
	s.ClusterID, s.Epoch, s.Candidate = "c", 7, "b"
	s.Nodes = map[string]Node{"a": {ID: "a", Name: "n1"}, "b": {ID: "b", Name: "n2"}}
	s.Dropped = map[string]Node{"z": {ID: "z", Name: "n9"}}
	s.History = []Term{{Epoch: 5, Node: "b"}}
	next, err := s.Recover("a", 2_000_017)
	if err != nil {
		t.Fatal(err)
	}
	want := s.clone()
	want.Nodes = map[string]Node{"a": {ID: "a", Name: "n1"}}
	want.Dropped = map[string]Node{"b": {ID: "b", Name: "n2"}, "z": {ID: "z", Name: "n9"}}
	want.Epoch, want.Recovered, want.Candidate = 3_090_700, 3_090_700, ""
	if !reflect.DeepEqual(next, want) {
		t.Errorf("got %+v, want %+v", next, want)
	}
	if len(s.Nodes) != 2 || len(s.Dropped) != 1 {
		t.Errorf("the state before has changed: %+v", s)
	}
	// A node that recovery dropped from the cluster is removed from State.Dropped when it rejoins.
	if err := next.putNode(Node{ID: "b", Name: "n2", Address: "b:1"}); err != nil || len(next.Dropped) != 1 {
		t.Errorf("%v, %+v", err, next.Dropped)
	}
	if _, err := s.Recover("c", 0); !errors.Is(err, ErrUnknownNode) {
		t.Errorf("a node that is no member: %v", err)
	}
}

// An archive locks out a superseded cluster by its first epoch. A recovery raises that cluster's epochs above the
// lockout, so the first epoch must not follow the trimmed history.
func TestFirstEpochOutlastsHistory(t *testing.T) {
	s := New()
	s.Nodes = map[string]Node{"a": {ID: "a", Name: "n1"}}
	elect := func(known uint64) {
		t.Helper()
		if err := errors.Join(s.candidacy(Candidacy{Node: "a"}), s.promote(Promote{Epoch: s.Epoch, Node: "a", FirstEpoch: known})); err != nil {
			t.Fatal(err)
		}
	}
	elect(0)
	s.FirstEpoch = 0 // as written by an older binary
	s, err := s.Recover("a", 0)
	if err != nil {
		t.Fatal(err)
	}
	for range MaxHistory + 1 {
		elect(0)
	}
	snapshot, err := s.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if s, err = Decode(snapshot); err != nil || s.History[0].Epoch < epochStep || s.Began() != 1 {
		t.Fatalf("began in epoch %d with a history from epoch %d: %v", s.Began(), s.History[0].Epoch, err)
	}
	s.FirstEpoch = 0
	if elect(1); s.Began() != 1 {
		t.Errorf("began in epoch %d after the candidate reported epoch 1", s.Began())
	}
}
