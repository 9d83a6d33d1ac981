package dbfile

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile/longread"
	"github.com/lsnode/lsnode/internal/core/database/guard"
	"github.com/lsnode/lsnode/internal/core/database/quarantine"
	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/internal/core/database/release"
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/core/metrics"
	"github.com/lsnode/lsnode/internal/sys/batch"
	"github.com/lsnode/lsnode/internal/sys/clock"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/internal/sys/volume"
	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/filewatch"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/txlog"
)

var (
	// ErrAbsent indicates that there is no database file to use. The file is missing, empty, or only a
	// placeholder that reserves the path. Operations that need an open file also return it if the database is
	// closed.
	ErrAbsent = errors.New("the file does not exist yet")
	// ErrForeign indicates that a replica's path is occupied by a file that this node does not know as a copy
	// of the database.
	ErrForeign = errors.New("the file already exists and is not a known replica of this cluster; " +
		"stop the application, and move the file away or start with --replace, which renames it")
	// ErrUnrecognised accompanies ErrForeign once a comparison has shown that the file cannot become the replica.
	ErrUnrecognised = errors.New("its content matches no state in the primary's log")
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
	Volumes      *volume.Set   // may be nil
	StaleIndexes *StaleIndexes // may be nil
	FileMode     os.FileMode   // 0 unless the operator has set it
	FileGroup    int
	Embedded     bool // the application runs in this process
	Replace      bool // Rename a file that is not this cluster's replica, instead of refusing it (--replace).
	ReadReplica  bool // the node never votes
	OpenLimiter  Limiter
	FetchLimiter Limiter // limits concurrent downloads and repairs of replicas
	// UnfenceLimiter replaces OpenLimiter for the intact replicas of a new primary.
	UnfenceLimiter Limiter
	// AwaitCPU delays the opening of a database while the process has a backlog of work. It may be nil.
	AwaitCPU func(context.Context)
	// Backlogged reports whether the process has such a backlog now. It may be nil.
	Backlogged func() bool
	// FirstTXID returns the TXID with which a new database starts. It is above 1 if a deleted database had the
	// name. It may be nil.
	FirstTXID func(name string) walstream.TXID
	// OriginalMode returns the permissions of a database's file on another node, or 0 if they are unknown. It may be nil.
	OriginalMode func(ctx context.Context, name string) (os.FileMode, error)
	// ForgetSQL makes the SQL worker close its pooled connections to the file at path. It may be nil.
	ForgetSQL func(ctx context.Context, path string) error
	// Supersedes reports whether a follower quarantines an unrelated file at a database's path. It may be nil.
	Supersedes func(name string) bool
	// VotingHosts returns the number of voters, not counting the archive. It may be nil.
	VotingHosts func() int
	// Nominees has the databases that may have commits which are not in the transaction log. File events add databases.
	// A database whose commits are not being captured stays in the set.
	Nominees Nominees
	// Unsynced has the open databases with captured commits that [Database.SyncFiles] has not covered.
	Unsynced Nominees
	Pacing   Pacing
	// StateChanged is notified when a database changes its state or is dropped.
	StateChanged notify.Notifier

	openCount atomic.Int64 // number of open databases
	displaced sync.Map     // see [Shared.DisplacedWrites]; maps names to *displacement

	epochChange epochChange
}

// idleStagger is the delay between the idle checkpoints of successive databases. Without it, all replicas would
// checkpoint together after a failover and slow it down.
const idleStagger = 10 * time.Millisecond

// idleAfter returns how long the nth open replica waits before its idle checkpoint. All but the first hundred wait until
// a failover with thousands of databases has ended.
func idleAfter(n int) time.Duration {
	wait := apply.DefaultIdleAfter + time.Duration(n)*idleStagger
	if n > manyDatabases {
		wait += 10 * time.Second
	}
	return wait
}

// OpenCount returns the number of open databases.
func (s *Shared) OpenCount() int { return int(s.openCount.Load()) }

