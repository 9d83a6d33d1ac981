package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/fileaccess"
	"github.com/lsnode/lsnode/internal/sys/retained"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// ErrExists is wrapped by the error of [Create] if the replica's path already has a file, or has a -wal or
// -journal file next to it. Two kinds of file are replaced without this error: a zero-length file that no
// SQLite client has locked, and the read-only stand-in from [CreatePlaceholder].
var ErrExists = errors.New("a file already exists at the replica's path")

// tempPrefix starts the name of the temporary file in which a new replica, or its empty read-only placeholder,
// is built.
const tempPrefix = ".lsnode-new-"

// CreateOptions configures [Create], which builds the replica in a hidden temporary file next to its final
// path.
type CreateOptions struct {
	// From optionally names an existing file in which to build the replica, instead of a new temporary file.
	// The file is not cleared first, and is moved to the replica's path only once it is complete. If that path
	// is on another file system, the error wraps [unix.EXDEV].
	From string
	// FileMode and FileGroup, if not zero, are the mode and group of the new file. By default the new file
	// inherits mode, group and owner from the file that it replaces. If it replaces no file, it gets
	// DefaultMode and the process's group. Root gives it the directory's owner and group.
	FileMode  os.FileMode
	FileGroup int
	// DefaultMode is the new file's mode if FileMode is 0 and no file is replaced. If DefaultMode is 0 too,
	// the mode is [fileaccess.PrivateMode].
	DefaultMode os.FileMode
	// Table, if not nil, is reset and then filled with the new replica's page checksums and position.
	Table *pagesum.Table
	// StatePath optionally names the replica's state file. Create records the replica's position there before
	// it moves the finished replica into place. The record says that the replica was shut down cleanly, so
	// opening it needs no crash recovery.
	StatePath string
}

// Create creates a new replica with h.PageCount pages. The replica is fenced, so SQLite treats it as read-only.
// Its content comes from the iterator argument, pages; any page that the iterator omits is filled with zeros.
// The file is built under a temporary name, verified against h.Post.Checksum, synced, and atomically moved to
// path.
//
// Create replaces only two kinds of file. One is the read-only placeholder from [CreatePlaceholder]. The other
// is an unlocked zero-length file, which many clients create when they open a database that does not exist yet.
//
// Errors include [ErrExists], [ErrChecksum], [ErrMalformed], [ErrPageSize] if o.Table has another page size,
// and those of the iterator, ctx and the file system.
func Create(ctx context.Context, path string, h *walstream.Header, pages walstream.Pages, o CreateOptions) error {
	return CreateWith(ctx, path, o, func(w io.WriterAt) (*walstream.Header, *pagesum.Table, error) {
		if err := checkSize(h); err != nil {
			return nil, nil, err
		}
		table := o.Table
		if table == nil {
			table = pagesum.New(h.PageSize)
		}
		if table.PageSize() != h.PageSize {
			return nil, nil, fmt.Errorf("%w: table %d, database %d", ErrPageSize, table.PageSize(), h.PageSize)
		}
		table.Reset()
		return h, table, writePages(ctx, w, h, pages, table)
	})
}

// CreateWith is like [Create], but the fill callback writes the pages of the new replica. Pages that it does
// not write are zero, unless [CreateOptions.From] supplies their content.
//
// The callback must mark the database read-only, by setting the write version in page 1 to
// [sqlitefile.MarkFenced].
//
// The callback returns a [walstream.Header] whose Post field is the replica's position, and a [pagesum.Table]
// with the replica's page checksums. CreateWith flushes that table and ignores [CreateOptions.Table].
func CreateWith(ctx context.Context, path string, o CreateOptions,
	fill func(w io.WriterAt) (*walstream.Header, *pagesum.Table, error),
) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("create replica %s: %w", path, err)
		}
	}()
	if err := checkNoConflict(path); err != nil {
		return err
	}
	f, err := openBuildFile(path, o)
	if err != nil {
		return err
	}
	name := f.Name()
	defer func() {
		if name != "" && o.From == "" {
			err = errors.Join(err, os.Remove(name))
		}
	}()
	h, table, err := build(ctx, f, path, o, fill)
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := recordNew(name, h.Post, table, o.StatePath); err != nil {
		return err
	}
	if err := install(name, path); err != nil {
		return err
	}
	name = ""
	return durable.SyncDir(filepath.Dir(path))
}

