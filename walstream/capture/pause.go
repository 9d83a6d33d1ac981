package capture

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

const (
	// readerWait and writerWait limit the wait for a moment without transactions. The longer limit applies while a
	// writer or a checkpoint is at work. Nothing is shipped during the wait.
	readerWait = 10 * time.Millisecond
	writerWait = 250 * time.Millisecond
	// pauseRetry is short because the gap between two transactions can be a few microseconds.
	pauseRetry = 20 * time.Microsecond
	// longestPause ends a pause even if the disk or the Sink hangs. SQLite retries a read lock for ten seconds.
	longestPause = time.Second
	// longestWrite replaces longestPause while the write lock cannot be released, as during the truncation of a large
	// WAL. Transactions that started then would fail instead of waiting.
	longestWrite = 7 * time.Second
)

// A pause keeps all transactions from starting, without making any fail.
//
// The write lock alone cannot do that: a transaction that has read and then finds the write lock taken, or the
// wal-index header changed, fails immediately, whatever its busy timeout. A pause therefore first takes all read
// locks exclusively, which succeeds only while no transaction is open. A connection that gets no read lock retries
// inside SQLite (walTryBeginRead in wal.c), even without a busy timeout.
//
// The walHold's own read lock is upgraded and later downgraded in place, so it is never released.
type pause struct {
	hold  *walHold
	timer *time.Timer
	alarm *alarm

	mu    sync.Mutex          // also guards changes of hold.held, which the timer reads
	write *sqlitedb.WriteLock // held only together with all read locks
	ended bool
	err   error // of releasing the locks
}

// pause waits briefly for a moment without transactions, and starts a pause. It returns nil if there is no such
// moment. It blocks no transaction while it waits, and tries only once if wait is false.
func (h *walHold) pause(ctx context.Context, wait bool) (*pause, error) {
	alarm := newAlarm(longestPause)
	for start := time.Now(); ; nap(pauseRetry) {
		write, err := h.tryPause()
		if write != nil {
			return h.begin(write, alarm), nil
		}
		waited := time.Since(start)
		if err != nil || !wait || ctx.Err() != nil || waited > writerWait || waited > readerWait && !writerActive(h) {
			defer alarm.close()
			return nil, errors.Join(err, h.downgrade(0))
		}
	}
}

// begin returns the pause of a hold that has every lock. The pause takes over the alarm.
func (h *walHold) begin(write *sqlitedb.WriteLock, alarm *alarm) *pause {
	p := &pause{hold: h, write: write, alarm: alarm}
	alarm.reset(longestPause)
	p.timer = time.AfterFunc(longestPause, p.release)
	return p
}

// nap sleeps for about d. Go's timers would round that up to a millisecond. Waking early on a signal is fine.
func nap(d time.Duration) {
	if vtime.Active() {
		time.Sleep(time.Millisecond)
		return
	}
	spec := unix.NsecToTimespec(d.Nanoseconds())
	_ = unix.Nanosleep(&spec, nil)
}

// tryPause takes all read locks and then the write lock, or returns nil. Even then it may keep read lock 0, so that
// the application's automatic checkpoints return without copying. Readers use the other locks meanwhile.
func (h *walHold) tryPause() (*sqlitedb.WriteLock, error) {
	for _, locks := range [...]int64{1, sqlitefile.ReadLocks} {
		if ok, err := sqlitefile.TryLock(h.db.Shm(), sqlitefile.LockRead(0), locks, true); !ok || err != nil {
			return nil, err
		}
	}
	write, err := h.db.TryLockWrite()
	if write == nil {
		// A writer is exchanging read lock 0 for another (walRestartLog), or a blocking checkpoint is running.
		err = errors.Join(err, h.downgrade(1))
	}
	return write, err
}

// downgrade releases the read locks from first on, except for the hold's own, which becomes shared.
func (h *walHold) downgrade(first int) (err error) {
	for i := first; i < sqlitefile.ReadLocks; i++ {
		if i != h.held {
			err = errors.Join(err, h.unlock(i))
		} else if _, lerr := sqlitefile.TryLock(h.db.Shm(), sqlitefile.LockRead(i), 1, false); lerr != nil {
			err = errors.Join(err, lerr)
		}
	}
	return err
}

// do calls f unless the pause has expired, in which case it returns false. The pause cannot expire during the call,
// so f must be quick.
func (p *pause) do(f func() (bool, error)) (bool, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended {
		return false, nil
	}
	return f()
}

// withWriteLock calls f, which may be slow, unless the pause has expired. The write lock stays held until f returns,
// even if the pause expires meanwhile, and is then released.
func (p *pause) withWriteLock(f func() error) error {
	p.mu.Lock()
	write := p.write
	if write == nil || !p.timer.Stop() {
		p.mu.Unlock()
		return nil
	}
	p.write = nil
	p.timer.Reset(longestWrite)
	p.alarm.reset(longestWrite)
	p.mu.Unlock()
	return errors.Join(f(), write.Release())
}

// allowCheckpoint releases read lock 0, which a checkpoint needs. Transactions can use that lock as soon as the whole
// WAL is checkpointed, so the write lock is released too. The other read locks still keep any frame from being
// written. The caller must have captured all commits.
func (p *pause) allowCheckpoint() (bool, error) {
	return p.do(func() (bool, error) {
		h := p.hold
		if h.held == 0 {
			h.held = sqlitefile.ReadLocks - 1
		}
		write := p.write
		p.write = nil
		return true, errors.Join(write.Release(), h.unlock(0))
	})
}

// allowRestart makes read lock 0 the lock that remains after the pause, if the WAL is fully checkpointed and ends at
// the captured location. The result is true only if the pause again holds every lock.
func (p *pause) allowRestart(captured walPoint) (bool, error) {
	return p.do(func() (_ bool, err error) {
		h := p.hold
		if p.write == nil {
			if p.write, err = h.tryPause(); p.write == nil {
				return false, err
			}
		}
		if now, ok := h.db.Index().Header(); !ok || pointAt(now) != captured || h.db.Index().Backfill() != now.MaxFrame {
			return false, nil
		}
		if h.held != 0 {
			h.held = 0
			h.file, err = h.db.Stamp()
		}
		return true, err
	})
}

// release lets transactions start again. The write lock goes first, so that none finds it taken.
func (p *pause) release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended {
		return
	}
	if p.write != nil {
		p.err = p.write.Release()
	}
	p.write, p.ended, p.err = nil, true, errors.Join(p.err, p.hold.downgrade(0))
	p.alarm.close()
}

// end ends the pause, unless it has expired.
func (p *pause) end() error {
	p.timer.Stop()
	p.release()
	return p.err
}
