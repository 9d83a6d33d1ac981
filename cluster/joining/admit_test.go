package joining

import (
	"strings"
	"testing"
)

// The error for a joining node whose address a member already uses suggests --advertise. It also suggests
// removing that member, unless the member is the node that reports the error.
func TestSameAddress(t *testing.T) {
	for _, here := range []bool{true, false} {
		got := addressConflictError("172.17.0.2:7400", "n1", here).Error()
		if !strings.Contains(got, "--advertise HOST:PORT") || strings.Contains(got, "lsnode remove n1") == here {
			t.Errorf("%v: %s", here, got)
		}
	}
}
