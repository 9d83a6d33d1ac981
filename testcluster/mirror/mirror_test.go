package mirror_test

import (
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/mirror"
)

// TestApplyWithoutBookmark checks that a change event is accepted even if its ID is not a valid bookmark. Such
// an event must not set the consumer's position.
func TestApplyWithoutBookmark(t *testing.T) {
	for _, id := range []string{"", "start", "a-b"} {
		m := mirror.New("app")
		if err := m.Apply(api.Change{ID: id}); err != nil || !m.At().IsZero() {
			t.Errorf("ID %q: position %v, %v", id, m.At(), err)
		}
	}
}
