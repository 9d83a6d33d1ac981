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
	// ErrAbsent says that there is no file where a database is expected.
	ErrAbsent = errors.New("there is no file yet")
	// ErrForeign says that the file at a copy's path is no copy that this node
	// has made or captured.
	ErrForeign = errors.New("a file is in the way that is not this cluster's copy as far as this node knows: " +
		"move it away, or start with --replace, which keeps it aside")
	// ErrDeposed says that this node may not ship any more.
	ErrDeposed = errors.New("the lease has ended")
)

// Shared is what all databases of a node use together.
type Shared struct {
	Logger      *slog.Logger
	Clock       *clock.Clock
	TXLog       *txlog.Log
	Gate        *Gate
	Quarantine  quarantine.Dir
	NodeName    string        // this node's name
	Guard       *guard.Client // nil: none
	Watcher     *filewatch.Watcher
	Events      *events.Log
	Quarantined chan struct{} // holds a token when there is more in quarantine; nil: nobody looks
	Create      apply.CreateOptions
	FileMode    os.FileMode
	FileGroup   int
	Embedded    bool // the application is in this process
	Replace     bool // files in the way of copies are put aside
	Turns       Turns
	Fetches     Turns // of whole copies, or of what differs

	openCount atomic.Int64 // how many databases are open
}

// A copy is checkpointed when nothing was applied for a while. A change of primary writes to all copies at once, and
// their checkpoints would keep it from its end: so each copy waits a little longer than the one opened before.
const idleApart = 10 * time.Millisecond

// Database is one database on this node: its file, its table of page checksums
// and what is known of both. One role at a time moves it; the server of pulls
// may take snapshots meanwhile.
type Database struct {
	*Shared
	Name, Path string
	Dir        string // DATA-DIR/state/NAME
	Progress   *Progress
	Counts     *metrics.Database
	stood      walstream.Position // at upkeep's last look; of upkeep
	movedAt    time.Time          // when that was news; of upkeep

	// content is held while what the file holds, or which file it is, changes on a
	// follower, and while a snapshot begins.
	content    sync.Mutex
	opened     *opened               // guarded by content; nil: not open
	frozen     *frozenFile           // guarded by content; set while a file that is not open is being compared
	capture    *capture.Capture      // guarded by content; set while primary
	counted    counted               // guarded by content
	captureEnd chan struct{}         // guarded by content; closed when that capture ends
	lent       sync.WaitGroup        // uses of the open file by others: the server of pulls, and repairs
	fsyncs     batch.Group[struct{}] // of the database's own files

	writable atomic.Bool               // the fence was lifted here, and not put up again
	OpenedAt atomic.Pointer[time.Time] // when that was; nil: never
	// ClosedAt says, by [Clock], when it was closed to writers last, as far as it was opened since; 0: it never was
	ClosedAt atomic.Int64
	handed   atomic.Pointer[handed] // since it was opened; nil: to nobody

	unusable *unusable // set while all clients are locked out of the open files; used by the role

	Parts
}

// Parts are what an open database consists of, for the role that moves it; nil while it
// is closed. The database opens and closes them.
type Parts struct {
	File    *sqlitedb.DB
	Table   *pagesum.Table // of the checksums of its pages, at the log's end
	Replica *apply.Replica // which writes to the file and closes it to other writers
}

// New returns a database that is not open yet. Its state is kept in dir. moved is
// called when readers see something newer, and must not block.
func New(s *Shared, name, path, dir string, counts *metrics.Database, moved func()) *Database {
	d := &Database{Shared: s, Name: name, Path: path, Dir: dir, Progress: NewProgress(), Counts: counts}
	d.Progress.Tell = d.tellState
	d.Progress.Moved = moved
	return d
}

// opened is what exists while a database is open.
type opened struct {
	stop context.CancelFunc // ends the replica's upkeep
	done chan struct{}      // closed when it has ended
}

