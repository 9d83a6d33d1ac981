package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Errors that callers can test for with errors.Is.
var (
	// ErrChecksum means that the content of a replica would not match the expected checksum. Readers see no
	// part of the rejected change.
	ErrChecksum = errors.New("checksum mismatch after the transaction")
	// ErrGap means that the transaction does not start at the replica's position.
	ErrGap = errors.New("transaction does not follow the replica's position")
	// ErrPageSize means that the replica has a different page size and must be recreated.
	ErrPageSize = errors.New("page size differs")
	// ErrMalformed means that the transaction has an invalid kind, size or page.
	ErrMalformed = errors.New("malformed transaction")
	// ErrUnsettled means that the replica's position is unknown. Set the position with [Replica.Settle] or
	// [Replica.Repair] first.
	//
	// The error wraps ErrChecksum, because a caller reacts to both errors by checking the replica's actual
	// content.
	ErrUnsettled = fmt.Errorf("replica content is unknown: %w", ErrChecksum)
	// ErrNotFenced means that the Replica does not hold the write lock, or that Fence did not complete.
	ErrNotFenced = errors.New("database is not fenced by this node")
)

// Config configures a [Replica].
type Config struct {
	DB *sqlitedb.DB // DB is the replica's database. It is required, and the caller closes it after the Replica.
	// Table holds the checksum of each page of DB. It is required, and the caller closes it after the Replica.
	Table *pagesum.Table

	// SyncLog blocks until everything appended to the caller's transaction log before the call is durable. It
	// is called before each checkpoint and before a position is recorded. The default does nothing.
	SyncLog func(context.Context) error
	// StatePath is the file in which the position is recorded. It is required.
	StatePath string
	// FileMode and FileGroup are applied to the database, -wal and -shm files, so that applications running as
	// another user can read the replica. A zero value leaves the mode or group unchanged.
	FileMode  os.FileMode
	FileGroup int

	// CheckpointFrames is the approximate number of new WAL frames that triggers a checkpoint. Once the WAL has
	// four times this many frames, a checkpoint may pause Apply to restart the WAL. The default is 1000.
	CheckpointFrames uint32
	// IdleAfter is how long the replica must go without a transaction to count as idle. An idle replica
	// checkpoints its WAL and saves its position to disk. The default is 3 s.
	IdleAfter time.Duration
	// IdleCheckpointInterval is the minimum time between two checkpoints of an idle replica, so that occasional
	// transactions share the fsyncs of one. The replica still frees its buffers after IdleAfter. The default is 0.
	IdleCheckpointInterval time.Duration
	// Busy, if set, reports whether the checkpoint of an idle replica should wait for another IdleAfter, because the
	// process has more urgent work. It does not delay the checkpoint of a long WAL.
	Busy func() bool
	// MaxPause is the initial timeout when a WAL restart waits for readers. Replication stalls during that
	// wait. The default is 5 ms.
	//
	// If readers keep preventing restarts, the timeout grows gradually to 40*MaxPause.
	MaxPause time.Duration
	// KeepWAL is the maximum size in bytes that the -wal file keeps after a WAL restart. A larger file is
	// truncated to zero. A file larger than KeepWAL/2 may be truncated too, if it is much larger than its
	// frames require. The default is the size of 8*CheckpointFrames frames.
	KeepWAL int64

	// Checkpointed, if set, is called by Run after each checkpoint attempt, and must not block. Its argument is
	// nil if the checkpoint succeeded or was skipped. The WAL keeps growing while checkpoints fail.
	Checkpointed func(error)

	Logger *slog.Logger // nil disables logging
}

// DefaultIdleAfter is the default of [Config.IdleAfter].
const DefaultIdleAfter = 3 * time.Second

