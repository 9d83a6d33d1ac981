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

	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/durable"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/rows"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// Log is the part of the node's transaction log, [txlog.Log], that a feed uses.
type Log interface {
	Since(db string, after walstream.Position) iter.Seq2[*walstream.Txn, error]
	Last(db string) walstream.Position
	Floor(db string, limit walstream.Position) (walstream.Position, bool)
	Notify(db string) <-chan struct{}
}

var _ Log = (*txlog.Log)(nil)

// Database is the source database of a feed. It must be safe for concurrent use.
type Database interface {
	// Final returns the latest position that is durable on a quorum, which no failover can undo, and a channel
	// that is closed when that position advances.
	Final() (walstream.Position, <-chan struct{})
	// CanPause reports whether the change log may stay at the given position while it has no readers, because
	// other nodes have the changes and the transaction log retains enough to catch up.
	Rests(at walstream.Position) bool
	// Snapshot opens a snapshot of the current database.
	Snapshot(ctx context.Context) (*pull.Snapshot, error)
	// Clone makes the new file to share the blocks of the database file, if the file system supports that. It
	// only saves space: the cloned content need not be consistent.
	Clone(to *os.File) error
}

// Config configures a [Feed].
type Config struct {
	Dir       string // holds the private copy and the change log; created if missing; required
	Name      string // database name; required
	Log       Log    // required
	Database  Database
	Logger    *slog.Logger  // nil discards log output
	KeepBytes int64         // retention limit by size; required
	KeepFor   time.Duration // retention limit by age; required
}

// Feed maintains the change log of one database. [Feed.Run] writes it, and any number of readers can call
// [Feed.Follow] concurrently.
type Feed struct {
	cfg   Config
	began chan struct{}         // closed once the change log is open
	state atomic.Pointer[State] // last state stored by publishState

	readers atomic.Int64
	came    chan struct{} // buffered; wakes Run when a reader connects

	// mu is held while a transaction is processed and while snapshot rows are read from the copy.
	mu      sync.Mutex
	copy    *private           // guarded by mu
	tracker *rows.Tracker      // guarded by mu
	at      walstream.Position // position of copy and tracker; guarded by mu
	time    time.Time          // time of the commit at that position; guarded by mu
	list    *list              // set once, before ready is closed

	// The remaining fields belong to Run's goroutine.
	noted    walstream.Position // position of the last checkpoint
	notedAt  time.Time
	unsynced int64     // bytes written to the copy since the last checkpoint
	spare    spare     // reused by each transaction's writer
	pending  time.Time // when the oldest unflushed transaction was processed; zero if none
}

// New returns a Feed. It opens no files until [Feed.Run] is called.
func New(cfg Config) *Feed {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Feed{cfg: cfg, began: make(chan struct{}), came: make(chan struct{}, 1)}
}

const (
	// flushInterval is the longest that events wait before they are synced and their pages are written to the
	// copy.
	writeAfter = 200 * time.Millisecond
	// flushBytes is the amount of pending page data that triggers an early flush.
	writeBytes = spoolMemory / 2
	// A checkpoint is due after checkpointInterval, or once checkpointBytes have been written to the copy.
	noteAfter = time.Minute
	// pausePollInterval is how often a paused feed checks whether it must resume.
	restLook  = time.Second
	noteBytes = 64 << 20
)

// checkpointRecord is the content of the checkpoint file. It describes the private copy as of its last
// sync.
type noted struct {
	Version  int                `json:"version"`
	At       walstream.Position `json:"at"`
	PageSize int                `json:"page_size"`
	Pages    uint32             `json:"pages"`
}

const notedVersion = 1

func (f *Feed) copyPath() string  { return filepath.Join(f.cfg.Dir, "copy") }
func (f *Feed) notedPath() string { return filepath.Join(f.cfg.Dir, "copy.json") }

// Run maintains the change log until ctx is canceled. It logs errors, reports them in [Feed.State], and
// retries with backoff.
func (f *Feed) Run(ctx context.Context) {
	wait := backoff.First
	for ctx.Err() == nil {
		begun := time.Now()
		err := f.run(ctx)
		if ctx.Err() != nil {
			break
		}
		f.tell(err)
		f.cfg.Logger.Warn("the list of changes stands still", "database", f.cfg.Name, "error", err)
		if time.Since(begun) > time.Minute {
			wait = backoff.First
		}
		wait = backoff.Wait(ctx, wait)
	}
	f.tell(nil)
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
		err = errors.Join(err, f.write(true), f.shut())
	}()
	for {
		grown := f.cfg.Log.Notify(f.cfg.Name)
		final, more := f.cfg.Database.Final()
		if f.rests() {
			grown, more = nil, nil
		} else if err := f.take(ctx, final); err != nil {
			return err
		}
		f.tell(nil)
		var late <-chan time.Time
		if !f.pending.IsZero() {
			late = time.After(time.Until(f.pending.Add(writeAfter)))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-grown:
		case <-more:
		case <-f.came:
		case <-time.After(restLook):
			err = f.write(false)
		case <-late:
			err = f.write(false)
		}
		if err != nil {
			return err
		}
	}
}

// paused reports whether the feed should leave new transactions unprocessed for now.
func (f *Feed) rests() bool { return !f.Read() && f.cfg.Database.Rests(f.at) }