// Open opens the file with all that belongs to it, unless it is open, and
// brings the table of page checksums up to the log's end. ErrAbsent: there is no
// file, or, where this is a copy, one without content. convert allows to put an
// ordinary database into WAL mode, so it is not a copy.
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
	if err == nil && apply.Held(d.Path) {
		if convert {
			err = apply.GiveBack(d.Path)
		}
		return errors.Join(fmt.Errorf("open %s: %w", d.Path, ErrAbsent), err)
	}
	if errors.Is(err, fs.ErrNotExist) || err == nil && !convert && st.Mode().IsRegular() && st.Size() == 0 {
		return fmt.Errorf("open %s: %w", d.Path, ErrAbsent)
	}
	if err := os.MkdirAll(d.Dir, 0o700); err != nil {
		return fmt.Errorf("make state directory: %w", err)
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
		IdleAfter: apply.DefaultIdleAfter + time.Duration(d.openCount.Load())*idleApart,
	})
	if err == nil {
		err = d.takeDoubt(ctx, replica)
	}
	if err != nil {
		return errors.Join(err, table.Close(), file.Close())
	}
	d.Parts = Parts{File: file, Table: table, Replica: replica}
	d.startUpkeep()
	d.warnMounted()
	return nil
}

// startUpkeep lets the replica checkpoint the copy until close.
func (d *Database) startUpkeep() {
	ctx, stop := context.WithCancel(context.Background())
	o := &opened{stop: stop, done: make(chan struct{})}
	replica := d.Replica
	go func() {
		defer close(o.done)
		_ = replica.Run(ctx) // ends with ctx only
	}()
	d.opened = o
	d.openCount.Add(1)
}

// Close closes everything, in the order that keeps SQLite's locks whole until
// its connections are gone. It may be opened again.
func (d *Database) Close(ctx context.Context) error {
	if d.unusable != nil {
		return d.closeUnusable(ctx, d.keepLeftBehind(ctx))
	}
	d.content.Lock()
	defer d.content.Unlock()
	if d.opened == nil {
		return nil
	}
	d.opened.stop()
	<-d.opened.done
	d.Progress.Checkpointed(nil) // what failed is told again by whoever fails next
	d.lent.Wait()
	d.countLocked()
	d.counted.replica = apply.Stats{}
	var err error
	if d.Replica.Overwritten() { // too recently for a periodic check to have noticed
		err = d.noteOverwritten(ctx)
	}
	err = errors.Join(err, d.Replica.Close(ctx), d.Table.Close(), d.File.Close())
	d.opened, d.Parts = nil, Parts{}
	d.openCount.Add(-1)
	return err
}

// IsOpen tells whether the file is open.
func (d *Database) IsOpen() bool {
	d.content.Lock()
	defer d.content.Unlock()
	return d.opened != nil
}

// AppliedPath is where the position is recorded at which the file stands.
func (d *Database) AppliedPath() string { return filepath.Join(d.Dir, "applied") }

// Fence closes the database to writers, if its file is there: it waits for a
// write transaction that is under way, until ctx ends. It succeeds whatever state
// the file, its -wal and its -shm are in.
//
// Another file that took its place is none of the cluster's. It is fenced if applications could write here until now.
// Otherwise it is left alone until the node is to follow.
func (d *Database) Fence(ctx context.Context) (err error) {
	for range maxSteps {
		// A revoked wal-index makes the next attempt treat the files as replaced.
		if err = d.fenceOnce(ctx); !errors.Is(err, sqlitefile.ErrRevoked) {
			break
		}
	}
	return err
}

func (d *Database) fenceOnce(ctx context.Context) error {
	if d.writable.Load() && d.needsLockout() {
		// The next primary waits for this call, so the slow steps are left to the next Fence, Settle or Close.
		// The guard stays responsible until then.
		if err := d.lockOut(ctx); err != nil {
			return err
		}
		d.Counts.Fences.Inc()
		d.tellFence(false)
		return nil
	}
	if err := d.leaveReplaced(ctx); err != nil {
		return err
	}
	if err := d.resetUnusable(ctx); err != nil {
		return err
	}
	logged := !d.TXLog.Last(d.Name).IsZero()
	if logged && !d.recorded() && !d.writable.Load() {
		return d.Guard.Closed(d.Name)
	}
	err := d.openCopy(ctx)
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
		err = d.suspect(ctx)
	}
	if err != nil {
		return err
	}
	if !d.IsOpen() { // it had the WAL of a copy
		return d.Guard.Closed(d.Name)
	}
	return d.shut(ctx)
}

