package proclocks

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
)

func TestListMissesNoLockWhileOthersChange(t *testing.T) {
	create := func(name string) *os.File {
		f, err := os.Create(filepath.Join(t.TempDir(), name))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
		return f
	}
	set := func(f *os.File, kind int16, start int64) {
		if err := syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: kind, Start: start, Len: 1}); err != nil {
			t.Error(err)
		}
	}
	const count = 300 // several pages
	held, changing := create("held"), create("changing")
	for i := range int64(count) {
		set(held, syscall.F_WRLCK, 2*i) // adjacent locks would merge
	}
	info, err := held.Stat()
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var churn sync.WaitGroup
	defer churn.Wait()
	defer stop()
	churn.Go(func() {
		for ctx.Err() == nil {
			set(changing, syscall.F_WRLCK, 0)
			set(changing, syscall.F_UNLCK, 0)
		}
	})
	for round := range 50 {
		locks, err := List(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for i := range int64(count) {
			if want := (Lock{"POSIX", os.Getpid(), info.Sys().(*syscall.Stat_t).Ino, 2 * i}); !locks[want] {
				t.Fatalf("reading %d lacks %+v", round, want)
			}
		}
	}
}

func TestListStopsReadingWhenItsContextIsDone(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := List(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("List() = %v, want %v", err, context.Canceled)
	}
}
