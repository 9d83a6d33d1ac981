package database

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// alternating is a node whose path is a link, which a job switches between two files.
type alternating struct {
	*testNode
	blue, green string
}

// newAlternating returns a node whose link leads to blue, which does not exist yet. green has row 77.
func newAlternating(t *testing.T) alternating {
	t.Helper()
	a := alternating{testNode: newTestNode(t), blue: filepath.Join(t.TempDir(), "blue.db"), green: otherDatabase(t, "wal")}
	a.d.MayBeLink = true
	a.switchTo(a.blue)
	return a
}

// leadWithRows runs a single voter on blue. Rows 1 to 3 are only in the WAL and the log, and the application stays connected.
func (a alternating) leadWithRows() (app *dbtest.Application, stop func()) {
	a.t.Helper()
	dbtest.CreateTable(a.t, a.path)
	stop = a.lead(1)
	app = dbtest.NewApplication(a.t, a.path)
	app.Insert(1, 2, 3)
	a.reach(4)
	return app, stop
}

func (a alternating) switchTo(file string) {
	a.t.Helper()
	testenv.Must(a.t, os.Symlink(file, a.path+".next"))
	testenv.Must(a.t, os.Rename(a.path+".next", a.path))
}

// publish switches the link, and waits until the single voter has logged that file's content.
func (a alternating) publish(file string) {
	a.t.Helper()
	last := a.d.TXLog.Last("app")
	former, err := os.Readlink(a.path)
	testenv.Must(a.t, err)
	a.switchTo(file)
	a.until("the capture of "+file, func() bool {
		// An idle capture checks its path only once a minute, unless the WAL changes. The WAL may be gone already.
		_ = os.Chtimes(former+"-wal", time.Time{}, time.Now())
		return a.d.TXLog.Last("app").TXID > last.TXID && a.status().State == api.StatePrimary
	})
}

func wantWAL(t *testing.T, file string, want bool) {
	t.Helper()
	for _, suffix := range []string{"-wal", "-shm"} {
		if _, err := os.Stat(file + suffix); (err == nil) != want {
			t.Errorf("%s exists = %t, want %t", file+suffix, err == nil, want)
		}
	}
}

func wantWritable(t *testing.T, file string, want bool) {
	t.Helper()
	if out := dbtest.TrySQLite(file, "CREATE TABLE later(a)"); strings.Contains(out, "readonly") == want {
		t.Errorf("a write to %s gives %q, want writable = %t", file, out, want)
	}
}

func TestFileThatIsRebuiltBehindALinkGetsNoOldWAL(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	a := newAlternating(t)
	app, _ := a.leadWithRows()
	app.Quit()
	a.publish(a.green)
	wantWAL(t, a.blue, false)
	dbtest.WantRows(t, a.blue, "1 2 3")
	wantWritable(t, a.blue, false) // an application may still use that path

	rebuilt := otherDatabase(t, "wal")
	dbtest.SQLite(t, rebuilt, "UPDATE t SET a = 88")
	dbtest.Run(t, "mv", rebuilt, a.blue)
	a.publish(a.blue)
	dbtest.WantRows(t, a.path, "88")

	wantWAL(t, a.green, false)
	a.publish(a.green) // the link returns to a file that has not changed
	dbtest.WantRows(t, a.path, "77")
	wantWritable(t, a.path, true)
}

func TestApplicationRemovesTheWALOfTheFileThatItHasOpen(t *testing.T) {
	t.Parallel()
	a := newAlternating(t)
	app, _ := a.leadWithRows()
	a.publish(a.green)
	wantWAL(t, a.blue, true)
	if out := app.Run("INSERT INTO t VALUES(4);"); !strings.Contains(out, "readonly") {
		t.Errorf("a write to the former file gives %q", out)
	}
	dbtest.WantOutput(t, app.Run("SELECT sum(a) FROM t;"), "6")
	app.Quit()
	wantWAL(t, a.blue, false)
	dbtest.WantRows(t, a.blue, "1 2 3")
}

