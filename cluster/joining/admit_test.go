package joining

import (
	"strings"
	"testing"
)

// The error for an address conflict suggests --advertise. It suggests removing the other member only if
// that is not the responding node.
func TestSameAddress(t *testing.T) {
	for _, here := range []bool{true, false} {
		got := addressConflictError("172.17.0.2:7400", "n1", here).Error()
		if !strings.Contains(got, "--advertise HOST:PORT") || strings.Contains(got, "lsnode remove n1") == here {
			t.Errorf("%v: %s", here, got)
		}
	}
}
