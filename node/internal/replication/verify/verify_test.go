package verify

import (
	"testing"

	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
)

// Two verifications of one database that poll in turn each keep their own scan.
func TestConcurrentDeepChecks(t *testing.T) {
	v := New(nil, nil)
	defer v.Close()
	d := &database.Database{Database: &dbfile.Database{Name: "app", Progress: dbfile.NewProgress(), Shared: &dbfile.Shared{}}}
	a, b := v.startDeepCheck(d, "a"), v.startDeepCheck(d, "b")
	if a == b || v.startDeepCheck(d, "a") != a || v.startDeepCheck(d, "b") != b {
		t.Error("a poll did not find the scan of its verification")
	}
}
