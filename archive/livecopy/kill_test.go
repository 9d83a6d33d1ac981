package livecopy

import (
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
)

// TestMain also runs the process that follows and is killed.
func TestMain(m *testing.M) {
	if path := os.Getenv("FOLLOW_TEST_COPY"); path != "" {
		st, err := dir.New(os.Getenv("FOLLOW_TEST_ARCHIVE"), nil)
		if err == nil {
			log := slog.New(slog.NewTextHandler(os.Stderr, nil))
			err = New(Config{Path: path, Places: []Place{placeOf(st)}, Interval: time.Millisecond, Logger: log}).Run(context.Background())
		}
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// A reader never sees a torn state, and never goes back, however often the process is killed that follows.
// What it has left is taken up, and comes to the newest state.
func TestFollowKilled(t *testing.T) {
	archive := t.TempDir()
	st, err := dir.New(archive, nil)
	must(t, err)
	w := newWorld(t, st)
	path := filepath.Join(t.TempDir(), "copy.db")
	first := follow(t, path, w.places()...)
	first.reaches(w)
	must(t, first.end())

	rounds := 8
	if os.Getenv("LSNODE_LONG") != "" {
		rounds = 50
	}
	stop, reading := make(chan struct{}), sync.WaitGroup{}
	reading.Go(func() { readOn(t, path, stop) })
	endReading := sync.OnceFunc(func() { close(stop); reading.Wait() })
	defer endReading()
	for range rounds {
		cmd := process(t, path, archive)
		end := time.After(time.Duration(w.rng.Int64N(int64(300 * time.Millisecond))))
		for running := true; running; {
			switch at := len(w.line); w.rng.IntN(12) {
			case 0:
				w.begin(w.epoch+1, at)
			case 1: // a hole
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
		must(t, cmd.Process.Kill())
		_ = cmd.Wait() // killed
	}
	last := follow(t, path, w.places()...)
	last.reaches(w)
	endReading() // a read that is under way keeps the last pages in the WAL, and only the file is compared
	must(t, last.end())
	w.equals(path)
}

// process follows in a process of its own.
func process(t *testing.T, path, archive string) *exec.Cmd {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "FOLLOW_TEST_COPY="+path, "FOLLOW_TEST_ARCHIVE="+archive)
	cmd.Stderr = t.Output()
	must(t, cmd.Start())
	return cmd
}

// A process is killed that had more than was recorded, and the history of the database goes another way before
// it is started again: nothing stays of what is lost.
func TestFollowKilledBeforeALoss(t *testing.T) {
	archive := t.TempDir()
	st, err := dir.New(archive, nil)
	must(t, err)
	w := newWorld(t, st)
	path := filepath.Join(t.TempDir(), "copy.db")
	first := follow(t, path, w.places()...)
	first.reaches(w)
	must(t, first.end())
	w.step()
	w.commit(1, "INSERT INTO note VALUES('lost')") // on a page that nothing else changes
	w.archive(layout.LevelRaw, 3)
	cmd := process(t, path, archive)
	for seen(t, path) != w.n {
		time.Sleep(time.Millisecond)
	}
	must(t, cmd.Process.Kill())
	_ = cmd.Wait() // killed
	w.begin(2, 2)
	w.step()
	last := follow(t, path, w.places()...)
	last.reaches(w)
	must(t, last.end())
	w.equals(path)
}

// A process was killed, and only a place answers to which nothing is archived any more: nobody goes back to that.
func TestFollowKilledThenAnOldPlace(t *testing.T) {
	archive, old := t.TempDir(), t.TempDir()
	st, err := dir.New(archive, nil)
	must(t, err)
	w := newWorld(t, st)
	w.step()
	must(t, os.CopyFS(old, os.DirFS(archive)))
	w.step()
	path := filepath.Join(t.TempDir(), "copy.db")
	first := follow(t, path, w.places()...)
	first.reaches(w)
	must(t, first.end())
	w.step()
	cmd := process(t, path, archive)
	for seen(t, path) != w.n {
		time.Sleep(time.Millisecond)
	}
	must(t, cmd.Process.Kill())
	_ = cmd.Wait() // killed
	behind, err := dir.New(old, nil)
	must(t, err)
	f := follow(t, path, placeOf(behind))
	for !errors.Is(f.Status().Places[0].Err, ErrBehind) {
		<-f.Changed()
	}
	must(t, f.end())
	if n := seen(t, path); n != w.n {
		t.Errorf("readers see commit %d after %d", n, w.n)
	}
	follow(t, path, placeOf(behind), placeOf(st)).reaches(w)
}

// readOn reads a copy on one connection, and now and then on a new one.
func readOn(t *testing.T, path string, stop <-chan struct{}) {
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
