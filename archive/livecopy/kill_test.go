package livecopy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestMain runs a follower instead of the tests if the environment variable FOLLOW_TEST_COPY is set. Tests that
// kill a follower use this to run it in a child process.
func TestMain(m *testing.M) {
	if path := os.Getenv("FOLLOW_TEST_COPY"); path != "" {
		st, err := dir.New(os.Getenv("FOLLOW_TEST_ARCHIVE"), nil)
		if err == nil {
			log := slog.New(slog.NewTextHandler(os.Stderr, nil))
			err = New(Config{Path: path, Destinations: []Destination{placeOf(st)}, Interval: time.Millisecond, Logger: log}).Run(context.Background())
		}
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// However often the follower process is killed, a reader of the replica never sees a partial transaction or
// goes back to an earlier commit. A new follower resumes from the files left behind and reaches the newest
// commit.
func TestFollowKilled(t *testing.T) {
	testenv.Extended(t, "kills a process repeatedly")
	archive := t.TempDir()
	st, err := dir.New(archive, nil)
	testenv.Must(t, err)
	w := newWorld(t, st)
	path := filepath.Join(t.TempDir(), "copy.db")
	first := follow(t, path, w.places()...)
	first.waitForNewest(w)
	testenv.Must(t, first.end())

	rounds := 8
	if os.Getenv("LSNODE_LONG") != "" {
		rounds = 50
	}
	stop, reading := make(chan struct{}), sync.WaitGroup{}
	reading.Go(func() { readUntilStopped(t, path, stop) })
	endReading := sync.OnceFunc(func() { close(stop); reading.Wait() })
	defer endReading()
	for range rounds {
		cmd := startFollowerProcess(t, path, archive)
		end := time.After(time.Duration(w.rng.Int64N(int64(300 * time.Millisecond))))
		for running := true; running; {
			switch at := len(w.timeline); w.rng.IntN(12) {
			case 0:
				w.begin(w.epoch+1, at)
			case 1: // Leave a gap in the archive: commit twice, but upload only a snapshot of the result.
				w.commit(2)
				w.snapshot()
			case 2:
				w.commit(3)
				w.archive(layout.LevelRaw, at+1)
			default:
				w.step()
			}
			select {
			case <-end:
				running = false
			default:
			}
		}
		testenv.Must(t, cmd.Process.Kill())
		_ = cmd.Wait() // the error only reports the kill
	}
	last := follow(t, path, w.places()...)
	last.waitForNewest(w)
	// Stop the goroutine that reads the replica before stopping the follower. Its reads could block the final
	// checkpoint, and the comparison below looks only at the database file, not the WAL.
	endReading()
	testenv.Must(t, last.end())
	w.equals(path)
}

// startFollowerProcess starts a follower in a child process.
func startFollowerProcess(t *testing.T, path, archive string) *exec.Cmd {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "FOLLOW_TEST_COPY="+path, "FOLLOW_TEST_ARCHIVE="+archive)
	cmd.Stderr = t.Output()
	testenv.Must(t, cmd.Start())
	return cmd
}

// A killed follower's replica is ahead of its recorded position, which is no reason for a warning.
func TestFollowKilledReportsNoDamage(t *testing.T) {
	archive := t.TempDir()
	st, err := dir.New(archive, nil)
	testenv.Must(t, err)
	w := newWorld(t, st)
	path := replicaOf(t, w, w.places()...)
	w.step()
	cmd := startFollowerProcess(t, path, archive)
	for visibleCommit(t, path) != w.n {
		time.Sleep(time.Millisecond)
	}
	testenv.Must(t, cmd.Process.Kill())
	_ = cmd.Wait() // the error only reports the kill
	var warnings bytes.Buffer
	log := slog.New(slog.NewTextHandler(&warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
	testenv.Must(t, New(Config{Path: path, Destinations: w.places(), Logger: log}).Promote(t.Context()))
	if w.equals(path); warnings.Len() > 0 {
		t.Errorf("logged %s", &warnings)
	}
}

// A replica must drop commits that the cluster has lost, even after a crash. The process that updates the
// replica applies some commits, and is killed before it saves its position. A failover then discards those
// commits. After a restart, they must be gone from the replica.
func TestFollowKilledBeforeALoss(t *testing.T) {
	archive := t.TempDir()
	st, err := dir.New(archive, nil)
	testenv.Must(t, err)
	w := newWorld(t, st)
	path := filepath.Join(t.TempDir(), "copy.db")
	first := follow(t, path, w.places()...)
	first.waitForNewest(w)
	testenv.Must(t, first.end())
	w.step()
	// Insert a row that a failover will discard. No later commit touches its page, so the row disappears only
	// if the replica really rolls back.
	w.commit(1, "INSERT INTO note VALUES('lost')")
	w.archive(layout.LevelRaw, 3)
	cmd := startFollowerProcess(t, path, archive)
	for visibleCommit(t, path) != w.n {
		time.Sleep(time.Millisecond)
	}
	testenv.Must(t, cmd.Process.Kill())
	_ = cmd.Wait() // the error only reports the kill
	w.begin(2, 2)
	w.step()
	last := follow(t, path, w.places()...)
	last.waitForNewest(w)
	testenv.Must(t, last.end())
	w.equals(path)
}

// A replica must not go back to an older commit if its process is killed and then restarted against an outdated
// archive.
func TestFollowKilledThenAnOldPlace(t *testing.T) {
	archive, old := t.TempDir(), t.TempDir()
	st, err := dir.New(archive, nil)
	testenv.Must(t, err)
	w := newWorld(t, st)
	w.step()
	testenv.Must(t, os.CopyFS(old, os.DirFS(archive)))
	w.step()
	path := filepath.Join(t.TempDir(), "copy.db")
	first := follow(t, path, w.places()...)
	first.waitForNewest(w)
	testenv.Must(t, first.end())
	w.step()
	cmd := startFollowerProcess(t, path, archive)
	for visibleCommit(t, path) != w.n {
		time.Sleep(time.Millisecond)
	}
	testenv.Must(t, cmd.Process.Kill())
	_ = cmd.Wait() // the error only reports the kill
	behind, err := dir.New(old, nil)
	testenv.Must(t, err)
	f := follow(t, path, placeOf(behind))
	for !errors.Is(f.Status().Destinations[0].Err, ErrBehind) {
		<-f.Changed()
	}
	testenv.Must(t, f.end())
	if n := visibleCommit(t, path); n != w.n {
		t.Errorf("readers see commit %d after %d", n, w.n)
	}
	follow(t, path, placeOf(behind), placeOf(st)).waitForNewest(w)
}

// readUntilStopped reads the replica in a loop, reconnecting every 50 reads. It fails the test if a read fails,
// sees a partial transaction, or sees an earlier commit than the previous read.
func readUntilStopped(t *testing.T, path string, stop <-chan struct{}) {
	newest, reads := 0, 0
	for {
		db := reader(t, path)
		for range 50 {
			select {
			case <-stop:
				t.Logf("%d reads, the last one of commit %d", reads, newest)
				_ = db.Close()
				return
			default:
			}
			n, err := read(db)
			if err != nil || n < newest {
				t.Error(errors.Join(err, fmt.Errorf("commit %d after %d", n, newest)))
				_ = db.Close()
				return
			}
			newest, reads = n, reads+1
		}
		_ = db.Close()
	}
}
