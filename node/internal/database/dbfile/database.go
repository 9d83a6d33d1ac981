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
	// ErrAbsent indicates that there is no database file to use: the file is missing, empty or a placeholder,
	// or an operation needs it open and it is closed.
	ErrAbsent = errors.New("the file does not exist yet")
	// ErrForeign indicates that the file at a replica's path was neither created nor captured by this node.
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
	FetchLimiter Limiter // limits concurrent seeds and repairs
	// ForgetSQL makes the SQL worker close its pooled connections to the file at path. It may be nil.
	ForgetSQL func(ctx context.Context, path string) error

	openCount atomic.Int64 // number of open databases
}

// idleStagger is added to a replica's idle checkpoint delay for each database that is already open. A
// failover writes to all replicas at once, and simultaneous checkpoints would delay its completion.
const idleStagger = 10 * time.Millisecond

// Database is the local state of one database: its file, its checksum table and its state record. Only one
// role (follower or primary) drives it at a time, but the pull server may take snapshots concurrently.
type Database struct {
	*Shared
	Name, Path string
	Dir        string // DATA-DIR/state/NAME
	Progress   *Progress
	Counts     *metrics.Database
	lastPolled walstream.Position // end of the log at the last call of RecentlyActive
	lastActive time.Time          // when RecentlyActive last saw that position change

	// content is locked while a follower changes the file's content, while the file is opened or closed, and
	// while a snapshot starts.
	content sync.Mutex
	opened  *opened // The checkpoint goroutine; nil while the database is closed. Guarded by content.
	// The file of a database that is not replicated yet, or nil. This node holds its write lock while the file
	// is compared with other hosts' files or with the cluster's history. Guarded by content.
	frozen        *frozenFile
	capture       *capture.Capture // guarded by content; set while primary
	reportedStats reportedStats    // statistics already added to the metrics; guarded by content
	captureEnd    chan struct{}    // Closed when the running capture ends. Guarded by content.
	// borrowers counts the users of the open file, such as snapshots and rollbacks. Close waits for them.
	borrowers sync.WaitGroup
	fsyncs    batch.Group[struct{}] // batches concurrent SyncFiles calls
	flushes   sharedFlush           // batches concurrent FlushShared calls

	writable atomic.Bool               // Set while this process, as primary, lets applications write to the file.
	OpenedAt atomic.Pointer[time.Time] // When this process last made the database writable; nil if it never has.
	// ClosedAt is the [Clock] time just before [Database.Unfence] last made a read-only (fenced) file
	// writable, or 0 if it never has. Reopening the file after an abandoned switchover does not change it.
	ClosedAt atomic.Int64
	// Records the last switchover (planned change of primary) away from this node, or is nil. Unfence clears
	// it when it makes the database writable again.
	handover atomic.Pointer[handoverRecord]

	// Set while all clients are locked out because the WAL or wal-index is unusable. Only the running follower
	// or primary uses it.
	unusable *unusable
	// wasPrimary is set when the open file becomes writable. It is cleared when [Database.Settle] has turned
	// the file into a replica again, or the database is closed.
	wasPrimary atomic.Bool
	// Set while this node locks writers out of a new file that has taken the open file's path. Only the
	// running follower or primary uses it.
	replacement *replacement
	// Set when this node is the only voter and has lost its WAL irrecoverably. Cleared when capture resumes.
	// Only the running primary uses it.
	lostWAL bool

	Parts
}

// Parts holds the components of an open database, for use by its follower or primary. Database opens and
// closes them; they are nil while it is closed.
type Parts struct {
	File *sqlitedb.DB
	// Table holds each page's checksum as of the last logged transaction. It can differ from that until the
	// file is reconciled with the log.
	Table   *pagesum.Table
	Replica *apply.Replica // applies transactions and fences the file
}

// New returns an unopened database that stores its state in dir. moved is called whenever the position
// visible to readers changes, and must not block.
func New(s *Shared, name, path, dir string, counts *metrics.Database, moved func()) *Database {
	d := &Database{Shared: s, Name: name, Path: path, Dir: dir, Progress: NewProgress(), Counts: counts}
	d.Progress.OnStateChange = d.emitStateChange
	d.Progress.OnAdvance = moved
	return d
}

// opened tracks the checkpoint goroutine of an open database.
type opened struct {
	stop context.CancelFunc // stops the goroutine
	done chan struct{}      // closed when the goroutine has exited
}

// Open opens the file, its checksum table and its state record, and brings the table up to the end of the
// log. It does nothing if the database is already open.
//
// convert is set on a primary: it allows switching the file to WAL mode, and removes a placeholder. Open
// returns [ErrAbsent] if the file is missing or a placeholder, or if it is empty and convert is false.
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

// Close closes the database, which can be reopened later. It closes the parts in an order that preserves
// SQLite's file locks until this node's SQLite connections are closed.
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

// forgetSQLWait limits the wait for the SQL worker, which must never stall the node.
const forgetSQLWait = 250 * time.Millisecond

// forgetSQL makes the SQL worker close its pooled connections to the database. They would keep the file open,
// and keep its old pages cached if it is overwritten in place.
func (d *Database) forgetSQL(ctx context.Context) {
	if d.ForgetSQL == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), forgetSQLWait)
	defer cancel()
	if err := d.ForgetSQL(ctx, d.Path); err != nil { // The worker closes idle connections soon in any case.
		d.Logger.Debug("cannot close the SQL worker's connections", "database", d.Name, "error", err)
	}
}

// closeFiles closes the parts of the database, if it is open.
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
	// Check for an overwritten file once more, because the follower's periodic check may have missed a recent
	// overwrite.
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

