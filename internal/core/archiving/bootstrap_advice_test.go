package archiving

import (
	"strings"
	"testing"
)

// The archive can still list one member after a second has joined and failed.
func TestRefusalAdvisesNoJoinWithoutPrimary(t *testing.T) {
	for _, noPrimary := range []bool{false, true} {
		err := &ClusterAliveError{Members: []string{"n1:7400"}, alone: true, noPrimary: noPrimary}
		if advised := strings.Contains(err.Error(), "lsnode join"); advised == noPrimary {
			t.Errorf("noPrimary = %t: got %q, want a join to be advised only with a primary", noPrimary, err)
		}
	}
}

// A copy of the archive lists production's hosts, so a rehearsal gets this refusal too.
func TestRefusalNamesThePageOnRehearsals(t *testing.T) {
	for _, alone := range []bool{false, true} {
		err := &ClusterAliveError{Members: []string{"n1:7400"}, alone: alone}
		if !strings.Contains(err.Error(), `"Rehearse a recovery" in docs/reference/recovery.md`) {
			t.Errorf("the refusal does not name the page: %v", err)
		}
	}
}
