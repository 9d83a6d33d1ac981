package database

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

func TestReplicaIsCreatedAtTheLinksTarget(t *testing.T) {
	t.Parallel()
	primary, _, _, _ := followed(t)
	for _, foreign := range []bool{false, true} {
		s, target := newTestNode(t), filepath.Join(t.TempDir(), "data.db")
		testenv.Must(t, os.Symlink(target, s.path))
		testenv.Must(t, s.d.CreatePlaceholder())
		if _, err := os.Stat(target); err == nil {
			t.Fatal("a link that the operator has not named was followed")
		}
		if s.d.MayBeLink, s.d.Replace = true, foreign; foreign {
			dbtest.SQLite(t, target, "CREATE TABLE t(a); INSERT INTO t VALUES(9)")
		}
		s.following(primary, 1, timelineOf(), func(*Follower) {
			s.until("stream", func() bool { return s.status().State == "streaming" })
		})
		dbtest.WantRows(t, target, "1 2 3")
		testenv.Must(t, os.Remove(s.path))
		if _, err := s.d.CheckTampering(t.Context()); err == nil {
			t.Error("the removal of the link went unnoticed")
		}
	}
}

// linked is a primary whose path leads through a link to a directory.
type linked struct {
	*testNode
	link, shared string
	app          *dbtest.Application
	stop         func()
	lockedOut    func() bool
}

// newLinked returns a single voter whose rows 1 to 3 are only in the WAL and the log.
func newLinked(t *testing.T) linked {
	t.Helper()
	l := linked{testNode: newTestNode(t), shared: t.TempDir()}
	l.link = filepath.Join(l.dir, "storage")
	l.path = filepath.Join(l.link, "app.db")
	l.renew()
	l.restart()
	dbtest.CreateTable(t, l.path)
	l.app = dbtest.NewApplication(t, l.path)
	dbtest.NewApplication(t, l.path).Run("BEGIN; SELECT * FROM t;") // prevents checkpoints
	l.lockedOut = l.watchStaleIndexes()
	l.stop = l.lead(1)
	for row := range 3 {
		l.app.Insert(row + 1)
		l.reach(walstream.TXID(row + 2))
	}
	return l
}

// renew creates the link, which fails if the node has put a directory in its place.
func (l linked) renew() { l.t.Helper(); testenv.Must(l.t, os.Symlink(l.shared, l.link)) }

func TestSoleVoterKeepsItsCommitsWhileALinkIsRenewed(t *testing.T) {
	t.Parallel()
	l := newLinked(t)
	testenv.Must(t, os.Remove(l.link))
	l.until("the wait for the link", func() bool { return strings.Contains(l.status().Error, l.link+" is missing") })
	if !l.d.AwaitsRestore() {
		t.Error("an application may start, and create its own database")
	}
	if l.lockedOut() {
		t.Error("an application that can still write is reported as locked out")
	}
	l.app.Insert(4)
	l.renew()
	l.reach(5)
	l.app.Insert(5)
	l.reach(6)
	dbtest.WantRows(t, l.path, "1 2 3 4 5")
	dbtest.WantOutput(t, l.status().Warning, "")
	if l.d.AwaitsRestore() {
		t.Error("the application still waits")
	}
}

func TestFormerPrimaryKeepsTheWALBehindAChangedLink(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ relink, lockedOut bool }{
		"removed":                      {},
		"to another directory":         {relink: true},
		"removed during a WAL lockout": {lockedOut: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLinked(t)
			l.stop()
			if c.lockedOut {
				testenv.Must(t, os.Remove(l.path+"-shm"))
				testenv.Must(t, l.d.Fence(t.Context()))
			}
			testenv.Must(t, os.Remove(l.link))
			if c.relink {
				testenv.Must(t, os.Symlink(t.TempDir(), l.link))
			}
			testenv.Must(t, l.d.CloseFenced(t.Context()))
			dbtest.WantRows(t, filepath.Join(l.shared, "app.db"), "1 2 3")
		})
	}
}

func TestNothingIsCreatedInPlaceOfAMissingLink(t *testing.T) {
	t.Parallel()
	l := newLinked(t)
	l.stop()
	l.close()
	testenv.Must(t, os.Remove(l.link))
	l.open()
	l.d.ReserveForRestore()
	_, settleErr := l.settle(timelineOf(), false)
	_, deleteErr := l.d.Delete(t.Context())
	for operation, err := range map[string]error{"settle": settleErr, "delete": deleteErr, "restore": l.d.prepareForReplica()} {
		if err == nil || !strings.Contains(err.Error(), "waiting for a symbolic link") {
			t.Errorf("%s: got error %v", operation, err)
		}
	}
	l.renew()
	testenv.Must(t, l.d.CheckVolume())

	// Without the file, there is nothing to wait for.
	testenv.Must(t, os.Remove(l.path))
	testenv.Must(t, os.Remove(l.link))
	testenv.Must(t, l.d.CreatePlaceholder())
}

func TestOnlyALinkAtThePathItselfIsRecreated(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change    func(alternating)
		recreated bool
	}{
		"link is missing":              {func(alternating) {}, true},
		"file is missing":              {func(a alternating) { testenv.Must(a.t, os.Remove(a.blue)) }, false},
		"volume of the link is absent": {func(a alternating) { a.unmount() }, false},
		"volume of the file is absent": {func(a alternating) {
			(&testNode{t: a.t, d: a.d, dir: filepath.Dir(a.blue)}).unmount()
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := newAlternating(t)
			_, stop := a.leadWithRows()
			stop()
			a.restart()
			testenv.Must(t, os.Remove(a.path))
			c.change(a)
			a.d.RecreateLink()
			if to, _ := os.Readlink(a.path); (to != "") != c.recreated {
				t.Fatalf("the link leads to %q, want recreated = %t", to, c.recreated)
			}
			if c.recreated {
				dbtest.WantRows(t, a.path, "1 2 3")
				if a.d.AwaitsRestore() || a.d.MissedVolume() {
					t.Error("the link still counts as missing")
				}
			}
		})
	}
	t.Run("link to another link", func(t *testing.T) {
		t.Parallel()
		a := newAlternating(t)
		current := filepath.Join(filepath.Dir(a.path), "current.db")
		testenv.Must(t, os.Symlink(a.blue, current))
		a.switchTo("current.db")
		_, stop := a.leadWithRows()
		stop()
		a.restart()
		testenv.Must(t, errors.Join(os.Remove(a.path), os.Remove(current)))
		if a.d.RecreateLink(); a.d.CheckVolume() == nil {
			t.Fatal("the node does not wait for the inner link")
		}
		testenv.Must(t, os.Symlink(a.green, current))
		a.d.RecreateLink()
		dbtest.WantRows(t, a.path, "77")
	})
	t.Run("link to the directory", func(t *testing.T) {
		t.Parallel()
		l := newLinked(t)
		l.stop()
		l.restart()
		testenv.Must(t, os.Remove(l.link))
		l.d.RecreateLink()
		l.renew()
	})
}
