// Package disk monitors the file systems that a node writes to. A file system that has become read-only,
// has failed or hangs goes unnoticed until the next write, which is usually an application's. So the
// package probes each one periodically, without writing data.
//
//	Run ──▶ one probe per file system, which may hang ──▶ Err, Status: latest results
//
// The callers decide how to react, for example by giving up the primary role.
//
// # Hung disks
//
// Leases, Raft's heartbeats and the status need no disk, so a busy disk or a volume snapshot of a few seconds causes no
// failover. Each node probes its file systems every 2 s. While a probe is unanswered, the disk counts as hung if:
//
//   - the device has completed no write for any process in 10 s, or
//   - none of lsnode's own operations on that disk has completed in 60 s.
//
// On ZFS and overlay file systems, lsnode cannot see other processes' writes. There, the disk counts as hung if none of
// lsnode's own operations has completed in 10 s. On Btrfs, writes to any Btrfs device of the host count as progress.
//
// A primary with a hung disk gives up its role if another voter can take over. It first blocks its writers, and waits
// up to 2 s for that voter to receive the last commits. A commit that is itself stuck on the disk may complete later,
// and is then quarantined.
//
// # Stalled and slow disks
//
// If the disk of the data directory stalls, a primary buffers up to 16 MiB of its transaction log in memory, and
// continues to send commits to the followers. It stops sending if the buffer is full, or if the disk stalls while a new
// log file is being created. A database on the same disk stalls too. A database on another file system could still
// accept commits that cannot be sent:
//
//   - If the stalled disk completes no writes at all, lsnode blocks that database's writers within the duration of a
//     lease. A single voter does not block them. If the primary fails over meanwhile, it reports a late fence, although
//     no application could commit.
//   - If the disk still completes writes for other processes, it is probably only busy, and blocking the writers would
//     fail their commits needlessly. lsnode then blocks them only after it has sent nothing for 10 s. If the disk does
//     not recover and the primary fails over, the commits of those 10 s are quarantined.
//
// While an fsync takes 50 ms or more, a node without other members syncs its log once a second instead of five times.
// Row changes can then reach consumers up to a second later. Explicit syncs are not delayed.
package disk

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/node/api"
)

const (
	// ProbeInterval is how often the disks are probed.
	ProbeInterval = 2 * time.Second
	// A disk counts as hung if a probe is waiting, and its device has completed no write for hangTimeout, or none of
	// this node's work for starveTimeout. A probe can take much longer than hangTimeout on a disk that is only busy.
	hangTimeout, starveTimeout = 10 * time.Second, time.Minute
	// recentSync is how long an fsync of the log spares the disk the probe's own, which flushes the device's cache.
	recentSync = 1500 * time.Millisecond
	// probeWait is how long [Disks.Probe] waits for results.
	probeWait = 200 * time.Millisecond
	// measureWait is how long [Disks.Full] waits for the free space to be measured. It is short because
	// elections call Full.
	measureWait = 20 * time.Millisecond
	// A survey of more than manyDirs directories stays valid for most of a ProbeInterval. Each status request and
	// health check would otherwise visit every tenant's directory.
	manyDirs = 100
)

// Disks monitors the file systems that a node writes to. It is safe for concurrent use.
type Disks struct {
	// OnSync receives the duration of fsyncs in the data directory. It must not block. Set it before any other use.
	OnSync func(time.Duration)

	dirs   func() []string
	check  func(dir string, fsync bool) error
	writes func(fileSystem) string
	stat   func(dir string, st *unix.Stat_t) error

	mu        sync.Mutex
	probes    map[uint64]*probe // latest probe of each device; guarded by mu
	logSynced time.Time         // when the last fsync of the log ended; guarded by mu

	survey  *probe       // latest run of measure, or nil; guarded by mu
	systems []fileSystem // result of the last finished survey; guarded by mu
	valid   time.Time    // until when systems needs no new survey; guarded by mu
}

// probe is one check of a file system.
type probe struct {
	dir      string
	began    time.Time
	previous error         // result of the previous probe, reported while this one runs
	done     chan struct{} // closed when the probe has finished
	err      error         // result of the probe; valid once done is closed

	// The signs of life while the probe runs, guarded by Disks.mu.
	worked time.Time // when the disk last completed other work of this node
	wrote  time.Time // when writes last changed
	writes string    // the last result of completedWrites
}