// A process loses its POSIX locks on a file when it closes any descriptor of that file, as after copying it for a backup.
func TestApplicationWithoutLocksLosesNoCommitBehindAChangedLink(t *testing.T) {
	t.Parallel()
	for name, copied := range map[string][]string{"main file": {""}, "wal-index": {"-shm"}, "all files": {"", "-wal", "-shm"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := newAlternating(t)
			app, stop := a.leadWithRows()
			stop()
			for _, suffix := range copied {
				dbtest.WantOutput(t, app.Run("SELECT length(readfile('"+a.blue+suffix+"')) > 0;"), "1")
			}
			a.switchTo(a.green)
			testenv.Must(t, a.d.SoleWAL.Empty(t.Context())) // the node stops before it has noticed the change
			testenv.Must(t, a.d.Close(t.Context()))
			wantWAL(t, a.blue, name != "all files") // either remaining lock shows the application
			want := "1 2 3"
			if failure := app.Run("INSERT INTO t VALUES(4);"); failure == "" {
				want = "1 2 3 4"
			}
			app.Kill()
			dbtest.WantRows(t, a.blue, want)
		})
	}
}

// Each case changes the link of a single voter whose capture has ended, and lets the node close the former file.
func TestWALBehindAChangedLink(t *testing.T) {
	t.Parallel()
	accept := func(a alternating) { testenv.Must(a.t, a.d.AcceptReplacement(a.t.Context())) }
	unloggedCommit := func(a alternating) { dbtest.SQLite(a.t, a.blue, "INSERT INTO t VALUES(4)") }
	for name, c := range map[string]struct {
		do                    func(alternating)
		wal, fenced           bool
		rows, quarantinedRows string
	}{
		"unlogged commit": {fenced: true, rows: "1 2 3 4", quarantinedRows: "1 2 3 4", do: func(a alternating) {
			unloggedCommit(a)
			accept(a)
		}},
		"quarantine fails": {wal: true, fenced: true, rows: "1 2 3 4", do: func(a alternating) {
			unloggedCommit(a)
			testenv.Must(a.t, os.WriteFile(a.d.Quarantine.Path, nil, 0o600))
			accept(a)
			testenv.Must(a.t, os.Remove(a.d.Quarantine.Path))
		}},
		"link returns before the close": {wal: true, fenced: true, rows: "1 2 3", do: func(a alternating) {
			accept(a)
			a.switchTo(a.blue)
		}},
		"new file does not exist yet": {fenced: true, rows: "1 2 3", do: func(a alternating) {
			testenv.Must(a.t, os.Remove(a.green))
			accept(a)
		}},
		"link is missing": {wal: true, rows: "1 2 3", do: func(a alternating) {
			testenv.Must(a.t, os.Remove(a.path))
			accept(a)
		}},
		"node stops before it notices": {rows: "1 2 3", do: func(a alternating) {
			testenv.Must(a.t, a.d.SoleWAL.Empty(a.t.Context()))
		}},
		"primary with other voters": {fenced: true, rows: "1 2 3", quarantinedRows: "1 2 3", do: func(a alternating) {
			testenv.Must(a.t, a.d.Fence(a.t.Context()))
		}},
		"guard has revoked the wal-index": {fenced: true, rows: "1 2 3", quarantinedRows: "1 2 3", do: func(a alternating) {
			testenv.Must(a.t, sqlitefile.RevokeIndex(a.d.File.Shm(), a.d.File.Index()))
			testenv.Must(a.t, a.d.Fence(a.t.Context()))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := newAlternating(t)
			app, stop := a.leadWithRows()
			app.Quit()
			stop()
			a.switchTo(a.green)
			c.do(a)
			testenv.Must(t, a.d.Close(t.Context()))
			wantWAL(t, a.blue, c.wal)
			dbtest.WantRows(t, a.blue, c.rows)
			wantWritable(t, a.blue, !c.fenced)
			a.wantQuarantined(c.quarantinedRows)
		})
	}
}

