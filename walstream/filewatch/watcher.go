package filewatch

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/walstream/nudge"
)

// What wakes a capture. A file that goes on telling of writes though its capture knows is
// made quiet until it is armed again, so that the application pays for two notifications
// and not for each. Most commits are over before the first one is read: their file need
// not be made quiet, which takes as long as to read what they have written.
// (IN_ONESHOT would see to that too. But the kernel then takes the watch apart in the
// application's write, and wakes threads of its own to free it, every time.)
//
// IN_ATTRIB and IN_MOVE_SELF tell that a file was unlinked or renamed, or that another
// one took its name.
const (
	quietMask = unix.IN_ATTRIB | unix.IN_MOVE_SELF
	armedMask = quietMask | unix.IN_MODIFY
)

// nappers bounds the threads that sleep in the kernel at one time.
const nappers = 4

// Watcher tells many captures about changes of their files, through one inotify
// descriptor. Its methods may be called by several goroutines.
type Watcher struct {
	f    *os.File      // for reading; nil: others have all that this user may have; guarded by mu, as fd, until Run has it
	fd   int           // the same; f.Fd would make it blocking
	naps chan struct{} // one for each capture that may take a nap now

	done chan struct{} // closed by Close

	staring sync.Mutex // see TryStare

	mu struct {
		sync.Mutex
		closed  bool
		watches map[int32]*watch // that the kernel has, by its number
	}
}

// watch is one file of one target. Its fields are guarded by the Watcher's mu.
type watch struct {
	target *Target
	path   string // through /proc/self/fd: leads to the file that is open, whatever its name
	armed  bool   // its target is woken by the next write
	loud   bool   // the kernel tells of writes
	wd     int32  // the kernel's number; valid if it is in the Watcher's map
}

// Target is what one capture waits for.
type Target struct {
	w     *Watcher
	C     chan struct{} // gets a value when one of the files has changed since it was armed
	files [2]watch      // -wal, database
	moved bool          // a file got another name, or none; guarded by w.mu
}

// NewWatcher opens an inotify descriptor. Close it with [Watcher.Close]; run it
// with [Watcher.Run]. Where other programs of the same user have all of them it tells of nothing,
// until Run gets one: captures look by themselves now and then.
func NewWatcher() (*Watcher, error) {
	w := &Watcher{fd: -1, naps: make(chan struct{}, nappers), done: make(chan struct{})}
	w.mu.watches = map[int32]*watch{}
	if err := w.open(); err != nil && !errors.Is(err, unix.EMFILE) {
		return nil, err
	}
	return w, nil
}

// open gets a descriptor.
func (w *Watcher) open() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return fmt.Errorf("open inotify: %w", err)
	}
	// Not blocking, so that the runtime polls it and Close ends a Read.
	w.f, w.fd = os.NewFile(uintptr(fd), "inotify"), fd
	return nil
}

// Deaf tells whether there is no descriptor at present.
func (w *Watcher) Deaf() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.f == nil
}

// openAgain is how long it takes until a descriptor is asked for again.
const openAgain = 10 * time.Second

// hear returns once there is a descriptor, or false if the Watcher is closed before.
func (w *Watcher) hear() bool {
	for w.Deaf() {
		select {
		case <-time.After(openAgain):
			_ = w.open() // or the next time
		case <-w.done:
			return false
		}
	}
	return true
}

// Close ends Run and all watches. A second Close does nothing.
func (w *Watcher) Close() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.closed {
		return nil
	}
	w.mu.closed = true
	close(w.done)
	clear(w.mu.watches)
	if w.f == nil {
		return nil
	}
	return w.f.Close()
}

// Run hands on notifications until ctx ends or the Watcher is closed: then it
// returns nil.
func (w *Watcher) Run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() { _ = w.Close() }) // nothing was written that could be lost
	defer stop()
	if !w.hear() {
		return nil
	}
	buf := make([]byte, 64<<10)
	for {
		n, err := w.f.Read(buf)
		switch {
		case errors.Is(err, os.ErrClosed):
			return nil
		case errors.Is(err, unix.EINTR):
			continue
		case err == io.EOF || err != nil:
			return fmt.Errorf("read inotify: %w", err)
		}
		w.dispatch(buf[:n])
	}
}

