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
	// directoryEvents are what may make a file in a watched directory a database:
	// it is made, moved there, or written and closed; and what ends one.
	directoryEvents = unix.IN_CREATE | unix.IN_MOVED_TO | unix.IN_CLOSE_WRITE | unix.IN_DELETE |
		unix.IN_MOVED_FROM | unix.IN_ONLYDIR
	// directoryPoll is how often a directory is looked at of which nothing tells.
	directoryPoll = 2 * time.Second
	// directoryRest is how many times longer than a look the rest after it is, up to
	// directoryPoll: applications close thousands of databases all the time.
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

// watchDirectory calls changed whenever files in dir may have come or become
// whole, until ctx ends. changed returns the folders in which that is wanted to be
// known, dir among them. Its errors are those of inotify.
func watchDirectory(ctx context.Context, dir string, changed func() []string) (err error) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if errors.Is(err, unix.EMFILE) { // others have all that there are
		return pollDirectory(ctx, changed)
	}
	if err != nil {
		return fmt.Errorf("watch %s: %w", dir, err)
	}
	w := &folderWatch{fd: fd, watched: map[string]bool{}}
	events := os.NewFile(uintptr(fd), "inotify") // non-blocking: Close ends a Read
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
		for before := 0; before < len(w.watched); { // in a folder that is new files may have come before it was watched
			before = len(w.watched)
			err := w.add(changed())
			if errors.Is(err, unix.ENOSPC) { // the host's limit, fs.inotify.max_user_watches
				return pollDirectory(ctx, changed)
			}
			if err != nil {
				return err
			}
		}
		if !backoff.Sleep(ctx, min(directoryRest*time.Since(began), directoryPoll)) {
			return nil
		}
		for news := false; !news; {
			n, err := events.Read(buf)
			if err != nil && ctx.Err() != nil {
				return nil
			}
			if err != nil {
				return fmt.Errorf("watch %s: %w", dir, err)
			}
			news = w.news(buf[:n])
		}
	}
}

// folderWatch is what one inotify descriptor tells of.
type folderWatch struct {
	fd      int
	watched map[string]bool
}

// add watches folders that are not watched yet. One that is gone is left out.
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

// news tells whether there may be another database or folder after some events. What is written
// beside databases, such as their -wal, is none.
func (w *folderWatch) news(events []byte) (news bool) {
	for len(events) >= unix.SizeofInotifyEvent {
		mask := binary.NativeEndian.Uint32(events[4:])
		end := unix.SizeofInotifyEvent + int(binary.NativeEndian.Uint32(events[12:]))
		if end > len(events) {
			return true
		}
		name, _, _ := bytes.Cut(events[unix.SizeofInotifyEvent:end], []byte{0})
		if mask&unix.IN_IGNORED != 0 { // a folder is gone, and may come again
			clear(w.watched)
		}
		news = news || mask&(unix.IN_ISDIR|unix.IN_Q_OVERFLOW|unix.IN_IGNORED) != 0 || config.DatabaseFile(string(name))
		events = events[end:]
	}
	return news
}

// Watch takes databases in that come into the watched directory, until ctx ends.
func (r *Registry) Watch(ctx context.Context, log *slog.Logger) error {
	return watchDirectory(ctx, r.watched, func() []string {
		if err := r.Scan(); err != nil {
			log.Warn("look for databases", "directory", r.watched, "error", err)
		}
		return r.Looked()
	})
}