// CloseDisplaced closes a primary's database whose content was replaced, but only once the mark is committed: the open
// files may be the only way to reach the applications' connections. Otherwise the database stays open for
// [Database.Fence].
func (d *Database) CloseDisplaced(ctx context.Context) error {
	if !d.IsOpen() || d.inPlace() != nil || d.shutWithin(ctx, leaveWait) != nil {
		return nil //nolint:nilerr // Fence retries and reports
	}
	return d.Close(ctx)
}

// shutWithin is shut with a limit: an error names the process whose transaction is in the way. 0: as long as ctx
// allows.
func (d *Database) shutWithin(ctx context.Context, limit time.Duration) error {
	if limit == 0 {
		return d.shut(ctx)
	}
	closing, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := d.shut(closing)
	if err != nil && ctx.Err() == nil && closing.Err() != nil {
		return fmt.Errorf("close database %s to writers within %v: %w", d.Name, limit, err)
	}
	return err
}

// shut is fence of a file that is open. Where the file system has become read-only the mark can't be
// written, and nobody can write anything else: with the write lock held it is closed.
func (d *Database) shut(ctx context.Context) error {
	open := !d.Replica.Fenced()
	if err := d.Replica.Fence(ctx); err != nil && !(d.Replica.Fenced() && errors.Is(err, unix.EROFS)) {
		if d.Replica.Fenced() && d.writable.Load() { // the disk is full: the lock keeps writers out until a retry succeeds
			err = errors.Join(err, d.Guard.Locked(guard.Database{Name: d.Name, Path: d.Path}))
		}
		return err
	}
	if open {
		d.Counts.Fences.Inc()
	}
	d.tellFence(false)
	return d.Guard.Closed(d.Name)
}

// openCopy opens a file that this node has made or captured. Another one is
// left alone, or put aside where that was asked for or no table of it has a row.
func (d *Database) openCopy(ctx context.Context) error {
	replace := d.Replace
	err := d.Open(ctx, false)
	if sqlitedb.Refused(err) == sqlitedb.NotWAL &&
		(!d.TXLog.Last(d.Name).IsZero() || !d.Embedded && sqlitedb.Rowless(d.Path)) {
		err = d.Open(ctx, true) // it doesn't stay where it is
	}
	switch {
	case err == nil && (!d.TXLog.Last(d.Name).IsZero() || d.Replica.Start() != apply.StartUnknown):
		return nil
	case err == nil:
		rowless, rerr := d.closeRowless(ctx)
		if rerr == nil && rowless && !replace {
			return d.Replica.Forget(ctx) // there is nothing to keep: it becomes the copy, and whoever reads it sees that
		}
		err = errors.Join(rerr, d.Close(ctx))
	case d.strange(err):
		err = nil // whatever is wrong with it
	case unreadable(err) && d.TXLog.Last(d.Name).IsZero():
		// It was the copy, or somebody put it there: no reader has any use of it.
		d.Logger.Warn("what is in the copy's place is no database: it is put aside and the copy made anew",
			"database", d.Name, "error", err)
		err, replace = nil, true
	}
	if err != nil {
		return err
	}
	if !replace {
		return fmt.Errorf("take %s: %w", d.Path, ErrForeign)
	}
	if err := d.ReplaceForeign(ctx); err != nil {
		return err
	}
	return fmt.Errorf("open %s: %w", d.Path, ErrAbsent)
}

// strange tells whether a file that was refused for what it is can't be a copy of
// this node's either, since this node has never had any.
func (d *Database) strange(refused error) bool {
	if sqlitedb.Refused(refused) != sqlitedb.NotWAL && !unreadable(refused) {
		return false
	}
	_, err := os.Stat(d.AppliedPath())
	return d.TXLog.Last(d.Name).IsZero() && errors.Is(err, fs.ErrNotExist)
}

