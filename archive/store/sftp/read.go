package sftp

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/pkg/sftp"
	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/internal/filelayout"
)

const (
	// headSize is the maximum number of bytes that are read from the start of an object when it is opened. It
	// fits in one SFTP packet. SFTP has no ETags, so a hash of these bytes is part of [store.Object.Version].
	headSize = 32 << 10
	// chunk is the maximum number of bytes that a reader fetches at a time, with pipelined SFTP requests.
	chunk = 1 << 20
)

// Stat implements [store.Store].
func (s *Store) Stat(ctx context.Context, key string) (_ store.Object, err error) {
	if err := store.CheckKey(key); err != nil {
		return store.Object{}, err
	}
	defer func(start time.Time) { s.options.Observer.Observe(store.KindHead, 0, 0, start, err) }(time.Now())
	f, err := withRetry(ctx, s, func(c *session) (*file, error) { return s.open(c, key) }, (*file).close)
	if err != nil {
		return store.Object{}, fmt.Errorf("stat %s: %w", key, s.classify(err))
	}
	f.close()
	return f.object, nil
}

// Get implements [store.Store]. The reader keeps the file open, so it returns the original content even if the
// object is deleted or replaced meanwhile. After a lost connection, the reader reopens the object and fails if
// it is gone or has changed.
func (s *Store) Get(ctx context.Context, key string, offset,
	length int64) (_ io.ReadCloser, _ store.Object, err error) {
	if err := cmp.Or(store.CheckKey(key), store.CheckRange(offset)); err != nil {
		return nil, store.Object{}, err
	}
	var size int64
	defer func(start time.Time) { s.options.Observer.Observe(store.KindGet, 0, size, start, err) }(time.Now())
	f, err := withRetry(ctx, s, func(c *session) (*file, error) { return s.open(c, key) }, (*file).close)
	if err != nil {
		return nil, store.Object{}, fmt.Errorf("get %s: %w", key, s.classify(err))
	}
	size = max(0, f.object.Size-offset)
	if length >= 0 {
		size = min(size, length)
	}
	r := &reader{ctx: ctx, store: s, file: f, at: offset, end: offset + size}
	if offset < int64(len(f.head)) {
		r.buffered = f.head[offset:min(int64(len(f.head)), r.end)]
		r.at += int64(len(r.buffered))
	}
	return r, f.object, nil
}

// file is an open object together with its first headSize bytes.
type file struct {
	*sftp.File
	session *session
	object  store.Object
	head    []byte
}

// close closes the file without waiting for the server.
func (f *file) close() { f.session.closeAsync(f.File) }

// closeAsync closes a read-only file in the background.
func (c *session) closeAsync(f *sftp.File) {
	go func() { _ = f.Close() }() // The goroutine cannot leak: Close returns at the latest when the connection closes.
}

// The open method opens an object and reads its metadata from a separate file. A concurrent Put or Delete could
// mismatch the two, so it retries if the metadata changes while the object is being opened.
//
// This check works because Put writes the metadata first and Delete removes it last.
func (s *Store) open(c *session, key string) (*file, error) {
	for range 10 {
		f, consistent, err := s.openOnce(c, key)
		if err == nil && consistent {
			return f, nil
		}
		if f != nil {
			f.close()
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, errors.New("object was replaced repeatedly while being read")
}

// openOnce makes one attempt to open an object and read its metadata file. The consistent result is false if a
// concurrent write may have made the two mismatch. The caller must close a non-nil file even if there is an
// error.
func (s *Store) openOnce(c *session, key string) (f *file, consistent bool, err error) {
	before, err := c.readFile(s.path(filelayout.MetaName(key)))
	if err != nil {
		return nil, false, err
	}
	opened, err := c.Open(s.path(key))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, false, cmp.Or(s.checkAnchor(c, key), store.ErrNotFound)
	}
	if err != nil {
		return nil, false, fmt.Errorf("open %s: %w", s.path(key), err)
	}
	f = &file{File: opened, session: c}
	var after []byte
	var both errgroup.Group
	both.Go(func() error { return f.describe(key) })
	both.Go(func() (err error) { after, err = c.readFile(s.path(filelayout.MetaName(key))); return err })
	if err := both.Wait(); err != nil || !bytes.Equal(before, after) {
		return f, false, err
	}
	if after == nil {
		consistent, err = s.confirmNoMeta(c, key)
		return f, consistent, err
	}
	return f, true, f.addMeta(after)
}

// confirmNoMeta reports whether an object exists and has no metadata file.
//
// The caller found no metadata file either before or after opening the object. The opened object may still have
// had one: another writer could have created and deleted both files between the caller's two lookups.
func (s *Store) confirmNoMeta(c *session, key string) (bool, error) {
	if exists, err := c.exists(s.path(key)); err != nil || !exists {
		return false, err
	}
	meta, err := c.exists(s.path(filelayout.MetaName(key)))
	return !meta, err
}

// readFile returns the content of a small file, up to [filelayout.MaxMeta] bytes. It returns nil if the file does
// not exist.
func (c *session) readFile(name string) ([]byte, error) {
	f, err := c.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", name, err)
	}
	defer c.closeAsync(f)
	info, err := f.Stat()
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", name, err)
	}
	b := make([]byte, min(info.Size(), filelayout.MaxMeta))
	return b, readFull(f, b, 0)
}