// Database is the local state of one database: its file, its table of page checksums, and its state record. The
// state record is the metadata that this node stores about the file.
//
// Only one role (follower or primary) drives a Database at a time, but other goroutines may take snapshots
// concurrently.
type Database struct {
	*Shared
	Location
	Mount
	Name     string
	Progress *Progress
	Counts   *metrics.Database

	// These parts do not depend on the content mutex.
	History   History
	Warning   LossWarning
	Modes     Modes
	Handover  Handover
	Disk      DiskCheck
	SoleWAL   SoleWAL
	Schema    SchemaWatch
	Structure StructureCheck
	Move      Move
	unsealed  unsealedMarker
	legacy    doubtFile

	Unadopted    Unadopted
	displacement displacement
	aside        asideWAL

	// This mutex is held while a follower changes the database file, while the file is opened or closed, and
	// while a snapshot starts.
	content vtime.Mutex
	// state says how the node holds the file, whether applications may write to it, and what is known to be wrong
	// with it. Decisions depend on this field, and never on which of the resources below exist.
	state fileState
	// checkpointer runs while the database is open. Guarded by the content mutex.
	checkpointer *checkpointer
	// capture reads new commits from the WAL on the primary. It is nil while no capture is running. Guarded by
	// the content mutex.
	capture *capture.Capture
	Capture RunningCapture // the same value, for callers that must not wait for the mutex
	// reportedStats holds the statistics that were already added to the metrics. Guarded by the content mutex.
	reportedStats reportedStats
	// captureEnd is closed when the running capture ends. Guarded by the content mutex.
	captureEnd chan struct{}
	heldBack   atomic.Bool // see HoldBack
	// borrowers counts the users of the open file, such as snapshots and rollbacks. Close waits for them.
	borrowers sync.WaitGroup
	longReads longread.Group
	fsyncs    batch.Group[struct{}]           // batches concurrent SyncFiles calls
	lastFsync lastFsync                       // used only by the running batch of fsyncs
	flushes   batch.Group[walstream.Position] // batches concurrent FlushShared calls

	// SchemaRenewal is the last transaction that [Database.RenewSchema] logged in this process, or nil.
	SchemaRenewal atomic.Pointer[walstream.Header]

	OpenedAt atomic.Pointer[time.Time] // When this process last made the database writable; nil if it never has.

	// unusable holds the lockout while the handle is LockedOut. Only the goroutine that runs this database as
	// follower or primary accesses it.
	unusable *unusable
	// The replacement field keeps writers out of any new file at the database's path, because their commits
	// would not be replicated. A current or former primary sets the field once its file is removed or replaced,
	// or its WAL is broken.
	//
	// Only the goroutine that runs this database as follower or primary accesses the field.
	replacement *replacement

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
	replica *apply.Replica // applies transactions and makes the file read-only or writable
	Pacer   *Pacer
	inspect *inspector
	// wasIntact is true if the last run shut down cleanly and had no reason to suspect the file.
	wasIntact bool
	// recreated is set if the file is newer than its state record was when the database was opened.
	recreated bool
	// endedCapture is the last capture of the open file, once it has ended. Guarded by the content mutex.
	endedCapture *capture.Capture

	WALDamage WALDamage
	// relinked is set by [Database.removeWALAtClose].
	relinked *relinkedFile
}

// New returns an unopened database that stores its state in dir. The moved callback runs whenever the position
// visible to readers changes, and must not block.
func New(s *Shared, name, path, dir string, counts *metrics.Database, moved func()) *Database {
	d := &Database{Shared: s, Name: name, Location: Location{Path: path, Dir: dir}, Progress: NewProgress(), Counts: counts,
		flushes: newFlushGroup()}
	d.History = History{node: s, name: name}
	d.Warning = LossWarning{node: s, name: name, at: &d.Location, progress: d.Progress}
	d.Modes = Modes{node: s, name: name, at: &d.Location}
	d.unsealed = unsealedMarker{node: s, name: name, at: &d.Location}
	d.Unadopted = Unadopted{d: d, comparison: comparisonFile(filepath.Join(dir, "comparison.json"))}
	d.legacy = doubtFile(filepath.Join(dir, "doubt"))
	d.Mount = Mount{node: s, name: name, at: &d.Location, history: &d.History,
		links: pathLinks{path: path, file: filepath.Join(dir, "links.json")}}
	d.SoleWAL = SoleWAL{d: d, stamps: stopStamps(dir), rescuing: txidMarker{dir, "rescuing-wal-"}}
	d.Schema.d = d
	d.Move.d = d
	d.aside.d = d
	d.Structure.init(d)
	d.Disk.marker = filepath.Join(dir, "unchecked")
	d.Progress.OnStateChange = d.emitStateChange
	d.Progress.OnAdvance = moved
	d.state.onInvalid = func(from, to reconcile.State) {
		d.Logger.Error("invalid transition of a file's state; please report this bug", "database", name, "from", from, "to", to)
	}
	return d
}