// open opens the change log and the private copy, and replays the copy up to the end of the change log. If
// either is missing or unusable, the change log is reset.
func (f *Feed) open(ctx context.Context) error {
	was, size, pages, err := f.readNoted()
	l, listErr := f.list, error(nil)
	if l == nil {
		l, listErr = openList(f.cfg.Dir)
	}
	if listErr == io.EOF {
		l = &list{dir: f.cfg.Dir}
		return f.anew(ctx, l, walstream.Position{}, "the list of changes begins here")
	}
	if errors.Is(listErr, errListDamaged) && f.list == nil {
		if err := Remove(f.cfg.Dir); err != nil {
			return err
		}
		return errors.Join(listErr, errors.New("it is begun anew"))
	}
	if listErr != nil {
		return listErr
	}
	if err != nil {
		return f.anew(ctx, l, walstream.Position{}, "the private copy is gone")
	}
	file, err := os.OpenFile(f.copyPath(), os.O_RDWR, 0)
	if err != nil {
		return f.anew(ctx, l, walstream.Position{}, "the private copy is gone")
	}
	c := newPrivate(file, f.cfg.Dir, size, pages)
	if err := f.replay(c, was, l.at); err != nil {
		_ = file.Close() // reset replaces the file
		f.cfg.Logger.Info("the list of changes begins anew", "database", f.cfg.Name, "reason", err)
		return f.anew(ctx, l, walstream.Position{}, "after a crash the log did not go back far enough")
	}
	tracker, err := rows.New(c, size)
	if err != nil {
		_ = file.Close() // reset replaces the file
		return f.anew(ctx, l, walstream.Position{}, "the private copy was damaged")
	}
	f.begin(l, c, tracker, l.at, time.Now())
	f.noted, f.notedAt = was, time.Now()
	return nil
}

// install sets the feed's copy, tracker and position. The first call also unblocks waiting readers.
func (f *Feed) begin(l *list, c *private, tracker *rows.Tracker, at walstream.Position, when time.Time) {
	f.mu.Lock()
	f.copy, f.tracker, f.at, f.time = c, tracker, at, when
	f.mu.Unlock()
	f.pending, f.unsynced = time.Time{}, 0
	if f.list == nil {
		f.list = l
		close(f.began)
	}
}

// closeCopy closes the private copy. The change log stays open for its readers.
func (f *Feed) shut() error {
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
	if f.list == nil {
		return nil
	}
	return f.list.close()
}

func (f *Feed) readNoted() (at walstream.Position, size int, pages uint32, err error) {
	b, err := os.ReadFile(f.notedPath())
	if err != nil {
		return at, 0, 0, err
	}
	var n noted
	if err := json.Unmarshal(b, &n); err != nil || n.Version != notedVersion || n.PageSize < 512 {
		return at, 0, 0, fmt.Errorf("%s is none of this version", f.notedPath())
	}
	return n.At, n.PageSize, n.Pages, nil
}

// replay writes the pages of the transactions after from, up to and including to, into the copy. It
// generates no events.
func (f *Feed) replay(c *private, from, to walstream.Position) error {
	if to.Compare(from) < 0 {
		return fmt.Errorf("the private copy is at %v, the list of changes at %v", from, to)
	}
	for at := from; at != to; {
		moved := false
		for txn, err := range f.cfg.Log.Since(f.cfg.Name, at) {
			if err != nil {
				return err
			}
			if txn.Post.Compare(to) > 0 {
				return fmt.Errorf("the log has nothing that ends at %v", to)
			}
			if txn.Kind == walstream.KindPages {
				if int(txn.PageSize) != c.size {
					return rows.ErrAnew
				}
				n, err := c.after(txn)
				if err != nil {
					return err
				}
				c.become(n)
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

// flush syncs the change log and then writes the pending pages to the copy. It also takes a checkpoint if
// one is due or force is set.
func (f *Feed) write(note bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.copy == nil {
		return nil
	}
	if !f.pending.IsZero() {
		if err := errors.Join(f.list.mark(f.at), f.list.sync()); err != nil {
			return err
		}
		n, err := f.copy.write()
		if err != nil {
			return err
		}
		f.unsynced += n
		f.pending = time.Time{}
	} else {
		f.copy.fresh.reset() // release memory while idle
	}
	if f.noted == f.at || !note && f.unsynced < noteBytes && time.Since(f.notedAt) < noteAfter {
		return nil
	}
	return f.note()
}

// checkpoint syncs the private copy, records its position, and applies the retention limits to the change
// log. The caller must hold f.mu.
func (f *Feed) note() error {
	if err := f.copy.sync(); err != nil {
		return err
	}
	b, err := json.Marshal(noted{notedVersion, f.at, f.copy.size, f.copy.count})
	if err == nil {
		err = durable.Replace(f.notedPath(), b)
	}
	if err != nil {
		return err
	}
	f.noted, f.notedAt, f.unsynced = f.at, time.Now(), 0
	return f.list.trim(f.cfg.KeepBytes, f.cfg.KeepFor)
}

// Remove deletes a feed's directory with its change log and private copy.
func Remove(dir string) error {
	if err := os.RemoveAll(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove a list of changes: %w", err)
	}
	return nil
}
