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
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Errors that callers branch on.
var (
	// ErrChecksum: the database after the transaction would not be what the
	// transaction says. Nothing was published; the copy needs repair.
	ErrChecksum = errors.New("checksum after the transaction differs")
	// ErrGap: the transaction does not begin where the copy stands.
	ErrGap = errors.New("transaction does not follow")
	// ErrPageSize: the copy has another page size; it has to be made anew.
	ErrPageSize = errors.New("page size differs")
	// ErrMalformed: the transaction has pages that can't be.
	ErrMalformed = errors.New("malformed transaction")
	// ErrUnsettled: what the copy holds is not known. Settle or Repair it first. It
	// wraps ErrChecksum: the answer to both is a comparison of the content.
	ErrUnsettled = fmt.Errorf("content of the copy is not known: %w", ErrChecksum)
	// ErrNotFenced: the Replica does not hold the write lock.
	ErrNotFenced = errors.New("database is not fenced by this node")
)

// Config is what a [Replica] works with.
type Config struct {
	DB    *sqlitedb.DB   // the copy. The caller closes it, after the Replica. Required
	Table *pagesum.Table // its page checksums. The caller closes it, after the Replica. Required

	// SyncLog returns once all that was appended to the log before the call is
	// durable. It is called before anything relies on it. Default: nothing.
	SyncLog func(context.Context) error
	// StatePath is the file in which the position is recorded. Required
	StatePath string
	// FileMode and FileGroup are what the copy, its -wal and its -shm get, so that
	// an application under another user can read them: it must be able to write the
	// -shm. Default 0: as they are.
	FileMode  os.FileMode
	FileGroup int

	// CheckpointFrames is how much the WAL may grow before it is copied; at four
	// times that length it is made to restart. Default 1000.
	CheckpointFrames uint32
	// IdleAfter is how long nothing is applied before what there is gets
	// checkpointed and recorded. Default 3 s.
	IdleAfter time.Duration
	// MaxPause bounds how long applying stands still, beside the fsyncs of a
	// checkpoint, for readers to leave older marks, and again for them to leave the
	// WAL, so that it can restart. If they have kept it from that for long, a hundredth
	// of that time is allowed, and at most 40 times MaxPause. Default 5 ms.
	MaxPause time.Duration
	// KeepWAL is how long in bytes the -wal file may stay when it restarts; half of that if
	// far less was needed.
	// Default: eight times CheckpointFrames.
	KeepWAL int64

	// Checkpointed is told how each checkpoint of Run went, nil if well. As long as
	// they fail the WAL grows. It must not wait. Default: nobody.
	Checkpointed func(error)

	Logger *slog.Logger // Default: none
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

// Start says what is known of a copy when it is opened.
type Start int

// The ways to start.
const (
	// StartUnknown: nothing is recorded for this file. It needs a scan or a repair.
	StartUnknown Start = iota
	// StartUnfenced: it was unfenced at the recorded position or later, and
	// applications may have written since. What of it is captured the log knows.
	StartUnfenced
	// StartClean: the copy is exactly at the recorded position.
	StartClean
	// StartCrashed: in the same boot. The copy is at the recorded position or later,
	// not beyond the log: apply the log's rest as one transaction.
	StartCrashed
	// StartRebooted: the copy is at the recorded position or later, and may be beyond the
	// log: find out where it is before anything is applied.
	StartRebooted
	// StartTouched: somebody has written to the copy since its clean end, or it was not
	// compared when it should have been: likewise.
	StartTouched
)

// String names the way for people.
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
		return "after somebody has written to it"
	}
	return fmt.Sprintf("Start(%d)", int(s))
}

// Doubt says how much of a copy has to be compared with its checksums before it counts as what its position says.
type Doubt int