// New returns a monitor for the file systems of the directories that dirs returns, the data directory first.
func New(dirs func() []string) *Disks {
	return &Disks{dirs: dirs, OnSync: func(time.Duration) {}, check: checkWritable, writes: completedWrites, stat: unix.Stat}
}

// Run probes the disks every [ProbeInterval] until ctx is done, and announces each time whether any disk is full. It does
// not wait for probes that hang.
func (d *Disks) Run(ctx context.Context, announce func(full bool)) error {
	for ctx.Err() == nil {
		d.startProbes()
		announce(d.Full())
		backoff.Until(ctx, coalesce.After(ProbeInterval))
	}
	return nil
}

// Probe probes all disks now, waits briefly for the results, and returns [Disks.Err].
func (d *Disks) Probe() error {
	ctx, cancel := context.WithTimeout(context.Background(), probeWait)
	defer cancel()
	for _, t := range d.startProbes() {
		select {
		case <-t.done:
		case <-ctx.Done():
		}
	}
	return d.Err()
}

// startProbes starts a probe on each file system that has none running, and forgets file systems that are
// no longer used.
func (d *Disks) startProbes() map[uint64]*probe {
	all := d.measure(probeWait)
	d.mu.Lock()
	defer d.mu.Unlock()
	tries := map[uint64]*probe{}
	for i, s := range all {
		last := d.probes[s.device]
		if last != nil && !last.ended() {
			last.noteWrites(d.writes(s))
			tries[s.device] = last
			continue
		}
		t := &probe{dir: s.dir, began: time.Now(), done: make(chan struct{})}
		if last != nil {
			t.previous = last.err
		}
		tries[s.device] = t
		fsync := i > 0 || t.previous != nil || time.Since(d.logSynced) > recentSync
		go func() { // This goroutine blocks for as long as the disk hangs.
			defer close(t.done)
			t.err = d.check(t.dir, fsync)
			if i == 0 && fsync && t.err == nil {
				d.OnSync(time.Since(t.began))
			}
		}()
	}
	d.probes = tries
	return tries
}

// Err returns the joined errors of the disks that the latest probes found unwritable or hung, or nil. A full
// disk is not an error.
func (d *Disks) Err() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	var errs []error
	for _, t := range slices.AppendSeq([]*probe{d.survey}, maps.Values(d.probes)) {
		if err := t.result(); err != nil {
			errs = append(errs, fmt.Errorf("nothing can be written to the disk of %s: %w", t.dir, err))
		}
	}
	return errors.Join(errs...)
}

// Status returns one entry per file system, in the order of the directories. It omits file systems whose
// size cannot be determined. If a disk hangs, it returns the previous sizes.
func (d *Disks) Status() []api.Disk { return d.status(probeWait) }

// Full reports whether any of the file systems is full, as defined by [api.Disk.Full]. If measuring takes too
// long, for example because a disk hangs, it returns the result of the previous measurement.
func (d *Disks) Full() bool { return slices.ContainsFunc(d.status(measureWait), api.Disk.Full) }

func (d *Disks) status(wait time.Duration) (all []api.Disk) {
	systems := d.measure(wait)
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range systems {
		if s.size == 0 {
			continue
		}
		one := api.Disk{Path: s.dir, SizeBytes: s.size, FreeBytes: s.free}
		err := d.probes[s.device].result()
		if err == nil && d.survey.dir == s.dir {
			err = d.survey.result()
		}
		if err != nil {
			one.Error = err.Error()
		}
		all = append(all, one)
	}
	return all
}

