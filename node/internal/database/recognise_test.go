package database

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/database/dbtest"
	"github.com/lsnode/lsnode/walstream"
)

// forget takes away what a node knows of its copy.
func (s *site) forget() {
	s.t.Helper()
	s.close()
	dbtest.Must(s.t, os.RemoveAll(filepath.Join(s.dir, "log")))
	dbtest.Must(s.t, os.RemoveAll(filepath.Join(s.dir, "state")))
	s.open()
}

// A host that comes back without its data dir has its own old copy brought up. A copy of another
// cluster stays as it is.
func TestOldCopyIsRecognised(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	before, err := os.Stat(s.path)
	dbtest.Must(t, err)
	for _, row := range []int{4, 5} { // and so a second time
		s.forget()
		app.Insert(row)
		s.follow(primary, 1, began(), primary.reach(walstream.TXID(row+1)))
	}
	dbtest.WantRows(t, s.path, "1 2 3 4 5")
	if after, err := os.Stat(s.path); err != nil || !os.SameFile(before, after) {
		t.Errorf("the copy was made anew: %v", err)
	}

	another, copied, writer, end := followed(t)
	defer end()
	writer.Insert(7)
	copied.follow(another, 1, began(), another.reach(5))
	copied.forget()
	copied.following(primary, 1, began(), func(*Follower) {
		copied.until("another cluster's copy to be refused", func() bool { return copied.status().State == api.StateRefused })
	})
	dbtest.WantRows(t, copied.path, "1 2 3 7")
}
