package state

import (
	"fmt"
	"testing"
)

func TestOnlyOperatorsBarEphemeralReplicas(t *testing.T) {
	s := New()
	cycle := func(n Node, mayReturn bool) {
		n.Name, n.Address = "name", "host:1"
		for _, c := range []Command{{PutNode: &n}, {RemoveNode: &RemoveNode{ID: n.ID, MayReturn: mayReturn}}} {
			s = s.clone()
			if err := s.apply(c); err != nil {
				t.Fatal(err)
			}
		}
	}
	cycle(Node{ID: "expired", Ephemeral: true}, true)
	cycle(Node{ID: "permanent"}, false)
	if len(s.Barred) > 0 {
		t.Errorf("barred: %v", s.Barred)
	}
	for i := range MaxBarred + 1 {
		cycle(Node{ID: fmt.Sprint(i), Ephemeral: true}, false)
	}
	if len(s.Barred) != MaxBarred || s.IsBarred("0") || !s.IsBarred("1") || !s.IsBarred(fmt.Sprint(MaxBarred)) {
		t.Errorf("%d are barred, starting with %s", len(s.Barred), s.Barred[0])
	}
}

func TestRecoveryForgetsEphemeralReplicas(t *testing.T) {
	s := &State{Nodes: map[string]Node{"a": {ID: "a"}, "b": {ID: "b"}, "e": {ID: "e", Ephemeral: true}}}
	if next, err := s.Recover("a", 0); err != nil || len(next.Dropped) != 1 || next.Dropped["b"].ID == "" {
		t.Errorf("recovered %+v: %v", next, err)
	}
}
