package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestLinkedFileIsNotReplicatedTwice(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		app := filepath.Join(dir, "app.db")
		dbtest.CreateTable(t, app)
		n := start(t, Config{Name: "n1", DataDir: t.TempDir(), DBDir: dir, Embedded: true})
		n.waitFor("the database is served", func() bool { return n.state("app").Served() })
		testenv.Must(t, os.Link(app, filepath.Join(dir, "twin.db")))
		n.waitFor("the refusal", func() bool { return strings.Contains(n.database("twin").Error, "it is the file of database app") })
		if n.node.Load().cluster.State().IsRegistered("twin") {
			t.Error("the link was registered")
		}
	})
}

// A suspension waits for an open transaction. Its commit to a replaced file must end the term as at any other time.
func TestPrimaryStepsDownIfItsFileIsReplacedDuringASuspension(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newTrio(t)
		old, other := w.primary(), filepath.Join(t.TempDir(), "other.db")
		dbtest.CreateTable(t, other)
		app := dbtest.NewApplication(t, old.path)
		dbtest.WantOutput(t, app.Run("BEGIN IMMEDIATE; INSERT INTO t VALUES(1);"), "")
		suspended := make(chan func(), 1)
		go func() { suspended <- old.node.Load().databases.Known("app").Suspend(t.Context()) }()
		time.Sleep(dbtest.Briefly) // The suspension waits for the write lock.
		testenv.Must(t, os.Rename(other, old.path))
		app.Run("COMMIT;")
		app.Kill()
		resume := <-suspended
		defer resume()
		w.primary(old)
	})
}
