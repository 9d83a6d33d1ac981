package dbfile

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lsnode/lsnode/internal/retained"
	"github.com/lsnode/lsnode/internal/symlink"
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
		if !w.atPath() && w.database.isApplication(pid) {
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
	current, err := os.Stat(w.database.indexPath())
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

// indexPath returns the path of the -shm file that a new connection uses.
func (d *Database) indexPath() string { return symlink.Target(d.Path) + "-shm" }

// isApplication reports whether a result of [sqlitefile.Holder] is neither this node nor its guard.
func (d *Database) isApplication(pid int) bool {
	if pid == os.Getpid() {
		return d.Embedded
	}
	return pid >= 0 // both hold OFD locks, which have no PID
}

// lockOutPath locks SQLite clients out of the files at the database's path, and watches for those that stay connected.
func (d *Database) lockOutPath(ctx context.Context) (*sqlitedb.Lockout, error) {
	lockout, err := sqlitedb.LockOut(ctx, d.Path, d.Embedded)
	if err == nil {
		d.StaleIndexes.watch(d, d.indexPath())
	}
	return lockout, err
}

// watchReplacedIndex watches for clients that stay connected to the open files, if one of those has left its path.
func (d *Database) watchReplacedIndex() {
	if replaced, _ := d.File.Replaced(); replaced {
		// A duplicate of the descriptor would keep its locks alive, so the file is opened again.
		d.StaleIndexes.watch(d, fmt.Sprintf("/proc/self/fd/%d", d.File.Shm().Fd()))
	}
}
