package apply

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/durable"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// ErrExists is wrapped by what [Create] returns if there is a file at the path
// already, or a -wal or -journal that SQLite would take for the new file's.
var ErrExists = errors.New("a file is in the way")

// leftoverPrefix begins the names of copies that are being built.
const leftoverPrefix = ".lsnode-new-"

// CreateOptions say how [Create] builds a copy: beside its path, under a name that begins with a dot.
type CreateOptions struct {
	// From, if not empty, is a file that becomes the copy, in place of a new one: fill
	// finds in it what it holds. Unless the copy could be created, it stays where it
	// is. The error wraps [unix.EXDEV] if the path is on another file system.
	From string
	// FileMode and FileGroup are those of the new file. Default: those of the file whose
	// place it takes, which also gives it its owner; else 0644, and the process's group.
	FileMode  os.FileMode
	FileGroup int
	// Table, if not nil, gets the checksums of the pages, and the position.
	Table *pagesum.Table
	// StatePath, if not empty, is the state file in which the copy is recorded as
	// clean, at its position, before it appears.
	StatePath string
}

// Create makes a copy that does not exist yet: a fenced database of h.PageCount
// pages, those that pages does not give being zeros. It is built aside, compared with
// h.Post's checksum, made durable, and then put at the path in one step, which
// replaces nothing but what [Hold] put there, and an empty file that nobody is using: many a
// client makes one when it opens a database that is not there yet. Errors wrap [ErrExists],
// [ErrChecksum] or [ErrMalformed].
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

// CreateWith is [Create] of a copy that fill writes, page n at (n-1) × the page
// size, page 1 with [sqlitefile.MarkFenced]: it returns what it has written, and the
// checksums of all pages, which o.StatePath and, if the table has a file, that record.
// What is not written is zeros. o.Table is not used.
func CreateWith(ctx context.Context, path string, o CreateOptions,
	fill func(w io.WriterAt) (*walstream.Header, *pagesum.Table, error),
) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("create copy %s: %w", path, err)
		}
	}()
	if err := clearWay(path); err != nil {
		return err
	}
	f, err := begin(path, o)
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
	if err := put(name, path); err != nil {
		return err
	}
	name = ""
	return durable.SyncDir(filepath.Dir(path))
}

// begin opens the file that is to be the copy.
func begin(path string, o CreateOptions) (*os.File, error) {
	if o.From == "" {
		return os.CreateTemp(filepath.Dir(path), leftoverPrefix+filepath.Base(path)+"-*")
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

// put gives a file that was built the name that it is for. The place is held first, so that
// the file is moved by a plain rename, which every file system has.
func put(name, path string) error {
	if err := clearWay(path); err != nil {
		return err
	}
	if err := Hold(path, 0); err != nil {
		return err
	}
	if Held(path) {
		return replaceHeld(name, path)
	}
	return replaceEmpty(name, path)
}

// replaceEmpty puts a file that was built in the place of an empty one. Nobody
// can be reading or writing that just now, since SQLite's locks on it are all
// taken. Whoever has it open is told afterwards that it is read-only, and finds
// the copy when he opens the path again: else what he writes would be lost with
// a file that has no name any more.
func replaceEmpty(name, path string) (err error) {
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrExists, err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if ok, err := sqlitefile.TryLockMain(f); err != nil || !ok {
		return errors.Join(fmt.Errorf("%w: %s is empty and in use", ErrExists, path), err)
	}
	err = unix.Renameat2(unix.AT_FDCWD, name, unix.AT_FDCWD, path, unix.RENAME_EXCHANGE)
	if durable.NoFlags(err) {
		return replaceLocked(f, name, path)
	}
	if err != nil {
		return fmt.Errorf("exchange with an empty file: %w", err)
	}
	// What came off is looked at, not what was there a moment before.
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

// replaceLocked is replaceEmpty on a file system that can't exchange files, such as NFS and
// many of FUSE. The empty file, on which all locks are taken, first becomes one that holds the
// place: whoever has it open is told that it is read-only before the copy is there, and a
// crash leaves a place that is held. Only another file that somebody moves to the path
// between the look and the rename is lost.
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

// clearWay looks for what a new file at path would collide with.
func clearWay(path string) error {
	for _, suffix := range []string{"", "-wal", "-journal"} {
		st, err := os.Lstat(path + suffix)
		if err == nil && suffix == "" && (st.Mode().IsRegular() && st.Size() == 0 || Held(path)) {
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

// ownNew gives a copy that was built its owner, group and mode.
func ownNew(f *os.File, path string, o CreateOptions) error {
	old, err := os.Lstat(path)
	if err == nil {
		err = durable.TakeOver(f, old)
	} else if errors.Is(err, fs.ErrNotExist) {
		err = f.Chmod(defaultMode)
	}
	return errors.Join(err, setOwner(f, o.FileMode, o.FileGroup))
}

// build lets the file be filled, which is to be at path, and makes it durable.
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
		return nil, nil, fmt.Errorf("%w: its source says %s, the pages have %s", ErrChecksum, h.Post.Checksum, got)
	}
	table.Begin(h.PageCount, nil).Commit(h.Post)
	if err := ownNew(f, path, o); err != nil {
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

// recordNew records the file that is about to appear: table first, then state.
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

// identify tells which file is at name.
func identify(name string) (sqlitedb.Identity, error) {
	f, err := os.Open(name)
	if err != nil {
		return sqlitedb.Identity{}, err
	}
	id, err := sqlitedb.Identify(f)
	return id, errors.Join(err, f.Close())
}

// RemoveLeftovers removes what a Create for a path that was killed left beside it.
// No Create for that path may run.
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
		random, ok := strings.CutPrefix(e.Name(), leftoverPrefix+filepath.Base(path)+"-")
		if ok && strings.Trim(random, "0123456789") == "" && e.Type().IsRegular() {
			errs = append(errs, os.Remove(filepath.Join(dir, e.Name())))
		}
	}
	return errors.Join(errs...)
}
