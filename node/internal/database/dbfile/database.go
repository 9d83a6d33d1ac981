package dbfile

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/node/events"
	"github.com/lsnode/lsnode/node/internal/database/guard"
	"github.com/lsnode/lsnode/node/internal/host/batch"
	"github.com/lsnode/lsnode/node/internal/host/clock"
	"github.com/lsnode/lsnode/node/internal/metrics"
	"github.com/lsnode/lsnode/node/quarantine"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/durable"
	"github.com/lsnode/lsnode/walstream/filewatch"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
	"github.com/lsnode/lsnode/walstream/txlog"
	"golang.org/x/sys/unix"
)

var (
	// ErrAbsent indicates that there is no database file to use. The file is missing, empty, or only a
	// placeholder that reserves the path. Operations that need an open file also return it if the database is
	// closed.
	ErrAbsent = errors.New("the file does not exist yet")
	// ErrForeign indicates that a replica's path is occupied by a file that this node does not know as a copy
	// of the database.
	ErrForeign = errors.New("the file already exists and is not a known replica of this cluster; " +
		"move it away, or start with --replace, which renames it")
	// ErrDeposed indicates that this node may not act as primary in the given epoch, for example because its
	// lease has expired or its term has ended.
	ErrDeposed = errors.New("the lease has ended")
)

// Shared holds the services and settings common to all databases of a node.
type Shared struct {
	Logger       *slog.Logger
	Clock        *clock.Clock
	TXLog        *txlog.Log
	Gate         *Gate
	Quarantine   quarantine.Dir
	NodeName     string
	Guard        *guard.Client // nil if there is no guard process
	Watcher      *filewatch.Watcher
	Events       *events.Log
	Quarantined  chan struct{} // signaled when a quarantine entry is added; may be nil
	Create       apply.CreateOptions
	FileMode     os.FileMode
	FileGroup    int
	Embedded     bool // the application runs in this process
	Replace      bool // Rename a file that is not this cluster's replica, instead of refusing it (--replace).
	OpenLimiter  Limiter
	FetchLimiter Limiter // limits concurrent downloads and repairs of replicas
	// ForgetSQL makes the SQL worker close its pooled connections to the file at path. It may be nil.
	ForgetSQL func(ctx context.Context, path string) error

	openCount atomic.Int64 // number of open databases
}

// idleStagger is the delay between the idle checkpoints of successive databases. Without it, all replicas would
// checkpoint together after a failover and slow it down.
const idleStagger = 10 * time.Millisecond

// Database is the local state of one database: its file, its table of page checksums, and its state record. The
// state record is the metadata that this node stores about the file.
//
// Only one role (follower or primary) drives a Database at a time, but other goroutines may take snapshots
// concurrently.
type Database struct {
	*Shared
	Name, Path string
	Dir        string // DATA-DIR/state/NAME
	Progress   *Progress
	Counts     *metrics.Database
	lastPolled walstream.Position // end of the log at the last call of RecentlyActive
	lastActive time.Time          // when RecentlyActive last saw that the end of the log had moved

	// This mutex is held while a follower changes the database file, while the file is opened or closed, and
	// while a snapshot starts.
	content sync.Mutex
	// Handle for stopping the background checkpoint goroutine, or nil if the database is closed. Guarded by the
	// mutex Database.content.
	opened *opened
	// The write lock on this host's existing database file before replication starts here, or nil. The lock
	// keeps the file unchanged while its checksum is compared with data on other hosts. Guarded by the mutex
	// Database.content.
	frozen *frozenFile
	// capture reads new commits from the WAL on the primary. It is nil while no capture is running. Guarded by
	// the content mutex.
	capture *capture.Capture
	// reportedStats holds the statistics that were already added to the metrics. Guarded by the content mutex.
	reportedStats reportedStats
	// captureEnd is closed when the running capture ends. Guarded by the content mutex.
	captureEnd chan struct{}
	// borrowers counts the users of the open file, such as snapshots and rollbacks. Close waits for them.
	borrowers sync.WaitGroup
	fsyncs    batch.Group[struct{}]           // batches concurrent SyncFiles calls
	flushes   batch.Group[walstream.Position] // batches concurrent FlushShared calls

	writable atomic.Bool               // Set while this process, as primary, lets applications write to the file.
	OpenedAt atomic.Pointer[time.Time] // When this process last made the database writable; nil if it never has.
	// ClosedAt is a [Clock] time at which the database was still read-only, or 0. This node sets it just before
	// it lets applications write, so their commits come after that time. A canceled switchover does not change
	// it.
	ClosedAt atomic.Int64
	// Record of the last switchover in which this node passed the primary role to another node, or nil.
	// [Database.Unfence] clears it when this node makes the database writable again.
	handover atomic.Pointer[handoverRecord]

	// unusable is non-nil while all clients are locked out because the WAL or wal-index is missing or damaged.
	// The field needs no mutex, because only the goroutine that runs this database as follower or primary
	// accesses it.
	unusable *unusable
	// wasPrimary is set when the open file becomes writable. It is cleared when [Database.Settle] has turned
	// the file into a replica again, or the database is closed.
	wasPrimary atomic.Bool
	// The replacement field keeps writers out of any new file at the database's path, because their commits
	// would not be replicated. A current or former primary sets the field once its file is removed or replaced,
	// or its WAL is broken.
	//
	// Only the goroutine that runs this database as follower or primary accesses the field.
	replacement *replacement
	// lostWAL is true if this node is the only voter and the database may lack commits because its WAL was
	// deleted or damaged. It is used for a warning, and is cleared when replication resumes. Only the primary's
	// goroutine for this database accesses it.
	lostWAL bool

	Parts
}

