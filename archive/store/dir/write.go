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
	"strings"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/internal/filelayout"
)

// Put implements [store.Store]. It takes these steps, and holds a file lock against other writers during the
// last three:
//  1. Write the content and metadata to temporary files and sync them.
//  2. Rename the metadata into place and sync the directory.
//  3. Link the content into place, which fails if the key exists.
//  4. Sync the directory again.
//
// A crash between steps 2 and 3 leaves metadata without an object. The next Put of that key replaces the
// metadata.
func (s *Store) Put(ctx context.Context, key string, body store.Body, meta store.Meta) (err error) {
	if err := cmp.Or(store.CheckKey(key), store.CheckMeta(meta)); err != nil {
		return err
	}
	defer func(start time.Time) { s.observer.Observe(store.KindPut, body.Size(), 0, start, err) }(time.Now())
	if err := s.put(ctx, key, body, meta); err != nil {
		return fmt.Errorf("put %s: %w", key, err)
	}
	return nil
}

func (s *Store) put(ctx context.Context, key string, body store.Body, meta store.Meta) (err error) {
	w, err := s.beginWrite(ctx, key)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.close()) }()
	// Check before locking, to avoid writing the whole body if the key already exists.
	if _, err := w.root.Lstat(key); err == nil {
		return store.ErrExists
	}
	content, err := w.writeTemp(ctx, body, filelayout.ModTime(meta, time.Now()))
	if err != nil {
		return err
	}
	metaTemp, err := w.writeTempMeta(ctx, meta)
	if err != nil {
		return err
	}
	unlock, err := w.lock(ctx, key)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unlock()) }()
	if err := w.mkdirAll(parent(key)); err != nil {
		return err
	}
	if _, err := w.root.Lstat(key); err == nil {
		return store.ErrExists
	}
	if err := w.installMeta(key, metaTemp); err != nil {
		return err
	}
	return w.link(content, key)
}

// Replace implements [store.Store].
func (s *Store) Replace(ctx context.Context, key, version string, content []byte,
	meta store.Meta) (_ string, err error) {
	if err := cmp.Or(store.CheckKey(key), store.CheckReplace(content), store.CheckMeta(meta)); err != nil {
		return "", err
	}
	defer func(start time.Time) { s.observer.Observe(store.KindPut, int64(len(content)), 0, start, err) }(time.Now())
	now, err := s.replace(ctx, key, version, content, meta)
	if err != nil {
		return "", fmt.Errorf("replace %s: %w", key, err)
	}
	return now, nil
}

func (s *Store) replace(ctx context.Context, key, old string, content []byte, meta store.Meta) (_ string, err error) {
	w, err := s.beginWrite(ctx, key)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, w.close()) }()
	unlock, err := w.lock(ctx, key)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, unlock()) }()
	if err := w.mkdirAll(parent(key)); err != nil {
		return "", err
	}
	at := time.Now()
	info, err := w.root.Lstat(key)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if old != "" {
			return "", store.ErrChanged
		}
	case err != nil:
		return "", err
	case version(info) != old:
		return "", store.ErrChanged
	case !at.After(info.ModTime()):
		// The modification time is part of the object's version, so it must advance.
		at = info.ModTime().Add(time.Nanosecond)
	}
	name, err := w.writeTemp(ctx, store.Bytes(content), at)
	if err != nil {
		return "", err
	}
	metaTemp, err := w.writeTempMeta(ctx, meta)
	if err != nil {
		return "", err
	}
	if err := w.installMeta(key, metaTemp); err != nil {
		return "", err
	}
	if err := w.install(name, key, old == ""); errors.Is(err, store.ErrExists) {
		// Another writer created the object despite the lock, as can happen on a network file system.
		return "", store.ErrChanged
	} else if err != nil {
		return "", err
	}
	info, err = w.root.Lstat(key)
	if err != nil {
		return "", err
	}
	return version(info), nil
}

// Delete implements [store.Store]. It also removes directories that become empty.
func (s *Store) Delete(ctx context.Context, keys ...string) (err error) {
	if err := store.CheckKeys(keys); err != nil {
		return err
	}
	defer func(start time.Time) { s.observer.Observe(store.KindDelete, 0, 0, start, err) }(time.Now())
	if _, err := os.Stat(s.path); errors.Is(err, fs.ErrNotExist) && s.anchor == "" {
		return nil
	}
	w, err := s.beginWrite(ctx, "")
	if err != nil {
		return fmt.Errorf("delete objects: %w", err)
	}
	defer func() { err = errors.Join(err, w.close()) }()
	for _, key := range keys {
		if err := w.delete(ctx, key); err != nil {
			return fmt.Errorf("delete %s: %w", key, err)
		}
	}
	return nil
}

// writeOp holds the state of one modification of the store.
type writeOp struct {
	root  *os.Root
	temps []string // temporary files that close removes
}

