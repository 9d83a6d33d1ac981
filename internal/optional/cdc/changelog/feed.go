package changelog

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/core/replication/fate"
	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// Log is the part of the node's transaction log, [txlog.Log], that a feed uses.
type Log interface {
	Since(db string, after walstream.Position) iter.Seq2[*walstream.Txn, error]
	Last(db string) walstream.Position
	Floor(db string, limit walstream.Position) (walstream.Position, bool)
	Grown(db string, since walstream.Position) int64
	Notify(db string) <-chan struct{}
}

var _ Log = (*txlog.Log)(nil)

// Database is the database whose row changes a [Feed] records. It must be safe for concurrent use.
type Database interface {
	// Final returns the position of the last commit known to be durable on a quorum, which no failover can
	// undo. The returned channel is closed when that position advances.
	Final() (walstream.Position, <-chan struct{})
	// CanPause reports whether recording row changes may pause while no client is reading them. The argument is
	// the last position recorded.
	//
	// Return true only if the later transactions are safe in two ways:
	//   - This node's transaction log retains them until recording resumes.
	//   - They are being replicated to another node, which can record them if this node fails.
	CanPause(at walstream.Position) bool
	// Fate returns what the node knows about the commit at a position that a client presented at the given time.
	Fate(at walstream.Position, asked time.Time) fate.Fate
	// Snapshot opens a snapshot of the current database.
	Snapshot(ctx context.Context) (*pull.Snapshot, error)
	// Clone makes the given file a copy-on-write clone of the database file, if the file system supports that.
	// A [Feed] uses the clone to save disk space for its own copy of the database. The clone need not be
	// consistent: the Feed corrects its pages afterward.
	Clone(to *os.File) error
}

// Config configures a [Feed].
type Config struct {
	// Dir holds the change log and the feed's private copy of the database. It is required, and the directory
	// is created if it is missing.
	Dir       string
	Name      string // database name; required
	Log       Log    // required
	Database  Database
	Logger    *slog.Logger  // nil discards log output
	KeepBytes int64         // retention limit by size; required
	KeepFor   time.Duration // retention limit by age; required

	stallGrace time.Duration // overrides the constant in tests
}

// Feed maintains the change log (the durable log of row changes) of one database. [Feed.Run] writes the change
// log, and any number of readers can call [Feed.Follow] concurrently.
type Feed struct {
	cfg   Config
	ready chan struct{}         // closed once the change log is open
	state atomic.Pointer[State] // last state stored by publishState
	stall atomic.Pointer[stall] // nil unless an error keeps transactions from being recorded

	readers       atomic.Int64
	readerArrived chan struct{} // buffered; wakes Run when a reader connects

	// mu is held while a transaction is turned into change events, and while the feed's private copy of the
	// database is read or flushed.
	mu      sync.Mutex
	copy    *privateCopy  // the feed's private copy of the database, or nil while unavailable; guarded by mu
	tracker *rows.Tracker // derives row changes from page changes; guarded by mu
	tables  []*rows.Table // the schema before the transaction in progress; guarded by mu
	// ambiguous holds the result of checkDistinct for each folded table name. Readers use it without mu.
	ambiguous atomic.Pointer[map[string]error]
	// at is the position of the last transaction applied to the feed's private copy of the database. Guarded by
	// mu.
	at walstream.Position
	// The time field is the timestamp for events that carry existing rows rather than changes. It is normally
	// the time of the last processed commit. After a restart, it starts at the current time. Guarded by mu.
	time  time.Time
	store *store // the change log on disk; set once, before ready is closed

	// Only the goroutine that calls Run uses the remaining fields.
	//
	// checkpointPos is the last commit that is synced to disk in the Feed's own copy of the database.
	checkpointPos  walstream.Position
	checkpointTime time.Time
	// unsynced counts the bytes written to the [privateCopy] of the database since its last fsync.
	unsynced     int64
	buffers      writerBuffers // Memory that is reused for encoding each transaction's events.
	pendingSince time.Time     // when the oldest unflushed transaction was processed; zero if none
}

// New returns a Feed. It opens no files until [Feed.Run] is called.
func New(cfg Config) *Feed {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Feed{cfg: cfg, ready: make(chan struct{}), readerArrived: make(chan struct{}, 1)}
}

const (
	// flushInterval is how long newly recorded row changes may stay buffered before they are synced to disk.
	flushInterval = 200 * time.Millisecond
	// flushBytes limits how much database page data is buffered. Above it, the buffer is written to disk
	// without waiting for flushInterval.
	flushBytes = spoolMemory / 2
	// checkpointInterval is how often the [privateCopy] of the database is synced to disk and its position is
	// saved. The sync comes sooner if checkpointBytes have been written to the copy. These checkpoints are
	// unrelated to SQLite's WAL checkpoints.
	checkpointInterval = time.Minute
	// pausePollInterval is how often the goroutine that writes the change log wakes up when it is idle. It then
	// deletes expired events and, if recording is paused, checks whether to resume.
	pausePollInterval = time.Second
	checkpointBytes   = 64 << 20
)

