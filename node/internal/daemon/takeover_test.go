package daemon

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// archiveRow commits a row and waits for a successful archived sync. A restore must then equal the database.
func (k *testArchive) archiveRow(n *testNode, cfg Config, row int) {
	k.t.Helper()
	n.waitFor("a term as primary", func() bool { return n.metric(`lsnode_database_state{database="app",state="primary"}`) == 1 })
	dbtest.SQLite(k.t, cfg.Databases[0].Path, fmt.Sprintf("INSERT INTO t VALUES(%d)", row))
	n.waitFor("an archived sync", func() bool { return n.node.Load().Archived(k.t.Context(), "app") == nil })
	got, err := restore.NewSource(k.store, "app").Test(k.t.Context(), restore.Options{})
	if want := n.node.Load().shared.TXLog.Last("app"); err != nil || got.Position.Checksum != want.Checksum {
		k.t.Fatalf("row %d: restored %s, want %s: %v", row, got.Position, want, err)
	}
}

// runOnce starts a node, archives a row and stops the node.
func (k *testArchive) runOnce(cfg Config, row int) {
	k.t.Helper()
	n := start(k.t, cfg)
	k.archiveRow(n, cfg, row)
	n.stop()
}

func (r *testNode) awaitLockedOut() {
	r.t.Helper()
	r.stopMayFail = true // it cannot archive its last commits
	r.waitFor("a refusal", func() bool {
		n := r.node.Load()
		if n == nil {
			return false
		}
		err := n.Archived(r.t.Context(), "app")
		if err == nil {
			r.t.Fatal("an archived sync succeeded")
		}
		return errors.Is(err, owner.ErrOutlived) || errors.Is(err, owner.ErrForeign)
	})
}

func TestResetToImageContinuesAboveArchive(t *testing.T) {
	virtualtest.Run(t, testResetToImageContinuesAboveArchive)
}

func testResetToImageContinuesAboveArchive(t *testing.T) {
	testenv.Extended(t, "restarts a node several times")
	k := newTestArchive(t)
	cfg := k.config()
	home, image := filepath.Dir(cfg.DataDir), filepath.Join(t.TempDir(), "image")
	dbtest.CreateTable(t, cfg.Databases[0].Path)
	k.runOnce(cfg, 1)
	testenv.Must(t, exec.Command("cp", "-a", home, image).Run())
	k.runOnce(cfg, 2)
	for row := 3; row <= 4; row++ { // first in the archive's epoch, then below it
		testenv.Must(t, errors.Join(os.RemoveAll(home), exec.Command("cp", "-a", image, home).Run()))
		k.runOnce(cfg, row)
	}
}

func TestCopyBesideRunningNodeNeverTakesArchive(t *testing.T) {
	virtualtest.Run(t, testCopyBesideRunningNodeNeverTakesArchive)
}

func testCopyBesideRunningNodeNeverTakesArchive(t *testing.T) {
	testenv.Extended(t, "restarts a node several times")
	k := newTestArchive(t)
	cfg, clone := k.config(), k.config()
	dbtest.CreateTable(t, cfg.Databases[0].Path)
	k.runOnce(cfg, 1)
	testenv.Must(t, exec.Command("cp", "-aT", filepath.Dir(cfg.DataDir), filepath.Dir(clone.DataDir)).Run())
	n := start(t, cfg) // at an address that the copy does not know
	k.archiveRow(n, cfg, 2)
	for range 2 { // the second start has a higher epoch than the original
		c := start(t, clone)
		c.awaitLockedOut()
		c.stop()
	}
	k.archiveRow(n, cfg, 3)
}

func TestAdoptGivesArchiveBack(t *testing.T) { virtualtest.Run(t, testAdoptGivesArchiveBack) }

func testAdoptGivesArchiveBack(t *testing.T) {
	testenv.Extended(t, "starts two clusters")
	for _, withToken := range []bool{true, false} {
		k := newTestArchive(t)
		cfg, spare := k.config(), k.config()
		dbtest.CreateTable(t, cfg.Databases[0].Path)
		n := start(t, cfg)
		k.archiveRow(n, cfg, 1)
		if spare.Adopt = true; !withToken {
			spare.Token = ""
		}
		s := start(t, spare)
		k.archiveRow(s, spare, 2)
		time.Sleep(time.Second) // virtual; the node acts on the flag in the background
		s.stop()
		dbtest.SQLite(t, cfg.Databases[0].Path, "INSERT INTO t VALUES(3)")
		n.awaitLockedOut()
		n.stop()
		cfg.Adopt = true
		k.runOnce(cfg, 4)
		for _, spare.Adopt = range []bool{true, false} { // a leftover flag has no effect
			s = start(t, spare)
			s.awaitLockedOut()
			time.Sleep(5 * time.Second)
			s.awaitLockedOut()
			s.stop()
		}
		spare.Adopt = true
		k.runOnce(spare, 5)
	}
}