func TestWALOfAJobsNewFileIsNotRemoved(t *testing.T) {
	t.Parallel()
	a := newAlternating(t)
	app, stop := a.leadWithRows()
	app.Quit()
	stop()
	a.switchTo(a.green)
	testenv.Must(t, a.d.AcceptReplacement(t.Context()))
	dbtest.Run(t, "rm", a.blue, a.blue+"-wal", a.blue+"-shm")
	dbtest.CreateTable(t, a.blue)
	job := dbtest.NewApplication(t, a.blue)
	job.Insert(88)
	testenv.Must(t, a.d.Close(t.Context()))
	job.Kill()
	dbtest.WantRows(t, a.blue, "88")
}

// The link leaves and returns, and the node has removed the WAL in between without opening the other file.
func TestSoleVoterContinuesWithAFileWhoseWALItHasRemoved(t *testing.T) {
	t.Parallel()
	a := newAlternating(t)
	app, stop := a.leadWithRows()
	stop()
	app.Insert(4)
	app.Quit()
	a.switchTo(a.green)
	testenv.Must(t, a.d.SoleWAL.Empty(t.Context()))
	testenv.Must(t, a.d.SoleWAL.StampRemaining())
	a.restart()
	wantWAL(t, a.blue, false)
	a.switchTo(a.blue)
	a.lead(2)
	a.reach(5)
	dbtest.WantRows(t, a.path, "1 2 3 4")
	dbtest.WantOutput(t, a.status().Warning, "")
}

func TestFollowerLeavesAFencedFileWithoutAWALBehindAChangedLink(t *testing.T) {
	t.Parallel()
	primary, _, app, _ := followed(t)
	a := newAlternating(t)
	a.follow(primary, 1, timelineOf(), primary.reach(4))
	app.Insert(4)
	a.follow(primary, 1, timelineOf(), primary.reach(5))
	a.switchTo(a.green)
	app.Insert(5)
	a.follow(primary, 1, timelineOf(), primary.reach(6))
	wantWAL(t, a.blue, false)
	dbtest.WantRows(t, a.blue, "1 2 3 4")
	wantWritable(t, a.blue, false)

	a.switchTo(a.blue)
	app.Insert(6)
	a.follow(primary, 1, timelineOf(), primary.reach(7))
	dbtest.WantRows(t, a.blue, "1 2 3 4 5 6")
	wantWAL(t, a.green, false)
}

// A checkpoint would mix the old pages into the job's new database.
func TestOverwrittenFileBehindAChangedLinkIsNotCheckpointed(t *testing.T) {
	t.Parallel()
	for _, moment := range []string{"before the fence", "after the fence", "after an application's checkpoint", "on a follower"} {
		t.Run(moment, func(t *testing.T) {
			t.Parallel()
			a := newAlternating(t)
			if moment == "on a follower" {
				primary, _, app, _ := followed(t)
				a.follow(primary, 1, timelineOf(), primary.reach(4))
				app.Insert(4)
				a.follow(primary, 1, timelineOf(), primary.reach(5))
			} else {
				app, stop := a.leadWithRows()
				stop()
				if moment == "after an application's checkpoint" {
					app.Run("PRAGMA wal_checkpoint;")
				}
				app.Quit()
			}
			a.switchTo(a.green)
			if moment == "after the fence" {
				testenv.Must(t, a.d.AcceptReplacement(t.Context()))
			}
			rebuilt := otherDatabase(t, "wal")
			dbtest.Run(t, "cp", rebuilt, a.blue)
			testenv.Must(t, os.Chtimes(a.blue, time.Time{}, time.Now().Add(time.Second))) // timestamps advance in ticks
			switch moment {
			case "on a follower":
				testenv.Must(t, a.d.Fence(t.Context()))
			case "before the fence", "after an application's checkpoint":
				testenv.Must(t, a.d.AcceptReplacement(t.Context()))
			}
			testenv.Must(t, a.d.Close(t.Context()))
			dbtest.Run(t, "cmp", rebuilt, a.blue)
		})
	}
}