// checkpointRecord describes the [privateCopy] of the database as of its last fsync. It is saved in a file of
// its own, so that the copy can be reused after a restart.
type checkpointRecord struct {
	Version  int                `json:"version"`
	At       walstream.Position `json:"at"`
	PageSize int                `json:"page_size"`
	Pages    uint32             `json:"pages"`
}

const checkpointVersion = 1

func (f *Feed) copyPath() string       { return filepath.Join(f.cfg.Dir, "copy") }
func (f *Feed) checkpointPath() string { return filepath.Join(f.cfg.Dir, "copy.json") }

// Run maintains the change log until ctx is canceled. It logs errors, reports them in [Feed.State], and
// retries with backoff.
func (f *Feed) Run(ctx context.Context) {
	var retry backoff.Backoff
	for ctx.Err() == nil {
		begun := time.Now()
		err := f.run(ctx)
		if ctx.Err() != nil {
			break
		}
		// Delete expired events even while an error keeps new ones from being recorded.
		if f.store != nil {
			err = errors.Join(err, f.store.expire(f.cfg.KeepBytes, f.cfg.KeepFor))
		}
		f.noteStall(err)
		f.publishState(err)
		// The feed of a new database routinely starts before its replica exists.
		if _, stalled := f.Stalled(); stalled != nil || f.store != nil {
			f.cfg.Logger.Warn("the change log is stalled", "database", f.cfg.Name, "error", err)
		}
		if time.Since(begun) > time.Minute {
			retry.Reset()
		}
		retry.Wait(ctx)
	}
	f.publishState(nil)
}

// run opens the change log and processes transactions until ctx is canceled or an error occurs.
func (f *Feed) run(ctx context.Context) (err error) {
	if err := os.MkdirAll(f.cfg.Dir, 0o700); err != nil {
		return err
	}
	if err := f.open(ctx); err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, f.flush(true), f.closeCopy())
	}()
	for {
		grown := f.cfg.Log.Notify(f.cfg.Name)
		committed, more := f.cfg.Database.Final()
		if f.paused() {
			grown, more = nil, nil
		} else if err := f.ingest(ctx, committed); err != nil {
			return err
		}
		f.stall.Store(nil)
		if f.at.Compare(committed) == 0 {
			// Everything that is durable on a quorum has been processed. Stop watching the local transaction
			// log, because a new commit cannot be processed until it reaches a quorum too. Waking up for every
			// local commit would slow the application's writes.
			grown = nil
		}
		f.publishState(nil)
		var late <-chan time.Time
		if !f.pendingSince.IsZero() {
			late = time.After(time.Until(f.pendingSince.Add(flushInterval)))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-grown:
		case <-more:
		case <-f.readerArrived:
		case <-time.After(pausePollInterval):
			err = f.flush(false)
		case <-late:
			err = f.flush(false)
		}
		if err != nil {
			return err
		}
	}
}

// paused reports whether the feed should leave new transactions unprocessed for now. A stalled feed does not pause,
// because only recording shows that the stall is over.
func (f *Feed) paused() bool {
	return !f.HasReaders() && f.stall.Load() == nil && f.cfg.Database.CanPause(f.at)
}

// open opens the change log and a private copy of the database, from which row changes are computed. It brings
// the copy up to the end of the change log.
//
// If either is missing or corrupt, the change log is reset, and clients must read all rows again.
func (f *Feed) open(ctx context.Context) error {
	was, size, pages, err := f.readCheckpoint()
	l, listErr := f.store, error(nil)
	if l == nil {
		l, listErr = openStore(f.cfg.Dir)
	}
	if listErr == io.EOF {
		l = &store{dir: f.cfg.Dir}
		return f.reset(ctx, l, walstream.Position{}, "the change log starts here")
	}
	if errors.Is(listErr, errCorrupt) && f.store == nil {
		if err := Remove(f.cfg.Dir); err != nil {
			return err
		}
		return errors.Join(listErr, errors.New("resetting the change log"))
	}
	if listErr != nil {
		return listErr
	}
	if err != nil {
		return f.reset(ctx, l, walstream.Position{}, "the private copy is missing")
	}
	file, err := os.OpenFile(f.copyPath(), os.O_RDWR, 0)
	if err != nil {
		return f.reset(ctx, l, walstream.Position{}, "the private copy is missing")
	}
	c := newPrivateCopy(file, f.cfg.Dir, size, pages)
	if err := f.replay(c, was, l.at); err != nil {
		_ = file.Close() // The file is about to be replaced, so a Close error is irrelevant.
		f.cfg.Logger.Info("resetting the change log", "database", f.cfg.Name, "reason", err)
		return f.reset(ctx, l, walstream.Position{}, "the transaction log did not reach back far enough after a crash")
	}
	tracker, err := rows.New(c, size)
	if err != nil {
		_ = file.Close() // The file is about to be replaced, so a Close error is irrelevant.
		return f.reset(ctx, l, walstream.Position{}, "the private copy was damaged")
	}
	f.install(l, c, tracker, l.at, time.Now())
	f.checkpointPos, f.checkpointTime = was, time.Now()
	return nil
}

