package joining

import (
	"strings"
	"testing"
)

// TestSameAddress checks the error that a node gets for joining with an existing member's address. The error
// must suggest --advertise. It must also suggest removing that member in case it is dead, unless that member is
// itself handling the join.
func TestSameAddress(t *testing.T) {
	for _, here := range []bool{true, false} {
		got := addressConflictError("172.17.0.2:7400", "n1", here).Error()
		if !strings.Contains(got, "--advertise HOST:PORT") || strings.Contains(got, "lsnode remove n1") == here {
			t.Errorf("%v: %s", here, got)
		}
	}
}