func (c Config) withDefaults() Config {
	if c.SyncLog == nil {
		c.SyncLog = func(context.Context) error { return nil }
	}
	c.CheckpointFrames = cmp.Or(c.CheckpointFrames, 1000)
	c.IdleAfter = cmp.Or(max(c.IdleAfter, 0), DefaultIdleAfter)
	c.MaxPause = cmp.Or(max(c.MaxPause, 0), 5*time.Millisecond)
	c.KeepWAL = cmp.Or(max(c.KeepWAL, 0), sqlitefile.FrameOffset(8*c.CheckpointFrames, c.DB.PageSize()))
	if c.Checkpointed == nil {
		c.Checkpointed = func(error) {}
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}

// Start describes what is known about a replica when it is opened.
type Start int

// The possible values of Start.
const (
	// StartUnknown means that no position is recorded for this database file. The caller must determine the
	// database's position and pass it to [Replica.Settle], or overwrite the content with [Replica.Repair].
	StartUnknown Start = iota
	// StartUnfenced means that applications may have written to the database since the replica last saved its
	// position. Usually the reason is that this node was the primary.
	StartUnfenced
	// StartClean means that the replica is exactly at the recorded position.
	StartClean
	// StartCrashed means that the previous process recorded no clean shutdown, but the host did not reboot. The
	// replica may be ahead of its saved position.
	//
	// To recover, the caller merges all transactions after the saved position into one and applies that. See
	// [Coalesce].
	StartCrashed
	// StartRebooted means that the host went down without a clean shutdown, as in a power loss. The replica may
	// be ahead of the caller's transaction log, so its content must be verified before replication resumes.
	StartRebooted
	// StartTouched means that the file was modified after a clean shutdown, or was already suspected of damage.
	// The caller must verify every page before replication resumes.
	StartTouched
)

// String returns a human-readable description.
func (s Start) String() string {
	switch s {
	case StartUnknown:
		return "unknown"
	case StartUnfenced:
		return "after being unfenced"
	case StartClean:
		return "clean"
	case StartCrashed:
		return "after a crash"
	case StartRebooted:
		return "after a reboot"
	case StartTouched:
		return "after another process wrote to it"
	}
	return fmt.Sprintf("Start(%d)", int(s))
}

// A Doubt says how much of a replica must be checked for damage: no pages, a sample, or all pages.
type Doubt int

// These values say how many of a replica's pages must be checked for damage, from none to all.
const (
	DoubtNothing Doubt = iota
	DoubtSome          // verify a sample of pages, for example after a process died while writing
	DoubtAll           // verify every page
)

func (s Start) doubt(end sqlitedb.Written) Doubt {
	switch {
	case s == StartClean && end != (sqlitedb.Written{}):
		return DoubtNothing
	case s == StartClean, s == StartCrashed:
		return DoubtSome
	}
	return DoubtAll
}

// Replica is a live replica of a database, to which transactions are applied. It is safe for concurrent
// use; calls to Apply are serialized.
type Replica struct {
	c     Config
	files sqlitefile.Files
	start Start
	kick  chan struct{} // wakes Run after an Apply, Fence, Settle or Forget

	// fenced is true while the Replica keeps applications from writing by holding SQLite's write lock. It is
	// atomic so that the Fenced method never blocks.
	fenced    atomic.Bool
	expedited atomic.Bool // see expediteCheckpoint

	apply struct {
		vtime.Mutex // held while writing frames; guards the fields below
		// w writes frames to the WAL. It holds SQLite's write lock to keep applications from writing.
		w      *sqlitefile.Writer
		lock   *sqlitedb.WriteLock // excludes other users of the write lock in this process
		update *pagesum.Update     // buffer for a transaction's changes to the checksum table; reused
		page1  []byte              // reused buffer for page 1; nil while idle
		// marked is true if the database's read-only flag is known to be on disk. It is reset when the Replica
		// releases the write lock, because another process could then clear the flag.
		marked bool
		// The clean field is true while the state file still records the previous process's clean shutdown.
		// Apply rejects transactions until Fence has cleared that record. Otherwise, a crash of this process
		// would look like a clean shutdown at the next start.
		clean bool
		doubt Doubt // verification needed before the applied position can be trusted
	}
	record struct {
		// This mutex, r.record, serializes writes to the state file. Lock it before r.apply.
		vtime.Mutex
		state *stateFile
	}
	mu struct {
		sync.Mutex
		applied walstream.Position // position visible to readers; zero if the content is unknown
		durable walstream.Position // last position recorded in the state file for this database file; zero if none
		stats   Stats
	}
}

// Open opens a replica and loads its saved position. It does not lock the database or change its content. Call
// [Replica.Fence] before applying transactions.
func Open(c Config) (_ *Replica, err error) {
	c = c.withDefaults()
	if c.Table.PageSize() != c.DB.PageSize() {
		return nil, fmt.Errorf("open replica %s: %w: table %d, database %d", c.DB.Path(), ErrPageSize, c.Table.PageSize(),
			c.DB.PageSize())
	}
	r := &Replica{c: c, kick: make(chan struct{}, 1)}
	r.files = c.DB.Files()
	r.apply.w = sqlitefile.NewWriter(r.files)
	if err := r.setOwner(); err != nil {
		return nil, fmt.Errorf("open replica %s: %w", c.DB.Path(), err)
	}
	if r.record.state, err = openState(c.StatePath); err != nil {
		return nil, fmt.Errorf("open replica %s: %w", c.DB.Path(), err)
	}
	s := r.record.state.last
	now, err := c.DB.Written()
	if err != nil {
		return nil, fmt.Errorf("open replica %s: %w", c.DB.Path(), err)
	}
	r.start = startOf(s, c.DB.Identity(), now)
	if r.start != StartUnknown {
		r.mu.durable = s.position
	}
	if r.start != StartUnfenced {
		r.mu.applied = r.mu.durable
	}
	r.apply.clean, r.apply.doubt = s.clean, r.start.doubt(s.end)
	return r, nil
}

// startOf determines how the replica's previous run ended, such as cleanly or in a crash. s is the content of
// the state file, and id identifies the database file. The last argument is the database file's current
// modification time and size.
func startOf(s state, id sqlitedb.Identity, now sqlitedb.Written) Start {
	switch {
	case s.position.IsZero(), !s.isForFile(id):
		return StartUnknown
	case s.maybeDirty:
		return StartUnfenced
	case s.end != (sqlitedb.Written{}) && s.end != now:
		return StartTouched
	case s.clean:
		return StartClean
	case s.file.BootID == id.BootID:
		return StartCrashed
	}
	return StartRebooted
}

// setOwner applies the configured mode and group to the database, -wal and -shm files.
func (r *Replica) setOwner() error {
	for _, f := range []*os.File{r.files.Main, r.files.Wal, r.files.Shm} {
		if err := setOwner(f, r.c.FileMode, r.c.FileGroup); err != nil {
			return err
		}
	}
	return nil
}

// setOwner changes a file's mode and group where they differ; 0 keeps the current value. The file may belong to the
// application's user, and the kernel denies other users even a change to the same value.
func setOwner(f *os.File, mode os.FileMode, group int) error {
	if mode == 0 && group == 0 {
		return nil
	}
	info, err := f.Stat()
	if err != nil {
		return fmt.Errorf("check mode and group: %w", err)
	}
	if group != 0 && int(info.Sys().(*syscall.Stat_t).Gid) != group {
		if err := f.Chown(-1, group); err != nil {
			return fmt.Errorf("set group: %w", err)
		}
	}
	if mode != 0 && info.Mode() != mode {
		if err := f.Chmod(mode); err != nil {
			return fmt.Errorf("set mode: %w", err)
		}
	}
	return nil
}

// Start returns the condition in which Open found the replica, such as cleanly shut down or crashed.
func (r *Replica) Start() Start { return r.start }

// Doubt returns how much of the replica must be verified before its position can be trusted.
func (r *Replica) Doubt() Doubt {
	r.apply.Lock()
	defer r.apply.Unlock()
	return r.apply.doubt
}

// Distrust marks the replica as needing verification of every page against its expected checksum. Call it if
// the database file may have been altered, for example by a write that bypassed SQLite. The mark is saved to
// disk when the replica next saves its position.
func (r *Replica) Distrust() {
	r.apply.Lock()
	defer r.apply.Unlock()
	r.apply.doubt = DoubtAll
}

// Applied returns the replica's position, or zero if it is unknown. Right after a crash, the result can lag
// behind the replica's real content.
func (r *Replica) Applied() walstream.Position {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.applied
}

// Durable returns the last position recorded in the state file, up to which the database is durable. It is
// zero if none has been recorded for this database file.
func (r *Replica) Durable() walstream.Position {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.durable
}

// Settle sets the replica's position without changing its content, so that transactions can be applied from
// there.
//
// Settle checks nothing. The caller must have verified that both the content and the page checksums in
// Config.Table match pos.
func (r *Replica) Settle(pos walstream.Position) {
	r.apply.Lock()
	defer r.apply.Unlock()
	r.c.Table.Begin(r.c.Table.PageCount(), nil).Commit(pos)
	r.apply.doubt = DoubtNothing
	r.setApplied(pos)
	r.expediteCheckpoint() // Run may have retained the WAL until now
}

func (r *Replica) setApplied(pos walstream.Position) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.applied = pos
}