// openBuildFile opens the file in which the replica is built: o.From, or a new temporary file.
func openBuildFile(path string, o CreateOptions) (*os.File, error) {
	if o.From == "" {
		return os.CreateTemp(filepath.Dir(path), tempPrefix+filepath.Base(path)+"-*")
	}
	if !sameDevice(o.From, filepath.Dir(path)) {
		return nil, fmt.Errorf("rename %s: %w", o.From, unix.EXDEV)
	}
	return os.OpenFile(o.From, os.O_RDWR|unix.O_NOFOLLOW, 0)
}

func checkSize(h *walstream.Header) error {
	if !sqlitefile.ValidPageSize(h.PageSize) || h.PageCount == 0 || h.PageCount > pagesum.MaxPages {
		return fmt.Errorf("%w: %d pages of %d bytes", ErrMalformed, h.PageCount, h.PageSize)
	}
	return nil
}

// install moves the finished replica from the file called name to path, without overwriting an application's
// database. If path does not exist, install first reserves it with a placeholder (an empty read-only database).
// No application can then create a database there, so a plain rename, which every file system supports, is
// safe.
func install(name, path string) error {
	if err := checkNoConflict(path); err != nil {
		return err
	}
	if err := CreatePlaceholder(path, 0); err != nil {
		return err
	}
	if IsPlaceholder(path) {
		return replacePlaceholder(name, path)
	}
	return replaceEmpty(name, path)
}