// install makes c the private copy of the database, from which row changes are computed. The tracker and
// position arguments must match c.
//
// The first call also makes the change log available to waiting readers.
func (f *Feed) install(l *store, c *privateCopy, tracker *rows.Tracker, at walstream.Position, when time.Time) {
	if at != f.at {
		f.stall.Store(nil)
	}
	f.mu.Lock()
	f.copy, f.tracker, f.at, f.time = c, tracker, at, when
	f.setTables(tracker.Tables())
	f.mu.Unlock()
	f.pendingSince, f.unsynced = time.Time{}, 0
	if f.store == nil {
		f.store = l
		close(f.ready)
	}
}

// closeCopy closes the copy of the database that f keeps for computing row changes. Clients can still read the
// changes that are already recorded.
func (f *Feed) closeCopy() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.copy == nil {
		return nil
	}
	err := f.copy.file.Close()
	f.copy, f.tracker = nil, nil
	return err
}

// Close closes the change log. Call it only after Run and all readers have returned.
func (f *Feed) Close() error {
	if f.store == nil {
		return nil
	}
	return f.store.close()
}

func (f *Feed) readCheckpoint() (at walstream.Position, size int, pages uint32, err error) {
	b, err := os.ReadFile(f.checkpointPath())
	if err != nil {
		return at, 0, 0, err
	}
	var n checkpointRecord
	if err := json.Unmarshal(b, &n); err != nil || n.Version != checkpointVersion || n.PageSize < 512 {
		return at, 0, 0, fmt.Errorf("%s has an invalid or unsupported format", f.checkpointPath())
	}
	return n.At, n.PageSize, n.Pages, nil
}

// replay brings c, a copy of the database, up to date without generating change events. It applies the logged
// transactions in the position range (from, to].
func (f *Feed) replay(c *privateCopy, from, to walstream.Position) error {
	if to.Compare(from) < 0 {
		return fmt.Errorf("the private copy is at %v, but the change log is at %v", from, to)
	}
	for at := from; at != to; {
		moved := false
		for txn, err := range f.cfg.Log.Since(f.cfg.Name, at) {
			if err != nil {
				return err
			}
			if txn.Post.Compare(to) > 0 {
				return fmt.Errorf("the log has no transaction that ends at %v", to)
			}
			if txn.Kind == walstream.KindPages {
				if int(txn.PageSize) != c.size {
					return rows.ErrReplaced
				}
				n, err := c.stage(txn)
				if err != nil {
					return err
				}
				c.advance(n)
				if _, err := c.write(); err != nil {
					return err
				}
			}
			if at, moved = txn.Post, true; at == to {
				break
			}
		}
		if !moved {
			return fmt.Errorf("the log ends at %v, before %v", at, to)
		}
	}
	return nil
}

// flush makes the buffered row changes durable, and deletes expired events.
//
// It also writes buffered pages to f's private copy of the database. It fsyncs that copy only occasionally,
// unless force is set.
func (f *Feed) flush(force bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.copy == nil {
		return nil
	}
	if !f.pendingSince.IsZero() {
		if err := errors.Join(f.store.mark(f.at), f.store.sync()); err != nil {
			return err
		}
		n, err := f.copy.write()
		if err != nil {
			return err
		}
		f.unsynced += n
		f.pendingSince = time.Time{}
	} else {
		f.copy.spool.reset() // release memory while idle
	}
	if err := f.store.expire(f.cfg.KeepBytes, f.cfg.KeepFor); err != nil {
		return err
	}
	// Recovery from a crash replays the transaction log from the checkpoint.
	force = force || space.NearTrim(f.cfg.Dir, f.cfg.Log.Grown(f.cfg.Name, f.checkpointPos))
	if f.checkpointPos == f.at || !force && f.unsynced < checkpointBytes && time.Since(f.checkpointTime) < checkpointInterval {
		return nil
	}
	return f.checkpoint()
}

// checkpoint syncs the copy of the database that f keeps for computing row changes. It then saves the copy's
// position, from which crash recovery starts. The caller must hold f.mu.
func (f *Feed) checkpoint() error {
	if err := f.copy.sync(); err != nil {
		return err
	}
	b, err := json.Marshal(checkpointRecord{checkpointVersion, f.at, f.copy.size, f.copy.count})
	if err == nil {
		err = durable.Replace(f.checkpointPath(), b)
	}
	if err != nil {
		return err
	}
	f.checkpointPos, f.checkpointTime, f.unsynced = f.at, time.Now(), 0
	return nil
}

// Remove deletes a directory in which a [Feed] has recorded one database's row changes. The directory also
// holds a private copy of the database.
func Remove(dir string) error {
	if err := os.RemoveAll(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove change log: %w", err)
	}
	return nil
}
