package dbfile

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/retained"
	"github.com/lsnode/lsnode/internal/sys/symlink"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// StaleIndexes finds the processes that still use a database's former wal-index. A recovery revokes or fences the old
// files, so such a process can neither write nor see new commits until it closes all its connections. Until then, SQLite
// holds a lock on the old -shm file.
//
// The zero value is ready to use, and safe for concurrent use. The owner must call Close, because the garbage collector
// would close the descriptors at a time when that may drop this process's POSIX locks.
type StaleIndexes struct {
	mu      sync.Mutex
	watched []watchedIndex                 // guarded by mu
	holders atomic.Pointer[map[string]int] // the result of the last Poll
}

// watchedIndex is a -shm file that has left its path, or is about to.
type watchedIndex struct {
	database *Database
	shm      *os.File // holds no lock
	info     os.FileInfo
}

// watch adds the -shm file that source leads to. A failure must not stop a recovery, so it is only logged.
func (s *StaleIndexes) watch(d *Database, source string) {
	if s == nil {
		return
	}
	w := watchedIndex{database: d}
	var err error
	if w.info, err = os.Stat(source); err == nil {
		err = s.add(w, source)
	}
	if err != nil {
		d.Logger.Warn("cannot check whether applications are locked out; restart them if their queries fail",
			"database", d.Name, "error", err)
	}
}

func (s *StaleIndexes) add(w watchedIndex, source string) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.ContainsFunc(s.watched, func(other watchedIndex) bool { return os.SameFile(other.info, w.info) }) {
		return nil
	}
	if w.shm, err = os.OpenFile(source, os.O_RDWR, 0); err != nil {
		return err
	}
	s.watched = append(s.watched, w)
	return nil
}

// Poll updates [StaleIndexes.Holders]. It stops watching the files that no process uses, and those of databases that
// are no longer replicated.
func (s *StaleIndexes) Poll(replicated func(name string) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	holders := map[string]int{}
	s.watched = slices.DeleteFunc(s.watched, func(w watchedIndex) bool {
		pid, held, err := sqlitefile.Holder(w.shm, sqlitefile.LockDMS)
		if err != nil || !held || !replicated(w.database.Name) {
			w.release()
			return true
		}
		// While a link is missing, the path leads to no wal-index, but the process may have the current one.
		if !w.atPath() && !w.database.AwaitsVolume() && w.isApplication(pid) {
			holders[w.database.Name] = pid
		}
		return false
	})
	s.holders.Store(&holders)
}

// Holders returns, by database, the ID of one process that is locked out. The ID is 0 for a process outside this PID
// namespace. Holders does no I/O, and the caller must not modify the result.
func (s *StaleIndexes) Holders() map[string]int {
	if holders := s.holders.Load(); holders != nil {
		return *holders
	}
	return nil
}

// Close stops watching all files.
func (s *StaleIndexes) Close() {
	if s != nil {
		s.Poll(func(string) bool { return false })
	}
}

func (w watchedIndex) atPath() bool {
	current, err := os.Stat(indexPath(w.database.Path))
	return err == nil && os.SameFile(current, w.info)
}

// release closes the descriptor, unless this process may have a lock on the file or be about to take one.
func (w watchedIndex) release() {
	if _, held, err := sqlitefile.Holder(w.shm, sqlitefile.LockDMS); err != nil || held || w.atPath() {
		retained.Put(w.info, w.shm)
		return
	}
	_ = w.shm.Close() // nothing was written
}

// revoke makes the wal-index unusable if it has been unlinked. One that was only renamed may belong to a database that
// is in use under another name. revoke waits for an open write transaction until ctx is done.
func (w watchedIndex) revoke(ctx context.Context) (err error) {
	var st unix.Stat_t
	if err := unix.Fstat(int(w.shm.Fd()), &st); err != nil || st.Nlink > 0 {
		return err
	}
	index, err := sqlitefile.MapIndex(w.shm)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, index.Close()) }()
	if index.Revoked() {
		return nil
	}
	if err := sqlitefile.Lock(ctx, w.shm, sqlitefile.LockWrite, 1, true); err != nil {
		return err
	}
	return errors.Join(sqlitefile.RevokeIndex(w.shm, index), sqlitefile.Unlock(w.shm, sqlitefile.LockWrite, 1))
}

// LockOutFormerFiles stops the connections that still use a removed file of the database. A single voter calls it before
// it serves the file that is now at the path, whose syncs would otherwise confirm their commits. It fails while such a
// connection has a write transaction open.
func (s *StaleIndexes) LockOutFormerFiles(ctx context.Context, d *Database) error {
	if s == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, replacedFenceTimeout)
	defer cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.watched {
		if w.database != d {
			continue
		}
		if err := w.revoke(ctx); err != nil && ctx.Err() != nil {
			return fmt.Errorf("an application is writing to the file that %s has replaced; restart that application: %w", d.Path, err)
		} else if err != nil {
			d.Logger.Warn("an application may still be writing to the replaced file; restart it", "database", d.Name, "error", err)
		}
	}
	return nil
}

// indexPath returns the path of the -shm file that a new connection to the database at path uses.
func indexPath(path string) string { return symlink.Target(path) + "-shm" }

// isApplication reports whether a result of [sqlitefile.Holder] is neither this node nor its guard.
func (w watchedIndex) isApplication(pid int) bool {
	if pid == os.Getpid() {
		return w.database.Embedded
	}
	return pid >= 0 // both hold OFD locks, which have no PID
}

// lockOutPath locks SQLite clients out of the files at the database's path, and watches for those that stay connected.
func (s *StaleIndexes) lockOutPath(ctx context.Context, d *Database) (*sqlitedb.Lockout, error) {
	lockout, err := sqlitedb.LockOut(ctx, d.Path, d.Embedded)
	if err == nil {
		s.watch(d, indexPath(d.Path))
	}
	return lockout, err
}

// watchReplacedIndex watches for clients that stay connected to the open files, if one of those has left its path.
func (s *StaleIndexes) watchReplacedIndex(d *Database) {
	if replaced, _ := d.File.Replaced(); replaced {
		// A duplicate of the descriptor would keep its locks alive, so the file is opened again.
		s.watch(d, fmt.Sprintf("/proc/self/fd/%d", d.File.Shm().Fd()))
	}
}