// checkpointer tracks the checkpoint goroutine of an open database.
type checkpointer struct {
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
	if d.state.isOpen() {
		return nil
	}
	if err := d.Unadopted.thawLocked(); err != nil {
		return err
	}
	if err := d.CheckVolume(); err != nil {
		return errors.Join(err, ErrAbsent)
	}
	st, err := os.Stat(d.Path)
	if err == nil && apply.IsPlaceholder(d.Target()) {
		if convert {
			err = apply.RemovePlaceholder(d.Target())
		}
		return errors.Join(fmt.Errorf("open %s: %w", d.Path, ErrAbsent), err)
	}
	if errors.Is(err, fs.ErrNotExist) || err == nil && !convert && st.Mode().IsRegular() && st.Size() == 0 {
		return fmt.Errorf("open %s: %w", d.Path, ErrAbsent)
	}
	if err := os.MkdirAll(d.Dir, 0o700); err != nil {
		return fmt.Errorf("create state directory: %w", err)
	}
	if err := release.Reclaim(ctx, d.Path, d.Embedded); err != nil {
		return err
	}
	file, err := sqlitedb.Open(ctx, d.Path, sqlitedb.Options{Convert: convert, Shared: d.Embedded})
	if err == nil {
		err = d.claimFile(file)
	}
	if err != nil {
		return err
	}
	table, err := d.openTable(ctx, file)
	if err != nil {
		return errors.Join(err, file.Close())
	}
	pacer := &Pacer{node: d.Shared, name: d.Name, file: file, longReads: &d.longReads}
	inspect := &inspector{name: d.Name, path: d.Path, file: file, table: table, log: d.TXLog, history: &d.History,
		pacer: pacer, counts: d.Counts}
	if err := inspect.refuseDamagedSchema(ctx); err != nil {
		return errors.Join(err, table.Close(), file.Close())
	}
	recreated := d.createdAfterRecord()
	replica, err := apply.Open(apply.Config{
		DB: file, Table: table, SyncLog: d.TXLog.Sync, Logger: d.Logger,
		StatePath: d.AppliedPath(), FileMode: d.Modes.atOpen(), FileGroup: d.FileGroup, Checkpointed: d.Progress.Checkpointed,
		IdleAfter: idleAfter(d.OpenCount()), IdleCheckpointInterval: time.Minute, Busy: d.PostponesCheckpoints,
	})
	if err == nil {
		err = d.legacy.migrate(ctx, replica)
	}
	if err == nil {
		err = d.migrateFenceMark(ctx, file, replica)
	}
	if err != nil {
		return errors.Join(err, table.Close(), file.Close())
	}
	d.Parts = Parts{File: file, Table: table, replica: replica, Pacer: pacer, inspect: inspect, recreated: recreated,
		wasIntact: replica.Start() == apply.StartClean || replica.Start() == apply.StartTouched && replica.Record().Ended}
	d.Modes.former = d.Modes.remembered()
	d.reviewLastRun()
	d.state.setHandle(reconcile.Open)
	d.startCheckpointer()
	d.warnMounted()
	d.Modes.remember(d.File)
	d.Volumes.Record(d.Path)
	if err := d.links.record(); err != nil {
		d.Logger.Warn("cannot record the links in the path, so lsnode may not wait for a missing one after a restart",
			"database", d.Name, "path", d.Path, "error", err)
	}
	return nil
}

// reviewLastRun notes what the files may have lost since they were last open.
func (d *Database) reviewLastRun() {
	d.Disk.opened()
	last, ok := d.TXLog.LastHeader(d.Name)
	if ok && d.replica.Record().Open && mayBeUnsynced(last, d.History.Now()) {
		d.Unsynced.Add(d.Name)
	}
	d.SoleWAL.opened(last.Post)
	if d.replica.Start() == apply.StartCrashed && d.inspect.aheadOfLog(d.replica.Applied()) {
		d.replica.Distrust()
	}
}

// startCheckpointer starts the goroutine that checkpoints the replica until Close.
func (d *Database) startCheckpointer() {
	ctx, stop := context.WithCancel(context.Background())
	o := &checkpointer{stop: stop, done: make(chan struct{})}
	replica := d.replica
	go func() {
		defer close(o.done)
		_ = replica.Run(ctx) // returns only when ctx is canceled
	}()
	d.checkpointer = o
	d.openCount.Add(1)
}