// Parts holds the components of an open database, for use by its follower or primary. Database opens and
// closes them; they are nil while it is closed.
type Parts struct {
	File *sqlitedb.DB
	// Table holds a checksum for each page of the database, normally as of the newest commit in the transaction
	// log. It can be empty or out of date, for example after a crash, until it is rebuilt from the database
	// file.
	Table   *pagesum.Table
	Replica *apply.Replica // applies transactions and makes the file read-only or writable
}

// New returns an unopened database that stores its state in dir. The moved callback runs whenever the position
// visible to readers changes, and must not block.
func New(s *Shared, name, path, dir string, counts *metrics.Database, moved func()) *Database {
	d := &Database{Shared: s, Name: name, Path: path, Dir: dir, Progress: NewProgress(), Counts: counts,
		flushes: newFlushGroup()}
	d.Progress.OnStateChange = d.emitStateChange
	d.Progress.OnAdvance = moved
	return d
}

// opened tracks the checkpoint goroutine of an open database.
type opened struct {
	stop context.CancelFunc // stops the goroutine
	done chan struct{}      // closed when the goroutine has exited
}

// Open opens the database file, its page checksums, and this node's metadata about the file. It updates the
// checksums from the transaction log if possible. It does nothing if the database is already open.
//
// It returns [ErrAbsent] if there is no database at the path. A placeholder file, which lsnode creates to
// reserve the path, does not count as a database.
//
// If the convert argument is true, Open switches the file to WAL mode, or deletes a placeholder. If the
// argument is false, Open does neither, and returns ErrAbsent for an empty file too.
func (d *Database) Open(ctx context.Context, convert bool) (err error) {
	d.content.Lock()
	defer d.content.Unlock()
	if d.opened != nil {
		return nil
	}
	if err := d.thawLocked(); err != nil {
		return err
	}
	st, err := os.Stat(d.Path)
	if err == nil && apply.IsPlaceholder(d.Path) {
		if convert {
			err = apply.RemovePlaceholder(d.Path)
		}
		return errors.Join(fmt.Errorf("open %s: %w", d.Path, ErrAbsent), err)
	}
	if errors.Is(err, fs.ErrNotExist) || err == nil && !convert && st.Mode().IsRegular() && st.Size() == 0 {
		return fmt.Errorf("open %s: %w", d.Path, ErrAbsent)
	}
	if err := os.MkdirAll(d.Dir, 0o700); err != nil {
		return fmt.Errorf("create state directory: %w", err)
	}
	file, err := sqlitedb.Open(ctx, d.Path, sqlitedb.Options{Convert: convert, Shared: d.Embedded})
	if err != nil {
		return err
	}
	table, err := d.openTable(ctx, file)
	if err != nil {
		return errors.Join(err, file.Close())
	}
	replica, err := apply.Open(apply.Config{
		DB: file, Table: table, SyncLog: d.TXLog.Sync, Logger: d.Logger,
		StatePath: d.AppliedPath(), FileMode: d.FileMode, FileGroup: d.FileGroup, Checkpointed: d.Progress.Checkpointed,
		IdleAfter: apply.DefaultIdleAfter + time.Duration(d.openCount.Load())*idleStagger,
	})
	if err == nil {
		err = d.migrateDoubt(ctx, replica)
	}
	if err != nil {
		return errors.Join(err, table.Close(), file.Close())
	}
	d.Parts = Parts{File: file, Table: table, Replica: replica}
	d.startCheckpointer()
	d.warnMounted()
	return nil
}

