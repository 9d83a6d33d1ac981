package livecopy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/durable"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Errors for a path that cannot be used for a replica.
var (
	// ErrFollowed means that another process maintains the replica.
	ErrFollowed = errors.New("another process follows the archive there already")
	// ErrInTheWay means that the path holds a file that this package did not create.
	ErrInTheWay = errors.New("a file is in the way that is no copy made by following: move it away, or name another path")
	// ErrReleased means that the replica was turned into an ordinary, writable database, so it can no longer
	// follow the archive.
	ErrReleased = errors.New("it is an ordinary database by now, to which applications may have written: to follow again move it away, with its -wal and -shm")
	// ErrReplaced means that the replica's files were removed or replaced while they were open.
	ErrReplaced = errors.New("the copy's file, its -wal or its -shm was removed or replaced while it was followed: start again, and what is missing is made anew")
)

// fenceTimeout limits how long to wait for another process's write to finish when making the replica
// read-only.
const fenceTimeout = 10 * time.Second

// Folder returns the directory for the state of the replica at path: its position, the checksum table, a
// lock file, and downloads in progress. It may be removed together with the replica.
func Folder(path string) string {
	return filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+"-follow")
}

// live is a replica and its state directory. It is not safe for concurrent use.
type live struct {
	path, dir string // Paths of the replica and of its state directory.
	log       *slog.Logger
	lock      *os.File // An exclusive lock on this file keeps other followers out.

	// These fields are nil while there is no replica.
	db      *sqlitedb.DB
	table   *pagesum.Table // checksums of the replica's pages
	replica *apply.Replica
	stop    func() // stops replica.Run and waits for it
}

// openLive locks the state directory for path and opens the replica, if it exists.
func openLive(ctx context.Context, path string, log *slog.Logger) (_ *live, err error) {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		path = real
	}
	if path, err = filepath.Abs(path); err != nil {
		return nil, err
	}
	l := &live{path: path, dir: Folder(path), log: log}
	defer func() {
		if err != nil {
			err = fmt.Errorf("follow to %s: %w", path, errors.Join(err, l.close(ctx)))
		}
	}()
	if _, err := l.checkPath(ctx); err != nil { // check before creating the state directory
		return nil, err
	}
	if err := os.Mkdir(l.dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	if l.lock, err = os.OpenFile(l.file("lock"), os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return nil, err
	}
	if locked, err := durable.Flock(l.lock, false); err == nil && !locked {
		return nil, ErrFollowed
	} else if err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return nil, err
	}
	if err := errors.Join(l.removeFetched(), apply.RemoveLeftovers(path)); err != nil {
		return nil, err
	}
	return l, l.open(ctx)
}

func (l *live) file(name string) string { return filepath.Join(l.dir, name) }

// checkPath returns an error if l.path holds a database other than a read-only replica made by this
// package. exists is false if the file is missing, is empty, or is only a placeholder for a replica that
// has not been restored yet.
func (l *live) checkPath(ctx context.Context) (exists bool, err error) {
	st, err := os.Stat(l.path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && (st.Size() == 0 || apply.IsPlaceholder(l.path)) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	ordinary, released := apply.Ordinary(ctx, l.path, false)
	switch _, err := os.Stat(l.file("applied")); {
	case ordinary && (released || err == nil):
		return true, ErrReleased
	case ordinary, err != nil:
		return true, ErrInTheWay
	}
	return true, nil
}

// removeFetched removes the temporary files that a killed process left behind.
func (l *live) removeFetched() error {
	entries, err := os.ReadDir(l.dir)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), fetchedPrefix) {
			err = errors.Join(err, os.Remove(l.file(e.Name())))
		}
	}
	return err
}

// open opens the replica, if it exists, and makes it read-only for applications.
func (l *live) open(ctx context.Context) (err error) {
	if exists, err := l.checkPath(ctx); err != nil || !exists {
		return err
	}
	if l.db, err = sqlitedb.Open(ctx, l.path, sqlitedb.Options{}); err != nil {
		return fmt.Errorf("%w: %w", ErrInTheWay, err)
	}
	known := true
	if l.table, err = pagesum.Open(l.file("pages"), l.db.PageSize()); err != nil {
		l.log.Warn("the table of page checksums is made anew", "path", l.path, "reason", err)
		known = false
		if err := durable.Remove(l.file("pages")); err != nil {
			return err
		}
		if l.table, err = pagesum.Open(l.file("pages"), l.db.PageSize()); err != nil {
			return err
		}
	}
	l.replica, err = apply.Open(apply.Config{DB: l.db, Table: l.table, StatePath: l.file("applied"), Logger: l.log})
	if err != nil {
		return err
	}
	if l.replica.Start() == apply.StartUnknown {
		return ErrInTheWay
	}
	fencing, cancel := context.WithTimeout(ctx, fenceTimeout)
	defer cancel()
	if err := l.replica.Fence(fencing); err != nil {
		return fmt.Errorf("%w: does an lsnode run on it?", err)
	}
	if !known || l.replica.Start() != apply.StartClean || l.table.Position() != l.replica.Applied() || !l.matchesPosition() {
		l.log.Info("reading the copy, since it was not closed in order", "path", l.path, "start", l.replica.Start())
		if err := l.scan(ctx); err != nil {
			return err
		}
	}
	upkeep, stop := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	l.stop = func() { stop(); <-done }
	go func() {
		defer close(done)
		_ = l.replica.Run(upkeep) // Run returns only when its context is canceled, so its error is of no interest.
	}()
	return nil
}

