package catalog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/internal/sys/inotify"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/node/config"
)

const (
	// The inotify events that add an entry to a watched directory, and those that remove one.
	addedEvents   = unix.IN_CREATE | unix.IN_MOVED_TO
	removedEvents = unix.IN_DELETE | unix.IN_MOVED_FROM
	// directoryPoll is the scan interval when inotify is unavailable.
	directoryPoll = 2 * time.Second
	// directoryRest throttles the scans that follow removals. The pause after a scan is min(directoryRest * scan
	// duration, directoryPoll).
	directoryRest = 20
)

// folderWatch holds the inotify watches on the database directory and its subdirectories. A new entry is examined
// by itself. Only a removal or lost events cause a scan of the whole directory.
type folderWatch struct {
	scans   atomic.Uint64         // number of complete scans that have started
	due     chan struct{}         // signaled when a complete scan is due
	failure atomic.Pointer[error] // the result of the last complete scan

	// mu is held while events are handled and during scans, so that no caller overtakes an event that another has
	// read. It guards the fields below.
	mu sync.Mutex
	fd int
	// folders holds the path elements of each watched directory, by watch descriptor. It is nil if the watches are
	// incomplete or there are none, in which case only scans find new databases.
	folders map[int32][]string
	open    bool // fd is valid
	buf     []byte
}

// Watch adds databases as they appear in the watched directory, until ctx is done. It uses inotify, but polls
// while inotify instances or watches have run out, or the directory is missing.
func (r *Registry) Watch(ctx context.Context, log *slog.Logger) error {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err == nil {
		defer r.readEvents(fd, log)()
	} else if !errors.Is(err, unix.EMFILE) { // EMFILE means that no inotify instance is available
		return fmt.Errorf("watch %s: %w", r.watched, err)
	}
	for {
		began := time.Now()
		if err := r.Scan(); err != nil {
			log.Warn("cannot scan for databases", "directory", r.watched, "error", err)
		}
		if !r.watch.complete() {
			if !backoff.Until(ctx, coalesce.After(directoryPoll)) {
				return nil
			}
			continue
		}
		backoff.Sleep(ctx, min(directoryRest*time.Since(began), directoryPoll))
		select {
		case <-ctx.Done():
			return nil
		case <-r.watch.due:
		}
	}
}

// readEvents takes over an inotify descriptor and handles its events in the background, until stop is called.
func (r *Registry) readEvents(fd int, log *slog.Logger) (stop func()) {
	w := &r.watch
	w.mu.Lock()
	w.fd, w.open, w.buf = fd, true, make([]byte, 64<<10)
	w.mu.Unlock()
	events := os.NewFile(uintptr(fd), "inotify") // non-blocking, so Close interrupts the wait
	var reader sync.WaitGroup
	reader.Go(func() {
		conn, _ := events.SyscallConn()                 // fails only for a nil file
		_ = vtime.OnReadable(conn, func(uintptr) bool { // returns when the file is closed
			if err := r.handleEvents(); err != nil {
				log.Warn("cannot scan for databases", "directory", r.watched, "error", err)
			}
			return false
		})
	})
	return func() {
		w.mu.Lock()
		w.open, w.folders = false, nil
		w.mu.Unlock()
		_ = events.Close() // nothing was written
		reader.Wait()
	}
}

func (w *folderWatch) complete() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.folders != nil
}

// Discover returns once the registry knows every file that was added to the watched directory before the call. It
// normally costs one system call. Without inotify, concurrent callers share a scan.
func (r *Registry) Discover() error {
	if r.watched == "" {
		return nil
	}
	w := &r.watch
	before := w.scans.Load()
	defer func() { _ = r.saveFound() }() // the next scan retries and reports a failure
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := r.drainLocked(); err != nil || w.folders != nil || w.scans.Load() != before {
		return err
	}
	return r.scanAllLocked()
}

func (r *Registry) handleEvents() error {
	r.watch.mu.Lock()
	err := r.drainLocked()
	r.watch.mu.Unlock()
	return errors.Join(err, r.saveFound())
}

// drainLocked handles the queued events. The caller holds r.watch.mu.
func (r *Registry) drainLocked() error {
	w := &r.watch
	if !w.open {
		return nil
	}
	var failed error
	err := inotify.Drain(w.fd, w.buf, func(wd int32, mask uint32, name string) {
		failed = errors.Join(failed, r.handleEventLocked(wd, mask, name))
	})
	if err != nil {
		return fmt.Errorf("watch %s: %w", r.watched, err)
	}
	return failed
}

// handleEventLocked handles one inotify event. The caller holds r.watch.mu.
func (r *Registry) handleEventLocked(wd int32, mask uint32, name string) error {
	w := &r.watch
	folder, watched := w.folders[wd]
	switch {
	case mask&unix.IN_Q_OVERFLOW != 0, watched && len(folder) == 0 && mask&(unix.IN_IGNORED|unix.IN_MOVE_SELF) != 0:
		// Events were lost, or the directory itself is gone. Any file may have been replaced.
		notify.Signal(w.due)
		defer r.nominateAll()
		return r.scanAllLocked()
	case !watched:
	case mask&addedEvents != 0 && (config.DatabaseFile(name) || r.nested && !companion(name, mask)):
		if r.scanLocked(scanScope{folder: folder, entry: name}) != nil {
			return r.scanAllLocked() // records which directory is unreadable
		}
	case mask&removedEvents != 0 && (config.DatabaseFile(name) || mask&unix.IN_ISDIR != 0 || r.rejects(folder, name)):
		notify.Signal(w.due)
	}
	return nil
}

// companion reports whether an event is for one of the files that SQLite creates and removes all the time.
func companion(name string, mask uint32) bool {
	database, _, found := strings.CutLast(name, "-")
	return mask&unix.IN_ISDIR == 0 && found && config.DatabaseFile(database)
}

// addLocked watches a directory that a scan is about to read.
func (w *folderWatch) addLocked(folder []string, path string) {
	if w.folders == nil {
		return
	}
	wd, err := unix.InotifyAddWatch(w.fd, path, addedEvents|removedEvents|unix.IN_MOVE_SELF|unix.IN_ONLYDIR)
	switch {
	case err == nil:
		w.folders[int32(wd)] = folder
	// The scan cannot read such a subdirectory either.
	case len(folder) > 0 && (errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.EACCES)):
	default: // fs.inotify.max_user_watches was reached, for example
		w.folders = nil
		notify.Signal(w.due)
	}
}