// Close closes the database, which can be reopened later. It closes this node's SQLite connections before the
// file descriptors, because closing a descriptor would drop the connections' file locks.
func (d *Database) Close(ctx context.Context) error {
	if d.state.get().Handle == reconcile.LockedOut {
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
	if !d.state.isOpen() {
		return nil
	}
	d.checkpointer.stop()
	<-d.checkpointer.done
	// Clear any checkpoint error from the status. The next failed checkpoint reports it again.
	d.Progress.Checkpointed(nil)
	d.awaitBorrowersLocked()
	d.Schema.last.Store(nil)
	d.Unsynced.Remove(d.Name, d.Unsynced.Ticket(d.Name))
	d.updateMetricsLocked()
	d.reportedStats.replica = apply.Stats{}
	d.Modes.remember(d.File)
	var err error
	// If another program has copied a file over the replica, record that fact on disk. Otherwise the next start
	// could mistake the file for a damaged replica, and repair it without first copying its data to the
	// quarantine directory.
	if d.replica.Overwritten() {
		err = d.noteOverwritten(ctx)
	}
	d.aside.close()
	d.StaleIndexes.watchReplacedIndex(d)
	if d.Disk.closing(d.File) {
		d.replica.Distrust() // a reboot would change the replica despite its clean shutdown
	}
	err = errors.Join(err, d.replica.Close(ctx))
	if d.relinked != nil {
		d.relinked.close(ctx)
	}
	err = errors.Join(err, d.Table.Close(), d.File.Close())
	d.checkpointer, d.Parts = nil, Parts{}
	d.state.setHandle(reconcile.Closed)
	d.openCount.Add(-1)
	return err
}

// awaitBorrowersLocked ends the long reads, and waits for all users of the open file.
func (d *Database) awaitBorrowersLocked() {
	d.longReads.SetClosing(true)
	d.borrowers.Wait()
	d.longReads.SetClosing(false)
}

// IsOpen reports whether the database is open.
func (d *Database) IsOpen() bool {
	d.content.Lock()
	defer d.content.Unlock()
	return d.state.isOpen()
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
		(d.History.exists() || !d.Embedded && sqlitedb.Rowless(d.Path)) {
		// A replica must be in WAL mode, but an unrelated database must stay unchanged. So convert the file in
		// only two cases: this node has replicated the database before, as its transaction log shows, or the
		// file has no rows to lose.
		err = d.Open(ctx, true)
	}
	switch {
	case err == nil && (d.History.exists() || d.replica.Start() != apply.StartUnknown):
		return nil
	case err == nil:
		rowless, rerr := d.fenceIfRowless(ctx)
		if rerr == nil && rowless && !replace {
			// The existing file has no rows, so mark it to be overwritten with the primary's data. Overwriting
			// it in place lets applications that already have it open see that data.
			return d.replica.Forget(ctx)
		}
		err = errors.Join(rerr, d.Close(ctx))
	case d.isForeign(err):
		// The open failed because an unrelated file occupies the replica's path. Clear the error and continue
		// below, where such a file is either rejected or renamed.
		err = nil
	case unreadable(err) && !d.History.exists():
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
	if err := d.Unadopted.ReplaceForeign(ctx); err != nil {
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
	return !d.History.exists() && errors.Is(err, fs.ErrNotExist)
}

// unreadable reports whether the error means that SQLite cannot read the file as a database.
func unreadable(refused error) bool {
	switch sqlitedb.Refused(refused) {
	case sqlitedb.NotDatabase, sqlitedb.Encrypted, sqlitedb.TooNew, sqlitedb.Malformed:
		return true
	}
	return false
}

// moveAside renames the database file and its WAL, to make room for a replica.
func (d *Database) moveAside() error { return d.renameAside(d.newAsidePath(), d.warnRenamed) }

func (d *Database) warnRenamed(aside string) {
	d.Logger.Warn("renamed an existing file at the replica's path", "database", d.Name, "path", d.Path, "aside", aside)
}

// SetCapture sets the running capture, or clears it if c is nil.
func (d *Database) SetCapture(c *capture.Capture) {
	d.content.Lock()
	defer d.content.Unlock()
	d.updateMetricsLocked()
	if d.capture != nil {
		close(d.captureEnd)
	}
	d.endedCapture = d.capture
	d.capture, d.reportedStats.capture, d.captureEnd = c, capture.Stats{}, make(chan struct{})
	d.Capture.set(c, d.File)
}

// LockContent blocks other goroutines from applying transactions or starting snapshots until unlock is
// called.
func (d *Database) LockContent() (unlock func()) {
	d.content.Lock()
	return d.content.Unlock
}