// beginWrite opens the store for a modification of key. It creates the store's directory and the subdirectories
// for temporary files and locks, if they are missing.
//
// A store from [Store.Anchored] has a marker object whose absence means that the disk is not mounted. While the
// marker is missing, only the marker itself can be written. Other writes create nothing and fail with
// [store.ErrNotMounted].
func (s *Store) beginWrite(ctx context.Context, key string) (_ *writeOp, err error) {
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	if s.anchor == "" || key == s.anchor {
		if err := os.MkdirAll(s.path, 0o700); err != nil {
			return nil, classify(err)
		}
	}
	root, err := s.openRoot(key)
	if err != nil {
		return nil, classify(err)
	}
	w := &writeOp{root: root}
	for _, dir := range []string{tempDir, lockDir} {
		if err := w.mkdirAll(dir); err != nil {
			return nil, errors.Join(err, root.Close())
		}
	}
	s.sweep.Do(func() { err = sweep(root) })
	if err != nil {
		return nil, errors.Join(err, root.Close())
	}
	return w, nil
}

// The close method removes the operation's temporary files and closes its handle on the store's directory.
// Objects that were created as hard links to those files are unaffected.
func (w *writeOp) close() error {
	var errs []error
	for _, name := range w.temps {
		if err := w.root.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(append(errs, w.root.Close())...)
}

// writeTemp writes body to a synced temporary file with the given modification time and returns its name.
func (w *writeOp) writeTemp(ctx context.Context, body store.Body, at time.Time) (name string, err error) {
	name = path.Join(tempDir, filelayout.TempName())
	f, err := w.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return "", classify(err)
	}
	w.temps = append(w.temps, name)
	defer func() { err = errors.Join(err, f.Close()) }()
	n, err := io.Copy(f, &contextReader{ctx: ctx, r: io.NewSectionReader(body, 0, body.Size())})
	if err != nil {
		return "", err
	}
	if n != body.Size() {
		return "", fmt.Errorf("read body: %d of %d bytes: %w", n, body.Size(), io.ErrUnexpectedEOF)
	}
	if err := w.root.Chtimes(name, at, at); err != nil {
		return "", err
	}
	return name, f.Sync()
}

// writeTempMeta writes meta to a temporary file and returns its name, or "" if meta is empty.
func (w *writeOp) writeTempMeta(ctx context.Context, meta store.Meta) (name string, err error) {
	if len(meta) == 0 {
		return "", nil
	}
	encoded, err := filelayout.EncodeMeta(meta)
	if err != nil {
		return "", err
	}
	return w.writeTemp(ctx, store.Bytes(encoded), time.Now())
}

// installMeta durably installs a temporary file as the metadata of key. The name argument is that file's path.
// If it is "", installMeta removes any existing metadata instead.
func (w *writeOp) installMeta(key, name string) error {
	if name != "" {
		return w.install(name, filelayout.MetaName(key), false)
	}
	err := w.root.Remove(filelayout.MetaName(key))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, w.sync(parent(key)))
}

// install durably moves a temporary file to its final path. It replaces an existing file unless createOnly
// is set.
func (w *writeOp) install(name, as string, createOnly bool) error {
	if createOnly {
		return w.link(name, as)
	}
	if err := w.root.Rename(name, as); err != nil {
		return err
	}
	return w.sync(parent(as))
}

// link durably links a temporary file to its final path. It returns [store.ErrExists] if that path exists.
func (w *writeOp) link(name, as string) error {
	err := w.root.Link(name, as)
	if errors.Is(err, fs.ErrExist) {
		return store.ErrExists
	}
	if err != nil {
		return err
	}
	return w.sync(parent(as))
}

// delete removes one object and any directories left empty. It removes the content before the metadata, so
// that a concurrent reader never sees the object without its metadata.
func (w *writeOp) delete(ctx context.Context, key string) (err error) {
	unlock, err := w.lock(ctx, key)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unlock()) }()
	removed := false
	for _, name := range []string{key, filelayout.MetaName(key)} {
		info, err := w.root.Lstat(name)
		if filelayout.Absent(err) || err == nil && info.IsDir() {
			continue
		}
		if err := cmp.Or(err, w.root.Remove(name)); err != nil {
			return classify(err)
		}
		removed = true
	}
	if !removed {
		return nil
	}
	for dir := parent(key); ; dir = parent(dir) {
		// Stop at the root, or at the first directory that cannot be removed, normally because it is not empty.
		if dir == "." || w.root.Remove(dir) != nil {
			if first, _, nested := strings.Cut(key, "/"); nested && dir == "." {
				_ = w.root.Remove(lockDir + "/" + first) // Every deleted tenant would otherwise leave a file.
			}
			return w.sync(dir)
		}
	}
}
