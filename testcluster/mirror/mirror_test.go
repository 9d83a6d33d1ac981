package mirror_test

import (
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/mirror"
)

// Applying an event whose ID is not a bookmark (an encoded commit position) leaves the mirror's position
// unchanged.
func TestApplyWithoutBookmark(t *testing.T) {
	for _, id := range []string{"", "start", "a-b"} {
		m := mirror.New("app")
		if err := m.Apply(api.Change{ID: id}); err != nil || !m.At().IsZero() {
			t.Errorf("ID %q: position %v, %v", id, m.At(), err)
		}
	}
}