// AppliedPath returns the path of the state record, which stores the file's applied position.
func (d *Database) AppliedPath() string { return filepath.Join(d.Dir, "applied") }

// Fence makes the database read-only for applications, if its file exists. It waits for a write transaction
// in progress until ctx is done. It also works if the file, its -wal or its -shm is damaged.
//
// If another file has replaced the database at its path, Fence fences that file only if the database was
// writable until now. Otherwise it leaves the file alone until the node becomes a follower.
func (d *Database) Fence(ctx context.Context) (err error) {
	for range maxSteps {
		// ErrRevoked means that the wal-index was made unusable in order to lock clients out. Retry: the next
		// attempt treats the files as replaced.
		if err = d.fenceOnce(ctx); !errors.Is(err, sqlitefile.ErrRevoked) {
			break
		}
	}
	return err
}

func (d *Database) fenceOnce(ctx context.Context) error {
	if d.writable.Load() && d.needsLockout() {
		// The WAL or wal-index is unusable. Only lock writers out now, because the next primary waits for this
		// call. The next Fence, Settle or Close does the slow recovery. Until then, the database stays
		// registered as writable with the guard process.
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

// openAndFence fences the file at the path. If the database has a log and the file is unfenced, it first
// records that applications may have written to the file.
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
	if !d.IsOpen() { // markDirty removed the previous file's WAL and closed the database, so open it again.
		return d.openAndFence(ctx)
	}
	return d.fenceOpenFile(ctx)
}

// CloseDisplaced fences and closes a primary's database whose content was replaced. If it cannot fence the
// database, it leaves it open for [Database.Fence] and returns nil. The open files may be the only way to
// lock out existing connections.
func (d *Database) CloseDisplaced(ctx context.Context) error {
	if !d.IsOpen() || d.checkPath() != nil || d.fenceWithin(ctx, replacedFenceTimeout) != nil {
		return nil //nolint:nilerr // Fence retries and reports
	}
	return d.Close(ctx)
}

// fenceWithin fences the open database, and waits at most limit for an application's transaction. On
// timeout, the error names the process whose transaction blocks the fence. A limit of 0 waits until ctx is
// done.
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

// fenceOpenFile makes an open database read-only, by taking its write lock and writing the fence mark to page
// 1. If the file system has become read-only, the lock alone suffices: the mark cannot be written, but
// applications cannot write either.
func (d *Database) fenceOpenFile(ctx context.Context) error {
	open := !d.Replica.Fenced()
	if err := d.Replica.Fence(ctx); err != nil && !(d.Replica.Fenced() && errors.Is(err, unix.EROFS)) {
		// The write lock is held, but the fence mark could not be written, typically because the disk is full. Tell
		// the guard, so that it does not kill this node for holding the lock.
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

// openReplica opens the file at the path as this node's replica. If this node did not create or capture the
// file, the outcome depends on the file:
//
// A file without rows is reused, and any other file is rejected with [ErrForeign]. But if Replace is set, or
// the file is an unreadable former replica, it is renamed and openReplica returns [ErrAbsent].
func (d *Database) openReplica(ctx context.Context) error {
	replace := d.Replace
	err := d.Open(ctx, false)
	if sqlitedb.Refused(err) == sqlitedb.NotWAL &&
		(!d.TXLog.Last(d.Name).IsZero() || !d.Embedded && sqlitedb.Rowless(d.Path)) {
		err = d.Open(ctx, true) // Converting to WAL mode is harmless, since the content is going to be replaced.
	}
	switch {
	case err == nil && (!d.TXLog.Last(d.Name).IsZero() || d.Replica.Start() != apply.StartUnknown):
		return nil
	case err == nil:
		rowless, rerr := d.fenceIfRowless(ctx)
		if rerr == nil && rowless && !replace {
			// No data to preserve: repair the file in place, so that existing readers see the replica.
			return d.Replica.Forget(ctx)
		}
		err = errors.Join(rerr, d.Close(ctx))
	case d.isForeign(err):
		// SQLite cannot use the file, and it was never this node's replica. The code below refuses or renames it.
		err = nil
	case unreadable(err) && d.TXLog.Last(d.Name).IsZero():
		// The file is a corrupt replica or was put there by another program. No reader can use it.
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

// isForeign reports whether an open error concerns a file that cannot be this cluster's replica. That is
// the case if the file is unreadable or not in WAL mode, and this node has neither a log nor a state record
// for the database.
func (d *Database) isForeign(refused error) bool {
	if sqlitedb.Refused(refused) != sqlitedb.NotWAL && !unreadable(refused) {
		return false
	}
	_, err := os.Stat(d.AppliedPath())
	return d.TXLog.Last(d.Name).IsZero() && errors.Is(err, fs.ErrNotExist)
}

// unreadable reports whether an open error means that SQLite cannot read the file as a database.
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

// AsidePath returns the new name for an orphaned WAL, without the "-wal" suffix. It prefers the name of the
// database file that was most recently moved aside (PATH.replaced-TIME), because the WAL may belong to that
// file: a process that still has the file open creates its WAL under the old name. If there is no such file,
// or it already has a -wal or -shm, AsidePath returns an unused name.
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

// MoveAside renames the file together with its WAL, so that it remains a complete database. It leaves a
// placeholder with the same owner, group and mode for the replica.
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

// Unfence makes the database writable. It returns whether it had to lift a fence and, if so, the point in
// the WAL where the applied transactions end.
//
// Before it lifts a fence, Unfence calls valid while holding the write lock. If valid returns false,
// because the lease has expired or the guard has fenced on the node's behalf, Unfence returns [ErrDeposed].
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