// startCheckpointer starts the goroutine that checkpoints the replica until Close.
func (d *Database) startCheckpointer() {
	ctx, stop := context.WithCancel(context.Background())
	o := &opened{stop: stop, done: make(chan struct{})}
	replica := d.Replica
	go func() {
		defer close(o.done)
		_ = replica.Run(ctx) // returns only when ctx is canceled
	}()
	d.opened = o
	d.openCount.Add(1)
}

// Close closes the database, which can be reopened later. It closes this node's SQLite connections before the
// file descriptors, because closing a descriptor would drop the connections' file locks.
func (d *Database) Close(ctx context.Context) error {
	if d.unusable != nil {
		return d.closeUnusable(ctx, d.quarantineOpenFiles(ctx))
	}
	wasOpen := d.IsOpen()
	err := errors.Join(d.closeFiles(ctx), d.releasePath())
	if wasOpen {
		d.forgetSQL(ctx)
	}
	return err
}

// forgetSQLWait limits how long the node waits for the SQL worker to close its connections to a database. The
// worker runs clients' SQL, and must never stall the node.
const forgetSQLWait = 250 * time.Millisecond

// forgetSQL makes the SQL worker close its pooled connections to the database. They would keep the file open,
// and keep its old pages cached if it is overwritten in place.
func (d *Database) forgetSQL(ctx context.Context) {
	if d.ForgetSQL == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), forgetSQLWait)
	defer cancel()
	// Ask the SQL worker, which runs clients' SQL, to close its connections to this file. If the request fails,
	// logging is enough: the worker closes idle connections after a short time anyway.
	if err := d.ForgetSQL(ctx, d.Path); err != nil {
		d.Logger.Debug("cannot close the SQL worker's connections", "database", d.Name, "error", err)
	}
}

// closeFiles stops the checkpoint goroutine, waits for all users of the open file, and closes the database's
// files. It does nothing if the database is not open.
func (d *Database) closeFiles(ctx context.Context) error {
	d.content.Lock()
	defer d.content.Unlock()
	if d.opened == nil {
		return nil
	}
	d.opened.stop()
	<-d.opened.done
	// Clear any checkpoint error from the status. The next failed checkpoint reports it again.
	d.Progress.Checkpointed(nil)
	d.borrowers.Wait()
	d.updateMetricsLocked()
	d.reportedStats.replica = apply.Stats{}
	var err error
	// If another program has copied a file over the replica, record that fact on disk. Otherwise the next start
	// could mistake the file for a damaged replica, and repair it without first copying its data to the
	// quarantine directory.
	if d.Replica.Overwritten() {
		err = d.noteOverwritten(ctx)
	}
	d.wasPrimary.Store(false)
	err = errors.Join(err, d.Replica.Close(ctx), d.Table.Close(), d.File.Close())
	d.opened, d.Parts = nil, Parts{}
	d.openCount.Add(-1)
	return err
}

// IsOpen reports whether the database is open.
func (d *Database) IsOpen() bool {
	d.content.Lock()
	defer d.content.Unlock()
	return d.opened != nil
}

