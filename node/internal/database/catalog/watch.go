package catalog

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
)

const (
	// directoryEvents are the inotify events that can add a database to a watched directory (create, move in,
	// close after writing) or remove one.
	directoryEvents = unix.IN_CREATE | unix.IN_MOVED_TO | unix.IN_CLOSE_WRITE | unix.IN_DELETE |
		unix.IN_MOVED_FROM | unix.IN_ONLYDIR
	// directoryPoll is the scan interval when inotify is unavailable.
	directoryPoll = 2 * time.Second
	// directoryRest throttles scans of the database directory. Each inotify event can trigger a scan, and
	// thousands of databases cause such events constantly. The pause after a scan is min(directoryRest * scan
	// duration, directoryPoll).
	directoryRest = 20
)

func pollDirectory(ctx context.Context, changed func() []string) error {
	for {
		changed()
		if !backoff.SleepAligned(ctx, directoryPoll) {
			return nil
		}
	}
}

// watchDirectory runs the callback whenever the database files in dir may have appeared or disappeared, until
// ctx is done. The callback returns all directories to watch, including dir.
//
// It uses inotify, but falls back to polling if inotify instances or subdirectory watches run out, or if dir is
// removed.
func watchDirectory(ctx context.Context, dir string, changed func() []string) (err error) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if errors.Is(err, unix.EMFILE) { // no inotify instance is available
		return pollDirectory(ctx, changed)
	}
	if err != nil {
		return fmt.Errorf("watch %s: %w", dir, err)
	}
	w := &folderWatch{fd: fd, watched: map[string]bool{}}
	events := os.NewFile(uintptr(fd), "inotify") // non-blocking, so Close interrupts a Read
	if err := w.add([]string{dir}); err != nil {
		return errors.Join(err, events.Close())
	}
	stop := context.AfterFunc(ctx, func() { events.Close() })
	defer func() {
		if stop() {
			err = errors.Join(err, events.Close())
		}
	}()
	buf := make([]byte, 64<<10)
	for {
		began := time.Now()
		// Renew the watch on dir if necessary. If that fails, for example because dir is gone, switch to
		// polling.
		if w.add([]string{dir}) != nil {
			return pollDirectory(ctx, changed)
		}
		// Rescan after adding a watch, because files may have appeared in a new directory before it was watched.
		for before := 0; before < len(w.watched); {
			before = len(w.watched)
			err := w.add(changed())
			if errors.Is(err, unix.ENOSPC) { // fs.inotify.max_user_watches was reached
				return pollDirectory(ctx, changed)
			}
			if err != nil {
				return err
			}
		}
		if !backoff.Sleep(ctx, min(directoryRest*time.Since(began), directoryPoll)) {
			return nil
		}
		for rescan := false; !rescan; {
			n, err := events.Read(buf)
			if err != nil && ctx.Err() != nil {
				return nil
			}
			if err != nil {
				return fmt.Errorf("watch %s: %w", dir, err)
			}
			rescan = w.needsScan(buf[:n])
		}
	}
}

// folderWatch is an inotify descriptor and the directories that it watches.
type folderWatch struct {
	fd      int
	watched map[string]bool
}

// add starts an inotify watch on each of the given directories that has none yet. The top-level directory is
// added first and must exist. Subdirectories can be deleted at any moment, so add skips any that are missing.
func (w *folderWatch) add(folders []string) error {
	for _, dir := range folders {
		if w.watched[dir] {
			continue
		}
		if _, err := unix.InotifyAddWatch(w.fd, dir, directoryEvents); err != nil {
			if len(w.watched) > 0 && (errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR)) {
				continue
			}
			return fmt.Errorf("watch %s: %w", dir, err)
		}
		w.watched[dir] = true
	}
	return nil
}

// needsScan reports whether the events may have changed the set of databases or directories. It ignores
// other files, such as a -wal.
func (w *folderWatch) needsScan(events []byte) (rescan bool) {
	for len(events) >= unix.SizeofInotifyEvent {
		mask := binary.NativeEndian.Uint32(events[4:])
		end := unix.SizeofInotifyEvent + int(binary.NativeEndian.Uint32(events[12:]))
		if end > len(events) {
			return true
		}
		name, _, _ := bytes.Cut(events[unix.SizeofInotifyEvent:end], []byte{0})
		// A directory was removed or renamed, or inotify dropped events. Forget which directories are watched,
		// so that the next scan adds all watches again.
		const renamedDir = unix.IN_ISDIR | unix.IN_MOVED_FROM
		if mask&(unix.IN_IGNORED|unix.IN_Q_OVERFLOW) != 0 || mask&renamedDir == renamedDir {
			clear(w.watched)
		}
		rescan = rescan || mask&(unix.IN_ISDIR|unix.IN_Q_OVERFLOW|unix.IN_IGNORED) != 0 || config.DatabaseFile(string(name))
		events = events[end:]
	}
	return rescan
}

// Watch adds databases as they appear in the watched directory, until ctx is done.
func (r *Registry) Watch(ctx context.Context, log *slog.Logger) error {
	return watchDirectory(ctx, r.watched, func() []string {
		if err := r.Scan(); err != nil {
			log.Warn("cannot scan for databases", "directory", r.watched, "error", err)
		}
		return r.ScannedDirs()
	})
}
