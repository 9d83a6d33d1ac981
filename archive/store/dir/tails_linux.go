package dir

import (
	"maps"
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/archive/store/internal/filelayout"
	"github.com/lsnode/lsnode/internal/sys/inotify"
)

const (
	maxTails     = 256  // approximate limit on the number of directories that one store watches
	maxTailNames = 4096 // maximum number of names cached per directory
)

// tails speeds up polling for new files in large directories. New files sort last, so it caches the end of each
// directory's sorted listing. The zero value is ready to use, and it is safe for concurrent use.
//
// An inotify watch on each cached directory keeps the cache current. The kernel queues an event before the
// change's system call returns, and every lookup first applies the queued events. If inotify is unavailable or
// may have missed a change, the directory is read instead.
type tails struct {
	mu      sync.Mutex
	large   map[string]bool // paths of the directories that were found to be large
	events  *eventQueue     // nil until the first watch, or if inotify is unavailable
	byWatch map[int]*tail   // the cached names of each directory, by its inotify watch descriptor
}

// The tail type caches the file names that sort last in a large directory, so that polling for new files need
// not read the whole directory. The cache covers the names from the string tail.from onward.
type tail struct {
	from  string
	names map[string]bool
}

// The names method returns the entry names of the open directory f, from a cache if possible. It omits metadata
// files. The last argument is a lower bound: names that sort before it are omitted too, apart from the
// exceptions in [filelayout.Wanted].
func (t *tails) names(f *os.File, dir, from string) ([]string, error) {
	if from != "" {
		if names, ok, err := t.watched(f, dir, from); ok {
			return names, err
		}
	}
	names, total, err := scan(f, from)
	if total >= filelayout.LargeDir && from != "" && len(names) < maxTailNames && reportsAllChanges(f) {
		t.markLarge(dir)
	}
	return names, err
}

// markLarge records that dir is large, so that a later listing starts to watch and cache it.
func (t *tails) markLarge(dir string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.large == nil || len(t.large) >= maxTails {
		t.large = map[string]bool{}
	}
	t.large[dir] = true
}

// This method returns a directory's entry names from a cache, filling the cache if necessary. An inotify watch
// keeps the cache current. Only large directories are cached, so ok is false until an earlier listing has found
// dir to be large. It is also false if dir cannot be watched.
func (t *tails) watched(f *os.File, dir, from string) (names []string, ok bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.large[dir] || !reportsAllChanges(f) {
		return nil, false, nil
	}
	if t.events != nil && (len(t.byWatch) > maxTails || !t.events.drain(t.apply)) {
		t.events.close()
		t.events = nil
	}
	if t.events == nil {
		if t.events = newEventQueue(); t.events == nil {
			return nil, false, nil
		}
		t.byWatch = map[int]*tail{}
	}
	watch, ok := t.events.watch(f)
	if !ok {
		return nil, false, nil
	}
	if c := t.byWatch[watch]; c != nil && c.from <= from {
		unwanted := func(name string) bool { return !filelayout.Wanted(name, from) }
		if len(c.names) > maxTailNames/2 {
			c.from = from
			maps.DeleteFunc(c.names, func(name string, _ bool) bool { return unwanted(name) })
		}
		return slices.DeleteFunc(slices.Collect(maps.Keys(c.names)), unwanted), true, nil
	}
	// Read the directory and cache its entry names. The inotify watch was added first, so any change during the
	// read produces an event. A later call applies that event to the cache.
	if names, _, err = scan(f, from); err == nil && len(names) < maxTailNames {
		c := &tail{from: from, names: map[string]bool{}}
		for _, name := range names {
			c.names[name] = true
		}
		t.byWatch[watch] = c
	}
	return names, true, err
}

// apply updates the cache for one inotify event.
func (t *tails) apply(watch int, mask uint32, name string) {
	switch c := t.byWatch[watch]; {
	case c == nil:
	case mask&(unix.IN_IGNORED|unix.IN_UNMOUNT) != 0, len(c.names) >= maxTailNames:
		delete(t.byWatch, watch)
	case mask&(unix.IN_DELETE|unix.IN_MOVED_FROM) != 0:
		delete(c.names, name)
	case filelayout.Wanted(name, c.from):
		c.names[name] = true
	}
}

// reportsAllChanges reports whether f is on a file system where inotify is known to see every change. On
// network and FUSE file systems, inotify misses changes made by other hosts.
func reportsAllChanges(f *os.File) bool {
	const zfsMagic = 0x2fc12fc1
	var fs unix.Statfs_t
	if unix.Fstatfs(int(f.Fd()), &fs) != nil {
		return false
	}
	switch uint32(fs.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, unix.TMPFS_MAGIC,
		unix.OVERLAYFS_SUPER_MAGIC, zfsMagic:
		return true
	}
	return false
}

// eventQueue is a non-blocking inotify instance. A store has no Close method, so a runtime cleanup closes the
// descriptor when the instance is garbage collected.
type eventQueue struct {
	fd      int
	cleanup runtime.Cleanup
	buf     [16 << 10]byte
}

// newEventQueue creates an inotify instance. It returns nil on failure, for example if the per-user limit on
// instances is reached.
func newEventQueue() *eventQueue {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		return nil
	}
	n := &eventQueue{fd: fd}
	n.cleanup = runtime.AddCleanup(n, func(fd int) { _ = unix.Close(fd) }, fd)
	return n
}

func (n *eventQueue) close() {
	n.cleanup.Stop()
	_ = unix.Close(n.fd) // nothing was written, so nothing can be lost
}

// watch returns the watch descriptor of the open directory f, adding a watch if there is none.
func (n *eventQueue) watch(f *os.File) (watch int, ok bool) {
	watch, err := unix.InotifyAddWatch(n.fd, "/proc/self/fd/"+strconv.Itoa(int(f.Fd())),
		unix.IN_CREATE|unix.IN_MOVED_TO|unix.IN_DELETE|unix.IN_MOVED_FROM|unix.IN_ONLYDIR)
	return watch, err == nil
}

// drain passes all queued events to apply, in order. It returns false if events were lost.
func (n *eventQueue) drain(apply func(watch int, mask uint32, name string)) bool {
	complete := true
	err := inotify.Drain(n.fd, n.buf[:], func(wd int32, mask uint32, name string) {
		complete = complete && mask&unix.IN_Q_OVERFLOW == 0
		apply(int(wd), mask, name)
	})
	return complete && err == nil
}
