package verify

import (
	"testing"

	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
)

// Concurrent verifications of one database get separate scans for damaged pages. Polling again returns the same
// scan instead of starting another.
func TestConcurrentDeepChecks(t *testing.T) {
	v := New(nil, nil)
	defer v.Close()
	d := &database.Database{Database: &dbfile.Database{Name: "app", Progress: dbfile.NewProgress(), Shared: &dbfile.Shared{}}}
	a, b := v.startDeepCheck(d, "a"), v.startDeepCheck(d, "b")
	if a == b || v.startDeepCheck(d, "a") != a || v.startDeepCheck(d, "b") != b {
		t.Error("a poll did not find the scan of its verification")
	}
}