// AppliedPath returns the path of the state record. This node stores the database's applied position there, and
// whether applications may have written to the database.
func (d *Database) AppliedPath() string { return filepath.Join(d.Dir, "applied") }

// Fence makes the database read-only for applications, if its file exists. It waits for a write transaction in
// progress until ctx is done. It also works if the file, its -wal or its -shm is damaged.
//
// Another program may have replaced the database with a new file. A primary blocks writes to the new file too.
// So does a former primary, until its database has become a replica. A follower leaves the new file for
// [Database.Settle] to repair.
func (d *Database) Fence(ctx context.Context) (err error) {
	for range maxSteps {
		// ErrRevoked means that the database could not be marked read-only, so all connections were locked out
		// instead, including this node's own. In that case, call fenceOnce again. It recovers the files,
		// reopens the database and tries to mark it read-only.
		if err = d.fenceOnce(ctx); !errors.Is(err, sqlitefile.ErrRevoked) {
			break
		}
	}
	return err
}

func (d *Database) fenceOnce(ctx context.Context) error {
	if d.writable.Load() && d.needsLockout() {
		// The WAL or wal-index is unusable. A repair is slow and would delay the next primary, so just block
		// writers now. A later call to d.Fence, d.Settle or d.Close does the repair.
		//
		// The block is not durable, so the database stays registered with the guard. That separate process
		// makes the file read-only if lsnode crashes.
		if err := d.lockOut(ctx); err != nil {
			return err
		}
		if err := d.holdPath(ctx); err != nil {
			return err
		}
		d.Counts.Fences.Inc()
		d.setWritable(false)
		return nil
	}
	if err := d.closeIfReplaced(ctx); err != nil {
		return err
	}
	if err := d.resetUnusable(ctx); err != nil {
		return err
	}
	if !d.TXLog.Last(d.Name).IsZero() && !d.matchesRecord() && !d.writable.Load() {
		return d.Guard.Closed(d.Name)
	}
	return d.openAndFence(ctx)
}

// openAndFence opens the database file and makes it read-only.
//
// A replicated database that is still writable may hold commits that the transaction log lacks. openAndFence
// therefore first writes a "possibly modified" flag to disk. Without the flag, the read-only file would look
// like an unmodified replica after a crash.
func (d *Database) openAndFence(ctx context.Context) error {
	logged := !d.TXLog.Last(d.Name).IsZero()
	err := d.openReplica(ctx)
	if unreadable(err) && logged && d.writable.Load() {
		return d.evictUnreadable(ctx)
	}
	if errors.Is(err, ErrAbsent) {
		return d.Guard.Closed(d.Name)
	}
	if err != nil {
		return err
	}
	mark, err := d.readMark(ctx)
	if err == nil && mark <= sqlitefile.MarkWAL && !d.Replica.Record().Open && logged {
		err = d.markDirty(ctx)
	}
	if err != nil {
		return err
	}
	// The markDirty call above may have closed the database to remove a stale WAL. In that case, run this
	// function again to reopen the database.
	if !d.IsOpen() {
		return d.openAndFence(ctx)
	}
	return d.fenceOpenFile(ctx)
}

// CloseDisplaced tries to make a primary's database read-only and close it. Call it after another program has
// overwritten the file in place.
//
// It returns nil and leaves the database open in these cases:
//   - The file, its -wal or its -shm was deleted, swapped for another file, or damaged.
//   - The database cannot be made read-only.
//
// A later [Database.Fence] then needs the open files to lock out applications that are still connected.
func (d *Database) CloseDisplaced(ctx context.Context) error {
	if !d.IsOpen() || d.checkPath() != nil || d.fenceWithin(ctx, replacedFenceTimeout) != nil {
		return nil // Fence retries and reports
	}
	return d.Close(ctx)
}

// fenceWithin makes the open database read-only, and waits at most the given limit for an application's write
// transaction. On timeout, the error names the blocking process if that is known. A limit of 0 waits until ctx
// is done.
func (d *Database) fenceWithin(ctx context.Context, limit time.Duration) error {
	if limit == 0 {
		return d.fenceOpenFile(ctx)
	}
	closing, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := d.fenceOpenFile(closing)
	if err != nil && ctx.Err() == nil && closing.Err() != nil {
		return fmt.Errorf("fence database %s within %v: %w", d.Name, limit, err)
	}
	return err
}

