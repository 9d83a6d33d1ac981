package proctree

import "testing"

func TestGroupZeroHasStartedNoProcess(t *testing.T) {
	if got := List().StartedBy(0); len(got) > 0 {
		t.Errorf("got %d processes", len(got))
	}
}
