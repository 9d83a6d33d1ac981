package filewatch

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// awaitWake waits until target is woken.
func awaitWake(t *testing.T, target *Target, why string) {
	t.Helper()
	select {
	case <-target.C:
	case <-time.After(20 * time.Second):
		t.Fatalf("nothing was told of %s", why)
	}
}

// countWriteWatches returns the number of inotify watches whose mask includes IN_MODIFY.
func countWriteWatches(t *testing.T, w *Watcher) (n int) {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/self/fdinfo/%d", w.fd))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		_, rest, found := strings.Cut(line, " mask:")
		if !found {
			continue
		}
		mask, err := strconv.ParseUint(strings.Fields(rest)[0], 16, 32)
		if err != nil {
			t.Fatal(err)
		}
		if mask&unix.IN_MODIFY != 0 {
			n++
		}
	}
	return n
}

// The Arm method requests one notification, which the next write to a watched file triggers. Further writes
// send no notification, and make the Watcher turn off inotify write events for that file. Renaming the file
// still sends a notification.
func TestWatcherToldOnce(t *testing.T) {
	w, err := NewWatcher()
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- w.Run(t.Context()) }()
	var files [4]*os.File
	for i := range files {
		f, err := os.Create(filepath.Join(t.TempDir(), "file"))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		files[i] = f
	}
	write := func(f *os.File) {
		t.Helper()
		if _, err := f.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	a, b := w.Watch(files[0], files[1]), w.Watch(files[2], files[3])
	// drainEvents returns once the Watcher has handled all earlier inotify events.
	drainEvents := func() {
		t.Helper()
		if err := b.Arm(); err != nil {
			t.Fatal(err)
		}
		// inotify delivers events in order. Once the notification for this write arrives, the Watcher has
		// handled all earlier events.
		write(files[3])
		awaitWake(t, b, "a write to another database")
		b.Disarm()
	}
	for range 3 {
		if err := a.Arm(); err != nil {
			t.Fatal(err)
		}
		write(files[0])
		awaitWake(t, a, "a write")
		drainEvents()
		if n := countWriteWatches(t, w); a.Armed() || n != 2 {
			t.Fatalf("after a write was told of: armed: %v, %d files tell of writes, want both as before", a.Armed(), n)
		}
		for range 10 {
			write(files[0])
		}
		drainEvents()
		if n := countWriteWatches(t, w); n != 1 {
			t.Fatalf("after more writes %d files tell of writes, want the other one", n)
		}
		select {
		case <-a.C:
			t.Fatal("told of a write though nobody has armed the watch")
		default:
		}
	}
	if err := os.Rename(files[0].Name(), files[0].Name()+"-2"); err != nil {
		t.Fatal(err)
	}
	awaitWake(t, a, "another name")
	if !a.TakeMoved() || a.TakeMoved() {
		t.Error("another name is not told of once")
	}
	a.Disarm()
	if err := os.Remove(files[1].Name()); err != nil {
		t.Fatal(err)
	}
	if err := b.Arm(); err != nil {
		t.Fatal(err)
	}
	write(files[2])
	awaitWake(t, b, "a write")
	if a.TakeMoved() {
		t.Error("told of what has become of a file that nobody watches")
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// A closed Watcher must not open an inotify descriptor, because the descriptor would leak.
func TestOpenAfterClose(t *testing.T) {
	w := &Watcher{fd: -1, done: make(chan struct{})}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if err := w.open(); err == nil || !w.Deaf() {
		t.Errorf("a closed Watcher opened a descriptor: %v", err)
	}
}

// OnUnarmed runs under the Watcher's mutex, so this also shows that Armed does not need it.
func TestTargetIsUnarmedBeforeItReportsThat(t *testing.T) {
	w, err := NewWatcher()
	testenv.Must(t, err)
	defer w.Close()
	var files [2]*os.File
	for i := range files {
		files[i], err = os.CreateTemp(t.TempDir(), "")
		testenv.Must(t, err)
		defer files[i].Close()
	}
	target, reports := w.Watch(files[0], files[1]), 0
	target.OnUnarmed = func() {
		if reports++; target.Armed() {
			t.Errorf("the target is still armed in report %d", reports)
		}
	}
	testenv.Must(t, target.Arm())
	testenv.Must(t, files[0].Truncate(1))
	testenv.Must(t, w.Drain())
	testenv.Must(t, target.Arm())
	if target.Disarm(); reports != 2 {
		t.Errorf("%d reports, want 2", reports)
	}
}