// fenceOpenFile makes an open database read-only. It takes the write lock and writes the fence mark, a
// read-only flag in the database header. If the file system has become read-only, the lock alone suffices: the
// mark cannot be written, but applications cannot write either.
func (d *Database) fenceOpenFile(ctx context.Context) error {
	open := !d.Replica.Fenced()
	if err := d.Replica.Fence(ctx); err != nil && !(d.Replica.Fenced() && errors.Is(err, unix.EROFS)) {
		// Marking the file read-only failed, typically because the disk is full. If this node blocks writers by
		// keeping the write lock instead, tell the guard. That watchdog process could otherwise mistake the
		// held lock for a hang and kill the node.
		if d.Replica.Fenced() && d.writable.Load() {
			err = errors.Join(err, d.Guard.Locked(guard.Database{Name: d.Name, Path: d.Path}))
		}
		return err
	}
	if open {
		d.Counts.Fences.Inc()
	}
	d.setWritable(false)
	return d.Guard.Closed(d.Name)
}

// openReplica opens the database file for use as this node's replica.
//
// If the node has neither a transaction log nor a recorded position for the file, the first matching rule
// applies:
//   - If lsnode was started with --replace, openReplica renames the file and returns [ErrAbsent].
//   - It does the same if the file is corrupt and this node's metadata shows that a replica used to be there.
//   - It reuses a database without rows as the replica.
//   - It rejects any other file with [ErrForeign].
func (d *Database) openReplica(ctx context.Context) error {
	replace := d.Replace
	err := d.Open(ctx, false)
	if sqlitedb.Refused(err) == sqlitedb.NotWAL &&
		(!d.TXLog.Last(d.Name).IsZero() || !d.Embedded && sqlitedb.Rowless(d.Path)) {
		// A replica must be in WAL mode, but an unrelated database must stay unchanged. So convert the file in
		// only two cases: this node has replicated the database before, as its transaction log shows, or the
		// file has no rows to lose.
		err = d.Open(ctx, true)
	}
	switch {
	case err == nil && (!d.TXLog.Last(d.Name).IsZero() || d.Replica.Start() != apply.StartUnknown):
		return nil
	case err == nil:
		rowless, rerr := d.fenceIfRowless(ctx)
		if rerr == nil && rowless && !replace {
			// The existing file has no rows, so mark it to be overwritten with the primary's data. Overwriting
			// it in place lets applications that already have it open see that data.
			return d.Replica.Forget(ctx)
		}
		err = errors.Join(rerr, d.Close(ctx))
	case d.isForeign(err):
		// The open failed because an unrelated file occupies the replica's path. Clear the error and continue
		// below, where such a file is either rejected or renamed.
		err = nil
	case unreadable(err) && d.TXLog.Last(d.Name).IsZero():
		// The file at the replica's path is not a readable database. It is either a corrupt replica or another
		// program's file.
		d.Logger.Warn("the file at the replica's path is not a database; renaming it and rebuilding the replica",
			"database", d.Name, "error", err)
		err, replace = nil, true
	}
	if err != nil {
		return err
	}
	if !replace {
		return fmt.Errorf("replicate to %s: %w", d.Path, ErrForeign)
	}
	if err := d.ReplaceForeign(ctx); err != nil {
		return err
	}
	return fmt.Errorf("open %s: %w", d.Path, ErrAbsent)
}

// isForeign reports whether an error from [Database.Open] means that an unrelated file occupies the replica's
// path. If this node has a transaction log or state file for the database, the file is assumed to be the
// replica, and isForeign returns false.
func (d *Database) isForeign(refused error) bool {
	if sqlitedb.Refused(refused) != sqlitedb.NotWAL && !unreadable(refused) {
		return false
	}
	_, err := os.Stat(d.AppliedPath())
	return d.TXLog.Last(d.Name).IsZero() && errors.Is(err, fs.ErrNotExist)
}

