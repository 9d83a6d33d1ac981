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

// Log is a node's log, as package txlog has it.
type Log interface {
	Since(db string, after walstream.Position) iter.Seq2[*walstream.Txn, error]
	Last(db string) walstream.Position
	Floor(db string, limit walstream.Position) (walstream.Position, bool)
	Notify(db string) <-chan struct{}
}

var _ Log = (*txlog.Log)(nil)

// Database is what a feed asks of the database that it is of. Its methods may be called at once.
type Database interface {
	// Final returns up to which transaction of an epoch a majority has the database on disk, and a channel that is closed
	// when it is more. No failover takes any of that back.
	Final() (walstream.Position, <-chan struct{})
	// Rests tells whether the list may wait at a position for a while if nobody reads it: others have what is in it, and
	// the log goes back far enough.
	Rests(at walstream.Position) bool
	// Snapshot begins a snapshot of the database as it is now.
	Snapshot(ctx context.Context) (*pull.Snapshot, error)
	// Clone lets a new file have the blocks of the database's file, as far as the file system can: then they take no room
	// of their own. What they hold is not looked at.
	Clone(to *os.File) error
}

// Config is what a [Feed] is made of.
type Config struct {
	Dir       string // of the private copy and the list; made if absent; required
	Name      string // of the database; required
	Log       Log    // required
	Database  Database
	Logger    *slog.Logger  // default: none
	KeepBytes int64         // how long the list may be; required
	KeepFor   time.Duration // how old; required
}

// Feed keeps the list of one database. [Feed.Run] makes it, any number of readers [Feed.Follow] it.
type Feed struct {
	cfg   Config
	began chan struct{}         // closed once there is a list
	state atomic.Pointer[State] // as it is told

	readers atomic.Int64
	came    chan struct{} // holds a token when a reader has come; buffered

	// mu is held while a transaction is taken in, and while rows are read from the copy.
	mu      sync.Mutex
	copy    *private           // guarded by mu
	tracker *rows.Tracker      // guarded by mu
	at      walstream.Position // where both stand; guarded by mu
	time    time.Time          // of the newest commit in them; guarded by mu
	list    *list              // set once, before began is closed

	// Of Run's goroutine.
	noted    walstream.Position // where the copy was durable
	notedAt  time.Time
	unsynced int64     // bytes written to the copy since
	spare    spare     // of the last transaction's writer
	pending  time.Time // since when pages wait to be written; zero: none do
}

// New returns a feed that holds nothing until [Feed.Run].
func New(cfg Config) *Feed {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Feed{cfg: cfg, began: make(chan struct{}), came: make(chan struct{}, 1)}
}

const (
	// writeAfter is how long events wait at most until they are durable and their pages go into the copy.
	writeAfter = 200 * time.Millisecond
	// writeBytes is how much waits at most.
	writeBytes = spoolMemory / 2
	// noteAfter and noteBytes are how often the copy is made durable.
	noteAfter = time.Minute
	// restLook is how often it is looked whether a list that rests has to go on.
	restLook  = time.Second
	noteBytes = 64 << 20
)

// noted is what a file beside the copy says of it.
type noted struct {
	Version  int                `json:"version"`
	At       walstream.Position `json:"at"`
	PageSize int                `json:"page_size"`
	Pages    uint32             `json:"pages"`
}

const notedVersion = 1

func (f *Feed) copyPath() string  { return filepath.Join(f.cfg.Dir, "copy") }
func (f *Feed) notedPath() string { return filepath.Join(f.cfg.Dir, "copy.json") }

// Run makes the list until ctx ends. What goes wrong is told and tried again.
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

// run opens what there is and goes on from there, until ctx ends or something fails.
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

// rests tells whether there is nothing to do for now though the log goes on.
func (f *Feed) rests() bool { return !f.Read() && f.cfg.Database.Rests(f.at) }

// open opens list and copy and brings them to one position, or begins anew.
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
		_ = file.Close() // it is made anew
		f.cfg.Logger.Info("the list of changes begins anew", "database", f.cfg.Name, "reason", err)
		return f.anew(ctx, l, walstream.Position{}, "after a crash the log did not go back far enough")
	}
	tracker, err := rows.New(c, size)
	if err != nil {
		_ = file.Close() // as above
		return f.anew(ctx, l, walstream.Position{}, "the private copy was damaged")
	}
	f.begin(l, c, tracker, l.at, time.Now())
	f.noted, f.notedAt = was, time.Now()
	return nil
}

// begin lets readers in.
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

// shut closes the copy. The list stays open for its readers.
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

// Close closes what is open, after Run has returned and all readers have ended.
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

// replay writes the pages of all transactions between two positions into the copy.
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

// write makes the events durable, writes their pages into the copy and, now and then or if so wanted, notes where that
// is.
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
		f.copy.fresh.reset() // at rest its memory is given back
	}
	if f.noted == f.at || !note && f.unsynced < noteBytes && time.Since(f.notedAt) < noteAfter {
		return nil
	}
	return f.note()
}

// note makes the copy durable and notes where it stands.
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

// Remove removes everything that a feed has kept in a directory.
func Remove(dir string) error {
	if err := os.RemoveAll(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove a list of changes: %w", err)
	}
	return nil
}