// The doubts.
const (
	DoubtNothing Doubt = iota
	DoubtSome          // some pages: a process has died that wrote to it
	DoubtAll           // all pages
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

// Replica is a live copy of a database to which transactions are applied. Its
// methods may be called by several goroutines; Apply waits for Apply.
type Replica struct {
	c     Config
	files sqlitefile.Files
	start Start
	kick  chan struct{} // tells Run that the WAL is long or something was applied

	fenced atomic.Bool // the write lock is held, see apply.lock

	apply struct {
		sync.Mutex                     // held while frames are written; the fields below
		w          *sqlitefile.Writer  // holds the write lock while fenced
		lock       *sqlitedb.WriteLock // of this process; held with it
		update     *pagesum.Update     // memory, used again
		page1      []byte              // likewise; see bufferLocked
		marked     bool                // the mark is on page 1, and durable; only while fenced
		clean      bool                // the record says that nothing is applied any more: fence undoes it
		doubt      Doubt               // in what the applied position says of the content
	}
	record struct {
		sync.Mutex // held while a position is recorded; taken before apply
		state      *stateFile
	}
	mu struct {
		sync.Mutex
		applied walstream.Position // visible; zero: what the copy holds is not known
		durable walstream.Position // recorded
		stats   Stats
	}
}

// Open prepares a copy for applying and reads what is recorded about it. It
// neither locks nor changes the database: that begins with Fence.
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

// startOf says what a state means for a file that was written to last as now says.
func startOf(s state, id sqlitedb.Identity, now sqlitedb.Written) Start {
	switch {
	case s.position.IsZero(), !s.of(id):
		return StartUnknown
	case s.open:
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

// setOwner gives the three files the mode and group of the configuration.
func (r *Replica) setOwner() error {
	for _, f := range []*os.File{r.files.Main, r.files.Wal, r.files.Shm} {
		if err := setOwner(f, r.c.FileMode, r.c.FileGroup); err != nil {
			return err
		}
	}
	return nil
}

func setOwner(f *os.File, mode os.FileMode, group int) error {
	if group != 0 {
		if err := f.Chown(-1, group); err != nil {
			return fmt.Errorf("set group: %w", err)
		}
	}
	if mode != 0 {
		if err := f.Chmod(mode); err != nil {
			return fmt.Errorf("set mode: %w", err)
		}
	}
	return nil
}

// Start tells what was known of the copy when it was opened.
func (r *Replica) Start() Start { return r.start }

// Doubt returns how much of the copy has to be compared before it counts as what its position says.
func (r *Replica) Doubt() Doubt {
	r.apply.Lock()
	defer r.apply.Unlock()
	return r.apply.doubt
}

// Distrust says that somebody has written to the copy past SQLite: all of it has to be compared, also after a restart.
func (r *Replica) Distrust() {
	r.apply.Lock()
	defer r.apply.Unlock()
	r.apply.doubt = DoubtAll
}

// Applied returns the position that readers see; zero: what the copy holds is not known. After an
// unclean start it is the recorded one until the log's rest is applied.
func (r *Replica) Applied() walstream.Position {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.applied
}

// Durable returns the position that is recorded, and durable in the database.
func (r *Replica) Durable() walstream.Position {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.durable
}

// Settle declares that the copy's content is that of pos, as the caller knows
// from elsewhere: it was captured, seeded or scanned. The table has the
// checksums of that content.
func (r *Replica) Settle(pos walstream.Position) {
	r.apply.Lock()
	defer r.apply.Unlock()
	r.c.Table.Begin(r.c.Table.PageCount(), nil).Commit(pos)
	r.apply.doubt = DoubtNothing
	r.setApplied(pos)
}

func (r *Replica) setApplied(pos walstream.Position) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.applied = pos
}

// Sync makes what is applied durable and records its position. It waits for no
// reader and copies nothing.
func (r *Replica) Sync(ctx context.Context) error { return r.recordPosition(ctx, false) }

// Close records the position as that of a clean end, and gives up the write
// lock: the mark stays. Run has returned. The Replica is of no use afterwards.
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

// Overwritten reports whether another program has overwritten the replica's file with a different one.
func (r *Replica) Overwritten() bool {
	r.record.Lock()
	defer r.record.Unlock()
	return r.overwrittenLocked()
}

// overwrittenLocked relies on the order in recordPosition: a file is marked before it is recorded as a replica, so a
// recorded replica without the mark has another file's content. r.record is held.
func (r *Replica) overwrittenLocked() bool {
	if last := r.record.state.last; !last.of(r.c.DB.Identity()) || last.open || last.position.IsZero() {
		return false
	}
	if mark, err := sqlitefile.FileMark(r.files); err == nil && mark == sqlitefile.MarkFenced {
		return false
	}
	touched, err := r.c.DB.StillTouched()
	return err != nil || touched || r.Doubt() != DoubtNothing // otherwise the caller has settled this content
}

// recordPosition makes the applied position durable, in the order that the
// package comment gives. clean: nothing will be written any more.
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
		return nil // what was recorded is still the best that is known
	}
	s := state{position: pos, clean: clean, file: r.c.DB.Identity()}
	overwritten := r.overwrittenLocked()
	switch {
	case doubt == DoubtAll, overwritten:
		s.end = uncompared
	case clean && doubt == DoubtNothing:
		if s.end, err = r.endLocked(ctx); err != nil {
			return fmt.Errorf("record position of %s: %w", r.c.DB.Path(), err)
		}
	}
	if r.record.state.sequence > 0 && s == r.record.state.last {
		return nil
	}
	if err := r.c.SyncLog(ctx); err != nil {
		return fmt.Errorf("record position of %s: sync log: %w", r.c.DB.Path(), err)
	}
	if err := unix.Fdatasync(int(r.files.Wal.Fd())); err != nil {
		return fmt.Errorf("record position of %s: sync WAL: %w", r.c.DB.Path(), err)
	}
	if !overwritten { // with the mark, another database would pass for a damaged replica and not be quarantined
		if err := r.c.DB.MarkFile(ctx, sqlitefile.MarkFenced); err != nil { // what the record calls a copy says so itself
			return fmt.Errorf("record position of %s: %w", r.c.DB.Path(), err)
		}
	}
	// Others may go on applying: then the table is flushed at a later position.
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