// dispatch reads the kernel's events: watch number, mask, cookie, length of the
// name that follows.
func (w *Watcher) dispatch(b []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(b) >= unix.SizeofInotifyEvent {
		wd := int32(binary.NativeEndian.Uint32(b))
		mask := binary.NativeEndian.Uint32(b[4:])
		skip := unix.SizeofInotifyEvent + int(binary.NativeEndian.Uint32(b[12:]))
		if skip > len(b) {
			return
		}
		b = b[skip:]
		if mask&unix.IN_Q_OVERFLOW != 0 {
			for wd := range w.mu.watches {
				w.firedLocked(wd, 0)
			}
			continue
		}
		w.firedLocked(wd, mask)
	}
}

// firedLocked takes in what a watch has told. IN_IGNORED says that the kernel has dropped
// it, with its file: its target arms another one.
func (w *Watcher) firedLocked(wd int32, mask uint32) {
	file := w.mu.watches[wd]
	if file == nil {
		return // it was removed
	}
	moved := mask&quietMask != 0
	switch {
	case mask&unix.IN_IGNORED != 0:
		delete(w.mu.watches, wd)
		file.loud = false
	case !file.armed && !moved:
		if file.loud && file.set(quietMask) != nil {
			delete(w.mu.watches, wd) // its file is closed, and this capture about to end
			file.loud = false
		}
		return
	}
	file.armed = false
	file.target.moved = file.target.moved || moved
	file.target.Wake()
}

// set has the kernel tell of what mask says. The Watcher's mu is held.
func (f *watch) set(mask uint32) error {
	wd, err := unix.InotifyAddWatch(f.target.w.fd, f.path, mask)
	if err != nil {
		return fmt.Errorf("watch %s: %w", f.path, err)
	}
	f.wd, f.loud = int32(wd), mask == armedMask
	f.target.w.mu.watches[f.wd] = f
	return nil
}

// Watch returns a target for the two open files of a database. Nothing is armed
// yet.
func (w *Watcher) Watch(wal, db *os.File) *Target {
	t := &Target{w: w, C: make(chan struct{}, 1)}
	for i, f := range []*os.File{wal, db} {
		t.files[i] = watch{target: t, path: fmt.Sprintf("/proc/self/fd/%d", f.Fd())}
	}
	return t
}

// Wake makes a value ready in C.
func (t *Target) Wake() { nudge.Send(t.C) }

// Nap sleeps for less than a millisecond, in the kernel: a timer of the runtime
// takes a whole one when the process is idle, which is most of the time that a
// commit takes. It returns false, at once, if enough others do so.
func (t *Target) Nap(d time.Duration) bool {
	select {
	case t.w.naps <- struct{}{}:
	default:
		return false
	}
	defer func() { <-t.w.naps }()
	// The kernel lets a thread sleep for 50 µs longer than it wants to, so that others
	// wake with it: as long again as the nap. An old kernel that refuses does no harm.
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
	ts := unix.NsecToTimespec(d.Nanoseconds())
	_ = unix.Nanosleep(&ts, nil) // cut short by a signal: as good
	return true
}

// Arm sets the watches that have fired. What happened before it returns may not
// be told: look at the files after it.
func (t *Target) Arm() error {
	t.w.mu.Lock()
	defer t.w.mu.Unlock()
	if t.w.mu.closed {
		return fmt.Errorf("watch %s: %w", t.files[1].path, os.ErrClosed)
	}
	for i := range t.files {
		file := &t.files[i]
		if file.armed {
			continue
		}
		if !file.loud {
			if err := file.set(armedMask); err != nil {
				return err
			}
		}
		file.armed = true
	}
	return nil
}

// Armed tells whether all watches are set.
func (t *Target) Armed() bool {
	t.w.mu.Lock()
	defer t.w.mu.Unlock()
	return t.files[0].armed && t.files[1].armed
}

// TakeMoved tells, once, whether the name of a file was changed.
func (t *Target) TakeMoved() bool {
	t.w.mu.Lock()
	defer t.w.mu.Unlock()
	moved := t.moved
	t.moved = false
	return moved
}

// TryStare lets one capture at a time look again and again without sleeping, which takes a
// processor. It returns nil if another one does; who has it calls what is returned.
func (t *Target) TryStare() (end func()) {
	if !t.w.staring.TryLock() {
		return nil
	}
	return t.w.staring.Unlock
}

// Disarm removes the watches.
func (t *Target) Disarm() {
	t.w.mu.Lock()
	defer t.w.mu.Unlock()
	for i := range t.files {
		file := &t.files[i]
		file.armed, file.loud = false, false
		if t.w.mu.closed || t.w.mu.watches[file.wd] != file {
			continue
		}
		delete(t.w.mu.watches, file.wd)
		_, _ = unix.InotifyRmWatch(t.w.fd, uint32(file.wd)) // the kernel may just have dropped it with its file
	}
}