// unreadable reports whether the error means that SQLite cannot read the file as a database.
func unreadable(refused error) bool {
	switch sqlitedb.Refused(refused) {
	case sqlitedb.NotDatabase, sqlitedb.Encrypted, sqlitedb.TooNew, sqlitedb.Malformed:
		return true
	}
	return false
}

func (d *Database) newAsidePath() string {
	return d.Path + ".replaced-" + time.Now().UTC().Format("20060102T150405.000000000")
}

// AsidePath chooses a new name for a WAL whose database file is missing. The caller appends "-wal" to the
// result.
//
// lsnode sometimes renames a database to clear its path. A process that has the database open still creates its
// WAL under the old name. To reunite the two files, AsidePath returns the path of the most recently renamed
// database.
//
// AsidePath returns an unused path if no database was renamed, or if that database already has a -wal or -shm
// file.
func (d *Database) AsidePath() string {
	last := ""
	beside, err := os.ReadDir(filepath.Dir(d.Path)) // ReadDir sorts by name, so a -wal comes after its database file.
	for _, file := range beside {
		if strings.HasPrefix(file.Name(), filepath.Base(d.Path)+".replaced-") {
			last = file.Name()
		}
	}
	if err != nil || last == "" || strings.HasSuffix(last, "-wal") || strings.HasSuffix(last, "-shm") {
		return d.newAsidePath()
	}
	return filepath.Join(filepath.Dir(d.Path), last)
}

// MoveAside renames the database file and its WAL, to make room for a replica. It reserves the path with an
// empty read-only database, which keeps the old file's owner, group and mode.
func (d *Database) MoveAside() error { return d.renameAside(d.newAsidePath()) }

func (d *Database) renameAside(aside string) error {
	old, err := os.Stat(d.Path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("rename the existing file: %w", err)
	}
	for _, suffix := range []string{"", "-wal"} {
		if err := os.Rename(d.Path+suffix, aside+suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("rename the existing file: %w", err)
		}
	}
	if err := durable.Remove(d.Path + "-shm"); err != nil {
		return err
	}
	d.Logger.Warn("renamed an existing file at the replica's path", "database", d.Name, "path", d.Path, "aside", aside)
	if old != nil {
		if err := apply.CreatePlaceholderLike(d.Path, old); err != nil {
			return err
		}
	}
	return durable.SyncDir(filepath.Dir(d.Path))
}

// Unfence makes the database writable. If the file was read-only until now, Unfence returns true and the
// location in the WAL after which application commits will appear.
//
// Just before it allows writes to a read-only file, Unfence runs the callback under the write lock. The
// callback reports whether this node may still act as primary. If the callback returns false, Unfence returns
// [ErrDeposed].
func (d *Database) Unfence(ctx context.Context, valid func() bool) (place walstream.Place, lifted bool, err error) {
	if err := d.Guard.Opening(guard.Database{Name: d.Name, Path: d.Path}); err != nil {
		return place, false, err
	}
	mark, err := d.Replica.Mark()
	if err != nil {
		return place, false, err
	}
	if mark <= sqlitefile.MarkWAL && !d.Replica.Fenced() {
		d.setWritable(true)
		return place, false, nil
	}
	if err := d.Replica.Fence(ctx); err != nil {
		return place, false, err
	}
	if !valid() {
		return place, false, fmt.Errorf("open %s for writing: %w", d.Path, ErrDeposed)
	}
	d.ClosedAt.Store(Clock())
	d.handover.Store(nil)
	if place, err = d.Replica.Unfence(ctx); err != nil {
		return place, false, err
	}
	d.setWritable(true)
	return place, true, nil
}

// SetCapture sets the running capture, or clears it if c is nil.
func (d *Database) SetCapture(c *capture.Capture) {
	d.content.Lock()
	defer d.content.Unlock()
	d.updateMetricsLocked()
	if d.capture != nil {
		close(d.captureEnd)
	}
	d.capture, d.reportedStats.capture, d.captureEnd = c, capture.Stats{}, make(chan struct{})
}

// LockContent blocks other goroutines from applying transactions or starting snapshots until unlock is
// called.
func (d *Database) LockContent() (unlock func()) {
	d.content.Lock()
	return d.content.Unlock
}
