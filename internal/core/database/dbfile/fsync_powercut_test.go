package dbfile

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/capture"
)

// unsyncedApplication writes to a primary's database with synchronous=OFF, so that only lsnode's fsyncs reach the disk.
type unsyncedApplication struct {
	*loggedWAL
	rows       []string
	confirmed  string    // the rows that must survive
	onDisk     fileImage // the content at each file's last fsync
	mainFsyncs int
	// during holds steps that run once, when the fsync of the file with the key's suffix has started.
	during map[string]string
}

func newUnsyncedApplication(t *testing.T) *unsyncedApplication {
	a := &unsyncedApplication{loggedWAL: newLoggedWAL(t), rows: []string{"1", "2", "3"}, during: map[string]string{}}
	t.Cleanup(func() { a.Capture.capture.Store(nil) })
	onFsync(t, a.Path, func(f *os.File) {
		suffix := strings.TrimPrefix(f.Name(), a.Path)
		steps := a.during[suffix]
		delete(a.during, suffix)
		// Assume the worst: the WAL's fsync covers a concurrent restart, and the main file's misses a concurrent checkpoint.
		if f == a.File.Main() {
			a.onDisk.main = a.image().main
			a.mainFsyncs++
			a.run(steps)
		} else {
			a.run(steps)
			a.onDisk.wal = a.image().wal
		}
	})
	a.run("recapture sync")
	return a
}

// run performs steps that are separated by spaces. A word in capitals is the mode of a checkpoint.
func (a *unsyncedApplication) run(steps string) {
	for step := range strings.FieldsSeq(steps) {
		switch step {
		case "commit":
			row := fmt.Sprint(len(a.rows) + 1)
			a.exec("INSERT INTO t VALUES(" + row + ")")
			a.rows = append(a.rows, row)
		case "other": // a commit that leaves the pages of table t alone
			a.exec("INSERT INTO u VALUES(1)")
		case "sync":
			before := strings.Join(a.rows, " ")
			testenv.Must(a.t, a.SyncFiles(a.t.Context()))
			a.confirmed = before
		case "recapture": // SyncFiles uses only the capture's identity
			a.Capture.capture.Store(new(capture.Capture))
		case "follow":
			a.Capture.capture.Store(nil)
		default:
			a.exec("PRAGMA wal_checkpoint(" + step + ")")
		}
	}
}

// cutPower checks that the confirmed rows survive, whichever unsynced writes have reached the disk.
func (a *unsyncedApplication) cutPower() {
	written := a.image()
	for _, main := range []string{a.onDisk.main, written.main} {
		for _, wal := range []string{a.onDisk.wal, written.wal} {
			if got := (fileImage{main, wal}).rows(a.t); !strings.HasPrefix(got, a.confirmed) {
				a.t.Errorf("a power failure can leave the rows %q, although %q are confirmed", got, a.confirmed)
			}
		}
	}
}

func TestSyncedCommitsSurviveAPowerFailureAroundCheckpoints(t *testing.T) {
	for name, c := range map[string]struct{ steps, duringWAL, duringMain string }{
		"no checkpoint":                  {steps: "commit sync commit sync other"},
		"after a checkpoint":             {steps: "commit PASSIVE sync"},
		"restart after the sync":         {steps: "commit PASSIVE sync other"},
		"restart before the sync":        {steps: "commit RESTART other sync"},
		"truncation before the sync":     {steps: "commit TRUNCATE sync"},
		"commit after a truncation":      {steps: "commit TRUNCATE sync commit sync"},
		"checkpoints of equal length":    {steps: "RESTART commit PASSIVE sync commit PASSIVE sync other"},
		"restart during the WAL's fsync": {steps: "commit sync", duringWAL: "RESTART other"},
		"truncation during that fsync":   {steps: "commit sync", duringWAL: "TRUNCATE"},
		"checkpoint during main's fsync": {steps: "RESTART commit sync sync other", duringMain: "PASSIVE"},
		"restart during main's fsync":    {steps: "RESTART commit sync sync", duringMain: "RESTART other"},
	} {
		t.Run(name, func(t *testing.T) {
			a := newUnsyncedApplication(t)
			a.during["-wal"], a.during[""] = c.duringWAL, c.duringMain
			a.run(c.steps)
			a.cutPower()
		})
	}
}

func TestPrimaryFsyncsItsMainFileOnlyIfItMayHaveChanged(t *testing.T) {
	a := newUnsyncedApplication(t)
	for _, c := range []struct {
		steps string
		want  int
	}{
		{"commit sync commit sync", 0},
		{"PASSIVE sync sync", 1},
		{"commit sync commit sync", 1}, // the first commit restarts the WAL
		{"recapture sync sync", 1},
		{"follow sync sync", 2},
	} {
		a.mainFsyncs = 0
		if a.run(c.steps); a.mainFsyncs != c.want {
			t.Errorf("%s: %d fsyncs of the main file, want %d", c.steps, a.mainFsyncs, c.want)
		}
	}
}
