package dir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/internal/filelayout"
)

var _ store.Store = (*Store)(nil)

// Store is a [store.Store] that holds objects as files under a directory.
type Store struct {
	path     string
	observer store.Observer
	anchor   string    // Key of an object whose presence shows that the disk is mounted; "" disables the check.
	sweep    sync.Once // Ensures that only the first write removes the temporary files left by crashed writers.
	tails    tails
}

// New returns a Store for the directory at path, without accessing it. The first write creates the
// directory if necessary. The observer may be nil.
func New(path string, observer store.Observer) (*Store, error) {
	abs, err := filepath.Abs(path)
	if err != nil {
		return nil, fmt.Errorf("open directory %s: %w", path, err)
	}
	return &Store{path: abs, observer: observer}, nil
}

// Anchored returns a store for the same directory that detects an unmounted disk. The key names an object that
// always exists on the disk. If that object is missing, the disk is assumed to be unmounted, and operations on
// other keys fail with [store.ErrNotMounted]. An empty key disables the check.
func (s *Store) Anchored(key string) *Store {
	return &Store{path: s.path, observer: s.observer, anchor: key}
}

// openRoot opens the store's directory for an operation on key. If a marker object is configured but missing,
// it assumes an unmounted disk and returns [store.ErrNotMounted]. Operations on the marker itself are exempt.
func (s *Store) openRoot(key string) (*os.Root, error) {
	anchored := s.anchor != "" && key != s.anchor
	root, err := os.OpenRoot(s.path)
	if err != nil || !anchored {
		if anchored && filelayout.Absent(err) {
			return nil, store.ErrNotMounted
		}
		return root, err
	}
	if _, err := root.Lstat(s.anchor); err != nil {
		if filelayout.Absent(err) {
			err = store.ErrNotMounted
		}
		return nil, errors.Join(err, root.Close())
	}
	return root, nil
}

// URL implements [store.Store].
func (s *Store) URL() string { return "file://" + filepath.ToSlash(s.path) }

// Directory implements [store.Store].
func (s *Store) Directory() bool { return true }

// Get implements [store.Store]. The reader keeps the file open, so it returns the original content even if
// the object is deleted or replaced meanwhile.
func (s *Store) Get(ctx context.Context, key string, offset,
	length int64) (_ io.ReadCloser, _ store.Object, err error) {
	if err := cmp.Or(store.CheckKey(key), store.CheckRange(offset)); err != nil {
		return nil, store.Object{}, err
	}
	var size int64
	defer func(start time.Time) { s.observer.Observe(store.KindGet, 0, size, start, err) }(time.Now())
	f, o, err := s.open(ctx, key)
	if err != nil {
		return nil, store.Object{}, fmt.Errorf("get %s: %w", key, err)
	}
	size = max(0, o.Size-offset)
	if length >= 0 {
		size = min(size, length)
	}
	return reader{&contextReader{ctx: ctx, r: io.NewSectionReader(f, offset, size)}, f}, o, nil
}

// Stat implements [store.Store].
func (s *Store) Stat(ctx context.Context, key string) (_ store.Object, err error) {
	if err := store.CheckKey(key); err != nil {
		return store.Object{}, err
	}
	defer func(start time.Time) { s.observer.Observe(store.KindHead, 0, 0, start, err) }(time.Now())
	f, o, err := s.open(ctx, key)
	if err != nil {
		return store.Object{}, fmt.Errorf("stat %s: %w", key, err)
	}
	if err := f.Close(); err != nil {
		return store.Object{}, fmt.Errorf("stat %s: %w", key, err)
	}
	return o, nil
}

// open opens an object's file and then reads its metadata. It retries if the object is deleted or replaced
// between the two steps.
func (s *Store) open(ctx context.Context, key string) (_ *os.File, _ store.Object, err error) {
	if err := context.Cause(ctx); err != nil {
		return nil, store.Object{}, err
	}
	root, err := s.openRoot(key)
	if err != nil {
		return nil, store.Object{}, classify(err)
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	// The object may be deleted or replaced while its metadata is read, and the metadata would then be missing
	// or belong to another version. So accept the metadata only if the key still names the opened file
	// afterwards.
	for range 10 {
		f, o, err := openOnce(root, key)
		if err != nil {
			return nil, store.Object{}, err
		}
		if isSameFile(root, key, f) {
			return f, o, nil
		}
		if err := f.Close(); err != nil {
			return nil, store.Object{}, err
		}
	}
	return nil, store.Object{}, errors.New("object was replaced repeatedly while being read")
}

func openOnce(root *os.Root, key string) (_ *os.File, _ store.Object, err error) {
	f, err := root.Open(key)
	if err != nil {
		return nil, store.Object{}, classify(err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, f.Close())
		}
	}()
	info, err := f.Stat()
	if err != nil {
		return nil, store.Object{}, err
	}
	if !info.Mode().IsRegular() {
		return nil, store.Object{}, store.ErrNotFound
	}
	meta, err := readMeta(root, key)
	if err != nil {
		return nil, store.Object{}, err
	}
	return f, store.Object{Key: key, Size: info.Size(), Modified: info.ModTime(), Version: version(info), Meta: meta}, nil
}

func isSameFile(root *os.Root, key string, f *os.File) bool {
	opened, err := f.Stat()
	if err != nil {
		return false
	}
	named, err := root.Stat(key)
	return err == nil && os.SameFile(opened, named)
}

// reader reads a section of a file. Close closes the file.
type reader struct {
	io.Reader
	io.Closer
}

// classify maps file system errors to [store.ErrNotFound] and [store.ErrDenied].
func classify(err error) error {
	if filelayout.Absent(err) {
		return store.ErrNotFound
	}
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w: %w", store.ErrDenied, err)
	}
	return err
}

// Internal subdirectories of the store.
const (
	tempDir = filelayout.Private + "/tmp"  // files being written
	lockDir = filelayout.Private + "/lock" // holds one lock file per top-level name, such as "a" for the key "a/b/c"
)

func parent(key string) string { return path.Dir(key) }
