package state

import "testing"

func TestNameOfRemovedNode(t *testing.T) {
	s := &State{
		Nodes:     map[string]Node{"c": {ID: "c", Name: "renamed"}},
		Failovers: []Failover{{Node: "b", Name: "n2", Was: "a", WasName: "n1"}, {Node: "c", Name: "n3", Was: "b"}},
	}
	for id, want := range map[string]string{"a": "n1", "b": "n2", "c": "renamed", "d": "", "": ""} {
		if got := s.NameOf(id); got != want {
			t.Errorf("node %q is called %q, want %q", id, got, want)
		}
	}
}