// replaceEmpty replaces the empty file at path with a finished replica; the name argument is the replica's
// current path. It first takes all of SQLite's locks on the empty file, and fails if a client holds any of
// them.
//
// A client may still have the empty file open, and its writes would be lost. To prevent them, replaceEmpty
// writes a read-only database header into that file. The client finds the replica when it reopens the path.
func replaceEmpty(name, path string) (err error) {
	f, err := retained.Open(path, os.O_RDWR)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrExists, err)
	}
	if ok, err := sqlitefile.TryLockMain(f); err != nil || !ok {
		retained.Keep(f, os.O_RDWR) // the client may be in this process
		return errors.Join(fmt.Errorf("%w: %s is empty and in use", ErrExists, path), err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	err = unix.Renameat2(unix.AT_FDCWD, name, unix.AT_FDCWD, path, unix.RENAME_EXCHANGE)
	if durable.NoFlags(err) {
		return replaceLocked(f, name, path)
	}
	if err != nil {
		return fmt.Errorf("exchange with an empty file: %w", err)
	}
	// The rename above was meant to swap the replica with the empty file f. However, another process may have
	// replaced or written to f in the meantime. Undo the swap unless the swapped-out file is f and is still
	// empty.
	locked, err := f.Stat()
	if err != nil {
		return fmt.Errorf("replace empty file: %w", err)
	}
	if off, err := os.Lstat(name); err != nil || !os.SameFile(off, locked) || off.Size() != 0 {
		back := unix.Renameat2(unix.AT_FDCWD, name, unix.AT_FDCWD, path, unix.RENAME_EXCHANGE)
		return errors.Join(fmt.Errorf("%w: %s", ErrExists, path), err, back)
	}
	_, err = f.WriteAt(sqlitefile.ReadonlyPage(), 0)
	return errors.Join(err, os.Remove(name))
}

// replaceLocked renames a new replica over the empty file at path. The caller has opened that file as f and
// holds SQLite's locks on it. This is the fallback for file systems without RENAME_EXCHANGE, such as NFS and
// many FUSE file systems.
//
// An application may also have the empty file open, so replaceLocked first turns it into a read-only database
// without tables. The application then cannot write to it, and a crash leaves a valid database.
//
// One race remains: if another process moves a file to path just before the rename, that file is overwritten.
func replaceLocked(f *os.File, name, path string) error {
	locked, err := f.Stat()
	if err != nil {
		return fmt.Errorf("replace empty file: %w", err)
	}
	if there, err := os.Lstat(path); err != nil || !os.SameFile(there, locked) || locked.Size() != 0 {
		return errors.Join(fmt.Errorf("%w: %s", ErrExists, path), err)
	}
	if _, err := f.WriteAt(sqlitefile.ReadonlyPage(), 0); err != nil {
		return fmt.Errorf("replace empty file: %w", err)
	}
	return os.Rename(name, path)
}

// checkNoConflict returns an error that wraps ErrExists if path exists or has a -wal or -journal file. A
// zero-length file or a placeholder (an empty read-only database from CreatePlaceholder) at path is no
// conflict.
func checkNoConflict(path string) error {
	for _, suffix := range []string{"", "-wal", "-journal"} {
		st, err := os.Lstat(path + suffix)
		if err == nil && suffix == "" && (st.Mode().IsRegular() && st.Size() == 0 || IsPlaceholder(path)) {
			continue
		}
		if err == nil {
			return fmt.Errorf("%w: %s", ErrExists, path+suffix)
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func sameDevice(one, other string) bool {
	var a, b unix.Stat_t
	return unix.Stat(one, &a) == nil && unix.Stat(other, &b) == nil && a.Dev == b.Dev
}

// setNewOwner sets the owner, group and mode of a newly built replica.
func setNewOwner(f *os.File, path string, o CreateOptions) error {
	model, err := fileaccess.Model(path, o.FileMode, cmp.Or(o.DefaultMode, fileaccess.PrivateMode))
	if err != nil {
		return err
	}
	return errors.Join(durable.TakeOver(f, model), setOwner(f, o.FileMode, o.FileGroup))
}

// build writes a new replica's content to f with the fill callback and verifies the database checksum. It then
// sets the file's owner and mode and syncs the file.
func build(ctx context.Context, f *os.File, path string, o CreateOptions,
	fill func(w io.WriterAt) (*walstream.Header, *pagesum.Table, error),
) (*walstream.Header, *pagesum.Table, error) {
	h, table, err := fill(f)
	if err == nil {
		err = checkSize(h)
	}
	if err == nil {
		err = ctx.Err()
	}
	if err != nil {
		return nil, nil, err
	}
	if err := f.Truncate(int64(h.PageCount) * int64(h.PageSize)); err != nil {
		return nil, nil, err
	}
	if got := table.Checksum(); got != h.Post.Checksum {
		return nil, nil, fmt.Errorf("%w: the source reports %s, but the pages have %s", ErrChecksum, h.Post.Checksum, got)
	}
	table.Begin(h.PageCount, nil).Commit(h.Post)
	if err := setNewOwner(f, path, o); err != nil {
		return nil, nil, err
	}
	return h, table, f.Sync()
}

func writePages(ctx context.Context, f io.WriterAt, h *walstream.Header, pages walstream.Pages,
	table *pagesum.Table) error {
	lockByte, next := sqlitefile.LockBytePage(h.PageSize), uint32(1)
	zero, page1 := make([]byte, h.PageSize), make([]byte, h.PageSize)
	zeros := func(to uint32) {
		for ; next < to; next++ {
			table.Set(next, pagesum.Page(next, zero))
		}
	}
	for p, err := range pages {
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return fmt.Errorf("read pages: %w", err)
		}
		if p.No < next || p.No > h.PageCount || uint32(len(p.Data)) != h.PageSize {
			return fmt.Errorf("%w: page %d of %d bytes, of %d pages", ErrMalformed, p.No, len(p.Data), h.PageCount)
		}
		zeros(p.No)
		next = p.No + 1
		if p.No == lockByte {
			continue
		}
		table.Set(p.No, pagesum.Page(p.No, p.Data))
		data := p.Data
		if p.No == 1 {
			data = page1
			copy(data, p.Data)
			sqlitefile.SetMark(data, sqlitefile.MarkFenced)
		}
		if _, err := f.WriteAt(data, int64(p.No-1)*int64(h.PageSize)); err != nil {
			return err
		}
	}
	zeros(h.PageCount + 1)
	return ctx.Err()
}

// recordNew saves the page checksums and the position of a newly built replica. If statePath is empty, it saves
// only the checksums.
func recordNew(name string, pos walstream.Position, table *pagesum.Table, statePath string) (err error) {
	if err := table.Flush(pos); err != nil {
		return err
	}
	if statePath == "" {
		return nil
	}
	id, err := identify(name)
	if err != nil {
		return err
	}
	s, err := openState(statePath)
	if err != nil {
		return err
	}
	return s.record(state{position: pos, clean: true, file: id})
}

// identify returns the values that distinguish the named file from a replacement, such as its device and inode
// numbers.
func identify(name string) (sqlitedb.Identity, error) {
	f, err := os.OpenFile(name, unix.O_PATH, 0) // closing any other kind of descriptor would drop this process's locks
	if err != nil {
		return sqlitedb.Identity{}, err
	}
	id, err := sqlitedb.Identify(f)
	return id, errors.Join(err, f.Close())
}

// RemoveLeftovers removes the temporary files that an interrupted Create left next to path. It must not run
// concurrently with a Create for that path.
func RemoveLeftovers(path string) error {
	dir := filepath.Dir(path)
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("remove leftovers: %w", err)
	}
	var errs []error
	for _, e := range entries {
		random, ok := strings.CutPrefix(e.Name(), tempPrefix+filepath.Base(path)+"-")
		if ok && strings.Trim(random, "0123456789") == "" && e.Type().IsRegular() {
			errs = append(errs, os.Remove(filepath.Join(dir, e.Name())))
		}
	}
	return errors.Join(errs...)
}
