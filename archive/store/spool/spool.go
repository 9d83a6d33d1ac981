package spool

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/atomicfile"
)

// Store wraps another store and caches downloads on disk. A download is cached once the caller has read all the
// bytes that it requested from [Store.Get].
//
// Use Store only for objects that are never replaced. It is safe for concurrent use, but only one process may
// use a cache directory at a time.
type Store struct {
	store.Store
	dir string
}

// Open returns a store that caches reads from s in dir, creating dir if necessary. It reuses the entries
// already in dir.
func Open(s store.Store, dir string) (*Store, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("open spool: %w", err)
	}
	partial, err := fs.Glob(os.DirFS(dir), "*/part-*") // partial files left by a crash
	temps, tempsErr := fs.Glob(os.DirFS(dir), "*/"+atomicfile.TempPattern)
	err = errors.Join(err, tempsErr)
	for _, path := range append(partial, temps...) {
		err = errors.Join(err, os.Remove(filepath.Join(dir, path)))
	}
	if err != nil {
		return nil, fmt.Errorf("open spool: %w", err)
	}
	return &Store{Store: s, dir: dir}, nil
}

// Unwrap returns the wrapped store.
func (s *Store) Unwrap() store.Store { return s.Store }

// Remove deletes the cache directory. No reads may be in progress.
func (s *Store) Remove() error {
	if err := os.RemoveAll(s.dir); err != nil {
		return fmt.Errorf("remove spool: %w", err)
	}
	return nil
}

// Get implements [store.Store].
func (s *Store) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, store.Object, error) {
	sum := sha256.Sum256([]byte(key))
	dir := filepath.Join(s.dir, hex.EncodeToString(sum[:16]))
	path := filepath.Join(dir, fmt.Sprintf("%d-%d", offset, max(length, -1)))
	if f, object, ok := openCached(path, key, offset, length); ok {
		return f, object, nil
	}
	r, object, err := s.Store.Get(ctx, key, offset, length)
	if err != nil {
		return nil, object, err
	}
	k, err := newCachingReader(r, dir, path, object, span(object, offset, length))
	if err != nil {
		// The cache file could not be created, perhaps because the disk is full, so read without caching.
		return r, object, nil
	}
	return k, object, nil
}

// span returns the number of bytes that a read of this range returns.
func span(object store.Object, offset, length int64) int64 {
	rest := max(object.Size-offset, 0)
	if length < 0 {
		return rest
	}
	return min(length, rest)
}

// openCached opens the cache file for a range, if it exists and has the expected size.
func openCached(path, key string, offset, length int64) (*os.File, store.Object, bool) {
	var object store.Object
	text, err := os.ReadFile(filepath.Join(filepath.Dir(path), "object.json"))
	if err != nil || json.Unmarshal(text, &object) != nil || object.Key != key {
		return nil, object, false
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, object, false
	}
	if info, err := f.Stat(); err != nil || info.Size() != span(object, offset, length) {
		f.Close()
		return nil, object, false
	}
	return f, object, true
}

// cachingReader copies the bytes it reads to a temporary file, which it renames to path once complete.
// Caching errors do not affect the caller.
type cachingReader struct {
	io.ReadCloser
	path string
	tmp  *os.File // nil once caching has finished or failed
	left int64    // bytes not yet read
}

func newCachingReader(r io.ReadCloser, dir, path string, object store.Object, length int64) (*cachingReader, error) {
	text, err := json.Marshal(object)
	if err != nil {
		return nil, fmt.Errorf("spool %s: %w", object.Key, err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("spool %s: %w", object.Key, err)
	}
	if err := writeIfChanged(filepath.Join(dir, "object.json"), text); err != nil {
		return nil, fmt.Errorf("spool %s: %w", object.Key, err)
	}
	k := &cachingReader{ReadCloser: r, path: path, left: length}
	if k.tmp, err = os.CreateTemp(dir, "part-*"); err != nil {
		return nil, fmt.Errorf("spool %s: %w", object.Key, err)
	}
	return k, nil
}

// writeIfChanged atomically writes a small file, unless it already has that content. The file is not
// synced, so a power failure can leave it corrupt; the next call then repairs it.
func writeIfChanged(path string, text []byte) error {
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, text) {
		return nil
	}
	return atomicfile.WriteFile(path, text, 0o600)
}

// Read implements [io.Reader] and copies the data to the cache.
func (k *cachingReader) Read(p []byte) (int, error) {
	n, err := k.ReadCloser.Read(p)
	k.left -= int64(n)
	if k.tmp != nil && n > 0 {
		if _, werr := k.tmp.Write(p[:n]); werr != nil {
			k.drop()
		}
	}
	if k.tmp != nil && k.left == 0 {
		cerr := k.tmp.Close()
		if cerr == nil {
			cerr = os.Rename(k.tmp.Name(), k.path)
		}
		if cerr != nil {
			os.Remove(k.tmp.Name()) // a leftover is removed with the spool
		}
		k.tmp = nil
	}
	return n, err
}

// Close closes the underlying reader and discards an incomplete cache file.
func (k *cachingReader) Close() error {
	k.drop()
	return k.ReadCloser.Close()
}

func (k *cachingReader) drop() {
	if k.tmp != nil {
		k.tmp.Close()
		os.Remove(k.tmp.Name()) // a leftover is removed with the spool
		k.tmp = nil
	}
}

var _ store.Store = (*Store)(nil)