// Sync makes all applied transactions durable and saves the replica's position to disk. It neither checkpoints
// nor waits for readers. It does nothing if the position is unknown. It returns [ErrNotFenced] unless the
// Replica holds SQLite's write lock.
func (r *Replica) Sync(ctx context.Context) error { return r.recordPosition(ctx, false) }

// Close releases SQLite's write lock, but does not make the database writable. If the Replica holds the lock
// and knows its position, Close first saves that position and records a clean shutdown.
//
// [Replica.Run] must have returned. The Replica cannot be used afterwards.
func (r *Replica) Close(ctx context.Context) error {
	var errs []error
	r.apply.Lock()
	fenced, recorded := r.apply.w.Held(), r.apply.clean
	r.apply.Unlock()
	if fenced && !recorded {
		errs = append(errs, r.recordPosition(ctx, true))
	}
	r.apply.Lock()
	defer r.apply.Unlock()
	errs = append(errs, r.releaseLocked())
	return errors.Join(errs...)
}

// Overwritten reports whether another program appears to have overwritten the replica's file with a different
// one.
func (r *Replica) Overwritten() bool {
	r.record.Lock()
	defer r.record.Unlock()
	return r.overwrittenLocked()
}

// overwrittenLocked reports whether another file appears to have been copied over the replica. The sign is that
// the file's header has lost the read-only flag, which a replica normally has. The caller holds r.record.
func (r *Replica) overwrittenLocked() bool {
	if last := r.record.state.last; !last.isForFile(r.c.DB.Identity()) || last.maybeDirty || last.position.IsZero() {
		return false
	}
	if mark, err := sqlitefile.FileMark(r.files); err == nil && mark == sqlitefile.MarkFenced {
		return false
	}
	touched, err := r.c.DB.StillTouched()
	// The file lacks the read-only flag of a replica. Report it as overwritten if another process may have
	// modified it, or if its content has yet to be verified against the replica's position.
	return err != nil || touched || r.Doubt() != DoubtNothing
}