// describe sets f.object and f.head from the file's attributes and first bytes.
func (f *file) describe(key string) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return store.ErrNotFound
	}
	f.head = make([]byte, min(info.Size(), headSize))
	if err := readFull(f.File, f.head, 0); err != nil {
		return err
	}
	f.object = store.Object{Key: key, Size: info.Size(), Modified: info.ModTime(),
		Version: version(info.ModTime(), info.Size(), f.head)}
	return nil
}

// addMeta decodes the metadata into f.object. It also restores the precision of the modification time, which
// SFTP truncates to whole seconds. If the metadata has a timestamp within the same second, that timestamp
// becomes the modification time.
func (f *file) addMeta(text []byte) (err error) {
	if f.object.Meta, err = filelayout.DecodeMeta(text); err != nil {
		return fmt.Errorf("read %s: %w", filelayout.MetaName(f.object.Key), err)
	}
	if t := filelayout.ModTime(f.object.Meta, time.Time{}); t.Unix() == f.object.Modified.Unix() {
		f.object.Modified = t
	}
	return nil
}

// version derives an object's version from its modification time, size and first bytes.
func version(modified time.Time, size int64, head []byte) string {
	return fmt.Sprintf("%d-%d-%.8x", modified.Unix(), size, sha256.Sum256(head))
}

// readFull fills b from the given offset. An early EOF means that the file was truncated or the connection
// broke, and is reported as [io.ErrUnexpectedEOF].
func readFull(f *sftp.File, b []byte, offset int64) error {
	n, err := f.ReadAt(b, offset)
	if n == len(b) {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		return fmt.Errorf("%d bytes at offset %d: %w", len(b), offset, io.ErrUnexpectedEOF)
	}
	return err
}

// reader reads a range of an object, reconnecting if necessary.
type reader struct {
	ctx      context.Context
	store    *Store
	file     *file
	buffered []byte // Bytes that are fetched but that Read has not yet returned.
	at, end  int64  // range that remains to be fetched
	closed   bool
}

// Read implements [io.Reader].
func (r *reader) Read(p []byte) (int, error) {
	if err := context.Cause(r.ctx); err != nil {
		return 0, err
	}
	if r.closed {
		return 0, fs.ErrClosed
	}
	if len(r.buffered) == 0 && r.at < r.end && len(p) > 0 {
		if err := r.fill(); err != nil {
			return 0, fmt.Errorf("read %s at %d: %w", r.file.object.Key, r.at, r.store.classify(err))
		}
	}
	if len(r.buffered) == 0 && r.at >= r.end {
		return 0, io.EOF
	}
	n := copy(p, r.buffered)
	r.buffered = r.buffered[n:]
	return n, nil
}

// piece is the result of one fetch by a reader.
type piece struct {
	file  *file // File that the bytes were read from; newly opened if the connection was reestablished.
	bytes []byte
}

// fill fetches the next chunk into the buffer. After a reconnect it reopens the object, and returns
// [store.ErrChanged] if the object's version has changed.
func (r *reader) fill() error {
	was, at, size := r.file, r.at, min(chunk, r.end-r.at)
	got, err := withRetry(r.ctx, r.store, func(c *session) (piece, error) {
		p := piece{file: was, bytes: make([]byte, size)}
		if c != was.session {
			f, err := r.store.open(c, was.object.Key)
			if err != nil {
				return piece{}, err
			}
			if p.file = f; f.object.Version != was.object.Version {
				f.close()
				return piece{}, fmt.Errorf("%w: version is %s, expected %s", store.ErrChanged, f.object.Version,
					was.object.Version)
			}
		}
		if err := readFull(p.file.File, p.bytes, at); err != nil {
			if p.file != was {
				p.file.close()
			}
			return piece{}, err
		}
		return p, nil
	}, func(p piece) {
		if p.file != was {
			p.file.close()
		}
	})
	if err != nil {
		return err
	}
	r.file, r.buffered, r.at = got.file, got.bytes, at+size
	return nil
}

// Close implements [io.Closer].
func (r *reader) Close() error {
	if !r.closed {
		r.closed = true
		r.file.close()
	}
	return nil
}