// measure returns the file systems and their sizes. Even a stat can hang, so a goroutine surveys them, and the
// caller gets the previous result once that survey has run for the given time.
func (d *Disks) measure(wait time.Duration) []fileSystem {
	d.mu.Lock()
	survey := d.survey
	if survey == nil || survey.ended() && !time.Now().Before(d.valid) {
		survey = &probe{began: time.Now(), done: make(chan struct{})}
		d.survey = survey
		go func() { // This goroutine blocks for as long as a disk hangs.
			dirs := d.dirs()
			systems := d.fileSystems(survey, dirs)
			d.mu.Lock()
			defer d.mu.Unlock()
			if d.systems = systems; len(dirs) > manyDirs {
				d.valid = survey.began.Add(ProbeInterval * 3 / 4)
			}
			close(survey.done)
		}()
	}
	d.mu.Unlock()
	select {
	case <-survey.done:
	case <-time.After(wait - time.Since(survey.began)):
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.systems
}

func (t *probe) ended() bool {
	select {
	case <-t.done:
		return true
	default:
		return false
	}
}

// noteWrites records a result of completedWrites. The first is only the baseline.
func (t *probe) noteWrites(writes string) {
	if t.writes != "" && writes != t.writes {
		t.wrote = time.Now()
	}
	t.writes = writes
}

// result returns the probe's error. While the probe is running, it returns the previous result, or a
// timeout error once the disk counts as hung.
func (t *probe) result() error {
	if t == nil {
		return nil
	}
	if t.ended() {
		return t.err
	}
	took := min(time.Since(t.began), time.Since(t.worked))
	if took > starveTimeout || took > hangTimeout && time.Since(t.wrote) > hangTimeout {
		return fmt.Errorf("the disk has not responded for %v", took.Round(time.Second))
	}
	return t.previous
}

// fileSystem identifies a file system by its device and one of its directories.
type fileSystem struct {
	dir    string
	device uint64
	// The total and available bytes, or zero if unknown.
	size, free int64
	btrfs      bool
}

// failedDevice stands in for a directory's device number when stat fails with a disk fault, as it does after
// XFS shuts down. Without a device number, the directory would drop out of the disk health check, and the fault
// would go unreported.
const failedDevice = math.MaxUint64

// fileSystems returns the distinct file systems, and notes in the survey which directory it is visiting. It skips
// a directory if stat fails on it for another reason than a disk fault. It compares device numbers, because the
// file system ID from statfs is not always unique.
func (d *Disks) fileSystems(survey *probe, dirs []string) (all []fileSystem) {
	dirsSeen, seen := map[string]bool{}, map[uint64]bool{}
	for _, dir := range dirs {
		var st unix.Stat_t
		if dirsSeen[dir] {
			continue
		}
		dirsSeen[dir] = true
		d.mu.Lock()
		survey.dir, survey.worked = dir, time.Now()
		d.mu.Unlock()
		if err := d.stat(dir, &st); isDiskFault(err) {
			st.Dev = failedDevice
		} else if err != nil {
			continue
		}
		if !seen[st.Dev] {
			seen[st.Dev] = true
			var fs unix.Statfs_t
			_ = unix.Statfs(dir, &fs) // The sizes stay zero after an error.
			all = append(all, fileSystem{dir, st.Dev, int64(fs.Blocks) * fs.Frsize, int64(fs.Bavail) * fs.Frsize,
				uint32(fs.Type) == unix.BTRFS_SUPER_MAGIC})
		}
	}
	return all
}

// nonexistentName is the name of a file that never exists.
const nonexistentName = ".lsnode-nothing"

// checkWritable checks whether a directory's file system accepts writes, without writing. Unlinking a
// nonexistent file fails with EROFS on a read-only file system, and blocks on a frozen one. An fsync of the
// directory makes the device flush its cache, and fails if the file system has shut down after an error.
func checkWritable(dir string, fsync bool) error {
	if err := unix.Unlink(filepath.Join(dir, nonexistentName)); isDiskFault(err) || !fsync {
		return diskFault(err)
	}
	f, err := os.Open(dir)
	if err != nil {
		return diskFault(err)
	}
	return errors.Join(diskFault(f.Sync()), diskFault(f.Close()))
}

// diskFault returns err if it means that the disk is unwritable, and nil otherwise. Other errors are
// expected: a file system may not support the operation, or the directory may not exist.
func diskFault(err error) error {
	if isDiskFault(err) {
		return err
	}
	return nil
}

func isDiskFault(err error) bool {
	faults := []error{unix.EROFS, unix.EIO, unix.EUCLEAN, unix.ENODEV, unix.ENXIO, unix.ENOMEDIUM, unix.ESHUTDOWN}
	return slices.ContainsFunc(faults, func(one error) bool { return errors.Is(err, one) })
}