// scan rebuilds the checksum table from the file.
func (l *live) scan(ctx context.Context) (err error) {
	snapshot, err := l.db.Snapshot(ctx, true)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	found, err := capture.Scan(ctx, snapshot, l.table)
	if err != nil {
		return fmt.Errorf("read the copy: %w", err)
	}
	at := l.replica.Applied()
	if found.Update().Commit(at); l.matchesPosition() {
		l.replica.Settle(at)
	}
	return nil
}

// position returns the replica's recorded position, or zero if there is no replica. After a crash the file
// may be ahead of it.
func (l *live) position() walstream.Position {
	if l.replica == nil {
		return walstream.Position{}
	}
	return l.replica.Applied()
}

// matchesPosition reports whether the replica's content has the checksum of its recorded position.
func (l *live) matchesPosition() bool {
	return l.replica != nil && l.table.Checksum() == l.replica.Applied().Checksum
}

// checkNotReplaced returns an error if the path no longer refers to the open replica.
func (l *live) checkNotReplaced() error {
	if l.db == nil {
		return nil
	}
	if replaced, err := l.db.Replaced(); replaced {
		return errors.Join(ErrReplaced, err)
	}
	return nil
}

// applyFetched applies fetched pages to the replica atomically, or creates the replica from them.
func (l *live) applyFetched(ctx context.Context, f *fetched) error {
	if f.allSums != nil && (l.db == nil || l.table.PageSize() != f.PageSize) {
		return l.replace(ctx, f)
	}
	txn, err := f.txn(l.position(), l.table)
	if err != nil {
		return err
	}
	if err := l.replica.Repair(ctx, txn); err != nil || f.allSums == nil {
		return err
	}
	// Make a full restore durable now, so that a crash does not force another download of the entire database.
	return l.replica.Sync(ctx)
}

// replace installs the fetched file as the replica. Connections to an old replica get an error and must
// reopen the path.
func (l *live) replace(ctx context.Context, f *fetched) error {
	// Close the file before it becomes the replica. Closing it later would release this process's SQLite locks
	// on it.
	if err := f.file.Close(); err != nil {
		return err
	}
	if l.db != nil {
		l.log.Warn("the page size has changed: the copy is made anew", "path", l.path, "was", l.table.PageSize(),
			"now", f.PageSize)
		if err := l.clear(ctx); err != nil {
			return err
		}
	}
	gone := []string{l.file("pages"), l.file("applied")}
	// If the state file exists, there was a replica at this path before. Its WAL must not be applied to the new
	// file.
	if _, err := os.Stat(l.file("applied")); err == nil {
		gone = append(gone, l.path+"-wal", l.path+"-shm")
	}
	for _, path := range gone {
		if err := durable.Remove(path); err != nil {
			return err
		}
	}
	table, err := pagesum.Open(l.file("pages"), f.PageSize)
	if err != nil {
		return err
	}
	f.allSums.Into(table)
	h := &walstream.Header{Kind: walstream.KindBase, Time: f.Time, PageSize: f.PageSize, PageCount: f.Pages,
		Post: f.Position}
	options := apply.CreateOptions{From: f.file.Name(), StatePath: l.file("applied")}
	err = apply.CreateWith(ctx, l.path, options, func(w io.WriterAt) (*walstream.Header, *pagesum.Table, error) {
		return h, table, sqlitefile.WriteMark(w, sqlitefile.MarkFenced)
	})
	if err = errors.Join(err, table.Close()); err != nil {
		return err
	}
	return l.open(ctx)
}

// clear removes the replica and leaves a placeholder file at its path. It also invalidates the old file, so
// that connections that still have it open get an error. It unlinks the file first, so that a crash cannot
// leave the invalidated file at the path.
func (l *live) clear(ctx context.Context) error {
	old, err := os.Stat(l.path)
	if err != nil {
		return err
	}
	for _, path := range []string{l.path, l.path + "-wal", l.path + "-shm"} {
		if err := durable.Remove(path); err != nil {
			return err
		}
	}
	return errors.Join(apply.CreatePlaceholderLike(l.path, old), l.replica.Retire(), l.closeReplica(ctx))
}

// closeReplica records the replica's position and closes it. The replica stays read-only.
func (l *live) closeReplica(ctx context.Context) (err error) {
	if l.stop != nil {
		l.stop()
	}
	if l.replica != nil {
		err = l.replica.Close(ctx)
	}
	if l.table != nil {
		err = errors.Join(err, l.table.Close())
	}
	if l.db != nil {
		err = errors.Join(err, l.db.Close())
	}
	l.db, l.table, l.replica, l.stop = nil, nil, nil, nil
	return err
}

// close closes the replica and releases the lock. It removes the state directory if no replica was created.
func (l *live) close(ctx context.Context) error {
	err := l.closeReplica(context.WithoutCancel(ctx))
	if l.lock == nil {
		return err
	}
	if _, serr := os.Stat(l.file("applied")); errors.Is(serr, fs.ErrNotExist) {
		err = errors.Join(err, os.RemoveAll(l.dir))
	}
	return errors.Join(err, l.lock.Close())
}