// recordPosition makes the applied transactions durable and writes their position to the state file. It first
// syncs the transaction log, the WAL and the page checksums, in that order. It does nothing if the position is
// unknown. The clean argument indicates a shutdown, after which nothing more is written.
func (r *Replica) recordPosition(ctx context.Context, clean bool) (err error) {
	r.record.Lock()
	defer r.record.Unlock()
	r.apply.Lock()
	held, doubt, pos := r.apply.w.Held(), r.apply.doubt, r.Applied()
	r.apply.Unlock()
	if !held {
		return fmt.Errorf("record position of %s: %w", r.c.DB.Path(), ErrNotFenced)
	}
	if pos.IsZero() {
		// The replica's position is unknown, so there is nothing to record.
		return nil
	}
	s := state{position: pos, clean: clean, file: r.c.DB.Identity()}
	overwritten := r.overwrittenLocked()
	switch {
	case doubt == DoubtAll, overwritten:
		s.end = unverified
	case clean && doubt == DoubtNothing:
		if s.end, err = r.shutdownStampLocked(ctx); err != nil {
			return fmt.Errorf("record position of %s: %w", r.c.DB.Path(), err)
		}
	}
	if r.record.state.sequence > 0 && s == r.record.state.last {
		return nil
	}
	if err := r.c.SyncLog(ctx); err != nil {
		return fmt.Errorf("record position of %s: sync log: %w", r.c.DB.Path(), err)
	}
	if err := r.files.SyncWAL(); err != nil {
		return fmt.Errorf("record position of %s: %w", r.c.DB.Path(), err)
	}
	// If another database was copied over the replica, do not flag that database as read-only. The node would
	// mistake a flagged database for its own replica, and would overwrite it instead of quarantining it.
	if !overwritten {
		// Set the read-only flag in the main database file, not only in the WAL. If someone later overwrites
		// that file with a writable database, the flag disappears from it, which reveals the overwrite.
		if err := r.c.DB.MarkFile(ctx, sqlitefile.MarkFenced); err != nil {
			return fmt.Errorf("record position of %s: %w", r.c.DB.Path(), err)
		}
	}
	// Flush the page checksums. On disk, the checksums must never be ahead of the transaction log. More
	// transactions may have been applied since the log was synced above, so the callback syncs the log once
	// more.
	if err := r.c.Table.FlushCurrent(func(walstream.Position) error { return r.c.SyncLog(ctx) }); err != nil {
		return fmt.Errorf("record position of %s: %w", r.c.DB.Path(), err)
	}
	if err := r.record.state.record(s); err != nil {
		return fmt.Errorf("%s: %w", r.c.DB.Path(), err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.durable = pos
	return nil
}
