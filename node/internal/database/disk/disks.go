// Package disk sees how the file systems are that a node writes to. One that has become read-only,
// that fails or hangs tells nobody before somebody writes, and then mostly the application. So each
// is tried now and then, by what writes nothing.
//
//	Run ──▶ a try for each file system, which may take for ever ──▶ Err, Status: as it is now
//
// What follows from that, who is primary and what is said, is for the callers.
package disk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
)

const (
	// Every is how often the disks are tried.
	Every = 2 * time.Second
	// hangs is how long a disk may take for next to nothing: a busy one takes a second or two.
	hangs = 10 * time.Second
	// moment is how long disks are waited for that answer.
	moment = 200 * time.Millisecond
	// measureWait is how long an election waits for the free space to be measured.
	measureWait = 20 * time.Millisecond
)

// Disks are the file systems that a node writes to. Safe for concurrent use.
type Disks struct {
	dirs func() []string
	try  func(dir string) error

	mu    sync.Mutex
	tries map[uint64]*trial // by device, the last one of each; guarded by mu

	measuring chan struct{} // closed when the running measurement ends; nil: none runs; guarded by mu
	full      bool          // result of the last measurement; guarded by mu
}

// trial is one try of a file system.
type trial struct {
	dir    string
	began  time.Time
	before error         // what the one before has found
	done   chan struct{} // closed when it has ended
	err    error         // valid then
}

// New returns the disks of the directories that dirs returns.
func New(dirs func() []string) *Disks { return &Disks{dirs: dirs, try: try} }

// Run looks now and then until ctx ends. Nobody waits for a disk that hangs.
func (d *Disks) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		d.look()
		d.Full() // keeps the result that a slow measurement falls back on recent
		backoff.SleepAligned(ctx, Every)
	}
	return nil
}

// Look tries all disks now, and returns what [Disks.Err] does a moment later.
func (d *Disks) Look() error {
	ctx, cancel := context.WithTimeout(context.Background(), moment)
	defer cancel()
	for _, t := range d.look() {
		select {
		case <-t.done:
		case <-ctx.Done():
		}
	}
	return d.Err()
}

// look has a try under way for each file system, and forgets those that are gone.
func (d *Disks) look() map[uint64]*trial {
	all := systems(d.dirs())
	d.mu.Lock()
	defer d.mu.Unlock()
	tries := map[uint64]*trial{}
	for _, s := range all {
		last := d.tries[s.device]
		if last != nil && !last.ended() {
			tries[s.device] = last
			continue
		}
		t := &trial{dir: s.dir, began: time.Now(), done: make(chan struct{})}
		if last != nil {
			t.before = last.err
		}
		tries[s.device] = t
		go func() { // ends when the disk answers
			defer close(t.done)
			t.err = d.try(t.dir)
		}()
	}
	d.tries = tries
	return tries
}

// Err says which disks can't be written to, as far as was seen; nil: none. A full one can.
func (d *Disks) Err() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	var errs []error
	for _, t := range d.tries {
		if err := t.found(); err != nil {
			errs = append(errs, fmt.Errorf("nothing can be written to the disk of %s: %w", t.dir, err))
		}
	}
	return errors.Join(errs...)
}

// Status returns the file systems, each once, that of the first directory first. One that can't be
// asked for its size is left out.
func (d *Disks) Status() (all []api.Disk) {
	for _, s := range systems(d.dirs()) {
		var fs unix.Statfs_t
		if unix.Statfs(s.dir, &fs) != nil || fs.Blocks == 0 {
			continue
		}
		one := api.Disk{Path: s.dir, SizeBytes: int64(fs.Blocks) * fs.Frsize, FreeBytes: int64(fs.Bavail) * fs.Frsize}
		d.mu.Lock()
		if t := d.tries[s.device]; t != nil && t.found() != nil {
			one.Error = t.found().Error()
		}
		d.mu.Unlock()
		all = append(all, one)
	}
	return all
}

// Full reports whether any of the file systems is full, by the threshold that status uses ([api.Disk.Full]). If
// measuring takes too long, because a disk hangs, it returns the result of the previous measurement.
func (d *Disks) Full() bool {
	d.mu.Lock()
	if d.measuring == nil {
		d.measuring = make(chan struct{})
		go d.measure() // ends when the disks respond
	}
	measured := d.measuring
	d.mu.Unlock()
	select {
	case <-measured:
	case <-time.After(measureWait):
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.full
}

func (d *Disks) measure() {
	full := slices.ContainsFunc(d.Status(), api.Disk.Full)
	d.mu.Lock()
	defer d.mu.Unlock()
	close(d.measuring)
	d.full, d.measuring = full, nil
}

func (t *trial) ended() bool {
	select {
	case <-t.done:
		return true
	default:
		return false
	}
}

// found returns what is wrong with a disk, by this try or, until that has ended, the one before.
func (t *trial) found() error {
	if t.ended() {
		return t.err
	}
	if took := time.Since(t.began); took > hangs {
		return fmt.Errorf("it has not answered for %v", took.Round(time.Second))
	}
	return t.before
}

// system is a file system, by one directory on it.
type system struct {
	dir    string
	device uint64
}

// systems returns those of directories, each once. Not every one has an ID of its own in f_fsid.
func systems(dirs []string) (all []system) {
	dirsSeen, seen := map[string]bool{}, map[uint64]bool{}
	for _, dir := range dirs {
		var st unix.Stat_t
		if dirsSeen[dir] {
			continue
		}
		dirsSeen[dir] = true
		if unix.Stat(dir, &st) == nil && !seen[st.Dev] {
			seen[st.Dev] = true
			all = append(all, system{dir, st.Dev})
		}
	}
	return all
}

// nothing is a name that no file has.
const nothing = ".lsnode-nothing"

// try finds out whether the file system of a directory can be written to, without writing. To remove
// what isn't there is refused on a read-only one, and waits on one that is frozen. An fsync with
// nothing to write asks the device to write its cache, and fails on a file system that has shut itself
// down after an error.
func try(dir string) error {
	if err := unix.Unlink(filepath.Join(dir, nothing)); failed(err) {
		return err
	}
	f, err := os.Open(dir)
	if err != nil {
		return only(err)
	}
	return errors.Join(only(f.Sync()), only(f.Close()))
}

// only returns an error that says that a disk can't be written to, and nil for any other: not every file
// system knows what is asked here, and not every directory is there.
func only(err error) error {
	if failed(err) {
		return err
	}
	return nil
}

func failed(err error) bool {
	faults := []error{unix.EROFS, unix.EIO, unix.EUCLEAN, unix.ENODEV, unix.ENXIO, unix.ENOMEDIUM, unix.ESHUTDOWN}
	return slices.ContainsFunc(faults, func(one error) bool { return errors.Is(err, one) })
}