// unreadable tells whether a file was refused since it is no database that anybody could read
// as one.
func unreadable(refused error) bool {
	switch sqlitedb.Refused(refused) {
	case sqlitedb.NotDatabase, sqlitedb.Encrypted, sqlitedb.TooNew, sqlitedb.Malformed:
		return true
	}
	return false
}

func (d *Database) newAside() string {
	return d.Path + ".replaced-" + time.Now().UTC().Format("20060102T150405.000000000")
}

// Aside returns the name of the file that a WAL in the database's place belongs to: the one that was put aside last, if
// it has none. Who had that open goes on with a WAL that he makes by the old name.
func (d *Database) Aside() string {
	last := ""
	beside, err := os.ReadDir(filepath.Dir(d.Path)) // ascending, and a WAL comes after its database
	for _, file := range beside {
		if strings.HasPrefix(file.Name(), filepath.Base(d.Path)+".replaced-") {
			last = file.Name()
		}
	}
	if err != nil || last == "" || strings.HasSuffix(last, "-wal") || strings.HasSuffix(last, "-shm") {
		return d.newAside()
	}
	return filepath.Join(filepath.Dir(d.Path), last)
}

// PutAside renames the file and what SQLite has beside it, so that it stays a
// whole database. Its place is held for a copy, which gets its owner, group and mode.
func (d *Database) PutAside() error { return d.renameAside(d.newAside()) }

func (d *Database) renameAside(aside string) error {
	old, err := os.Stat(d.Path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("put the file aside: %w", err)
	}
	for _, suffix := range []string{"", "-wal"} {
		if err := os.Rename(d.Path+suffix, aside+suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("put the file aside: %w", err)
		}
	}
	if err := durable.Remove(d.Path + "-shm"); err != nil {
		return err
	}
	d.Logger.Warn("put a file aside that was in the way of a copy", "database", d.Name, "path", d.Path, "aside", aside)
	if old != nil {
		if err := apply.HoldLike(d.Path, old); err != nil {
			return err
		}
	}
	return durable.SyncDir(filepath.Dir(d.Path))
}

// Unfence opens the database for writing, if it is closed. lifted tells that it
// was, and place is then where in the WAL all that was applied ends. valid is
// asked while nobody can write: ErrDeposed is returned if this node may not any
// more, by its lease or since its guard has closed the database in its stead.
func (d *Database) Unfence(ctx context.Context, valid func() bool) (place walstream.Place, lifted bool, err error) {
	if err := d.Guard.Opening(guard.Database{Name: d.Name, Path: d.Path}); err != nil {
		return place, false, err
	}
	mark, err := d.Replica.Mark()
	if err != nil {
		return place, false, err
	}
	if mark <= sqlitefile.MarkWAL && !d.Replica.Fenced() {
		d.tellFence(true)
		return place, false, nil
	}
	if err := d.Replica.Fence(ctx); err != nil {
		return place, false, err
	}
	if !valid() {
		return place, false, fmt.Errorf("open %s for writing: %w", d.Path, ErrDeposed)
	}
	d.ClosedAt.Store(Clock())
	d.handed.Store(nil)
	if place, err = d.Replica.Unfence(ctx); err != nil {
		return place, false, err
	}
	d.tellFence(true)
	return place, true, nil
}

// SetCapture says who captures, nil for nobody.
func (d *Database) SetCapture(c *capture.Capture) {
	d.content.Lock()
	defer d.content.Unlock()
	d.countLocked()
	if d.capture != nil {
		close(d.captureEnd)
	}
	d.capture, d.counted.capture, d.captureEnd = c, capture.Stats{}, make(chan struct{})
}

// LockContent keeps what the file holds as it is, but for the caller, until unlock: nothing is
// applied, and no snapshot begins.
func (d *Database) LockContent() (unlock func()) {
	d.content.Lock()
	return d.content.Unlock
}
