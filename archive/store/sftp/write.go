package sftp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/internal/filelayout"
	"github.com/lsnode/lsnode/archive/store/internal/parts"
)

// File names in a writer's staging directory.
const (
	newContent = "content"
	newMeta    = "meta"
	oldContent = "old-content"
	oldMeta    = "old-meta"
)

// maxConcurrentDeletes is the number of objects that one Delete call removes in parallel. Each removal takes
// several round trips.
const maxConcurrentDeletes = 8

// Put implements [store.Store].
func (s *Store) Put(ctx context.Context, key string, body store.Body, meta store.Meta) (err error) {
	if err := cmp.Or(store.CheckKey(key), store.CheckMeta(meta)); err != nil {
		return err
	}
	defer func(start time.Time) {
		s.options.Observer.Observe(store.KindPut, body.Size(), 0, start, err)
	}(time.Now())
	text, err := filelayout.EncodeMeta(meta)
	if err != nil {
		return err
	}
	err = s.withClaim(ctx, key, func(c *session, k *claim) error {
		// Check early, to avoid uploading the whole body if the key already exists.
		if exists, err := c.exists(s.path(key)); err != nil || exists {
			return cmp.Or(err, store.ErrExists)
		}
		var both errgroup.Group
		both.Go(func() error { return k.write(ctx, newContent, body, filelayout.ModTime(meta, time.Now())) })
		if len(meta) > 0 {
			both.Go(func() error { return k.write(ctx, newMeta, store.Bytes(text), time.Now()) })
		}
		if err := both.Wait(); err != nil {
			return err
		}
		if err := k.acquire(ctx, key); err != nil {
			return err
		}
		if exists, err := c.exists(s.path(key)); err != nil || exists {
			return cmp.Or(err, store.ErrExists)
		}
		return k.install(key, len(meta) > 0, true)
	})
	if err != nil {
		return fmt.Errorf("put %s: %w", key, s.classify(err))
	}
	return nil
}

// Replace implements [store.Store].
func (s *Store) Replace(ctx context.Context, key, old string, content []byte, meta store.Meta) (now string, err error) {
	if err := cmp.Or(store.CheckKey(key), store.CheckReplace(content), store.CheckMeta(meta)); err != nil {
		return "", err
	}
	defer func(start time.Time) {
		s.options.Observer.Observe(store.KindPut, int64(len(content)), 0, start, err)
	}(time.Now())
	text, err := filelayout.EncodeMeta(meta)
	if err != nil {
		return "", err
	}
	// This channel carries the new version string out of the callback, which runs in another goroutine.
	versions := make(chan string, 1)
	err = s.withClaim(ctx, key, func(c *session, k *claim) error {
		at := time.Now()
		if err := k.write(ctx, newContent, store.Bytes(content), at); err != nil {
			return err
		}
		if len(meta) > 0 {
			if err := k.write(ctx, newMeta, store.Bytes(text), at); err != nil {
				return err
			}
		}
		if err := k.acquire(ctx, key); err != nil {
			return err
		}
		is, modified, err := s.current(c, key)
		if err != nil {
			return err
		}
		if is != old {
			return fmt.Errorf("%w: version is %q, expected %q", store.ErrChanged, is, old)
		}
		if at.Unix() <= modified.Unix() {
			at = modified.Add(time.Second)
			if err := c.Chtimes(k.path(newContent), at, at); err != nil {
				return err
			}
		}
		if err := k.install(key, len(meta) > 0, old == ""); err != nil {
			return err
		}
		versions <- version(at, int64(len(content)), content[:min(len(content), headSize)])
		return nil
	})
	if errors.Is(err, store.ErrExists) {
		err = fmt.Errorf("%w: another writer created it", store.ErrChanged)
	}
	if err != nil {
		return "", fmt.Errorf("replace %s: %w", key, s.classify(err))
	}
	return <-versions, nil
}

// current returns an object's version and modification time. The version is "" if the object does not
// exist.
func (s *Store) current(c *session, key string) (string, time.Time, error) {
	opened, err := c.Open(s.path(key))
	if errors.Is(err, fs.ErrNotExist) {
		return "", time.Time{}, nil
	}
	if err != nil {
		return "", time.Time{}, err
	}
	f := &file{File: opened, session: c}
	defer f.close()
	if err := f.describe(key); err != nil {
		return "", time.Time{}, err
	}
	return f.object.Version, f.object.Modified, nil
}

// Delete implements [store.Store]. It also removes directories that become empty.
func (s *Store) Delete(ctx context.Context, keys ...string) (err error) {
	if err := store.CheckKeys(keys); err != nil {
		return err
	}
	defer func(start time.Time) { s.options.Observer.Observe(store.KindDelete, 0, 0, start, err) }(time.Now())
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(maxConcurrentDeletes)
	for _, key := range keys {
		all.Go(func() error {
			if err := s.delete(ctx, key); err != nil {
				return fmt.Errorf("delete %s: %w", key, s.classify(err))
			}
			return nil
		})
	}
	return all.Wait()
}

// delete removes one object. It removes the content before the metadata, so that a concurrent reader never
// sees the object without its metadata.
func (s *Store) delete(ctx context.Context, key string) error {
	exists, err := withRetry(ctx, s, func(c *session) (bool, error) {
		info, err := c.Lstat(s.path(key))
		if errors.Is(err, fs.ErrNotExist) {
			if exists, err := c.exists(s.path(filelayout.MetaName(key))); exists || err != nil {
				return exists, err
			}
			return false, s.checkAnchor(c, key)
		}
		return err == nil && !info.IsDir(), err
	}, nil)
	if err != nil || !exists {
		return err
	}
	return s.withClaim(ctx, key, func(c *session, k *claim) error {
		if err := k.acquire(ctx, key); err != nil {
			return err
		}
		if err := k.remove(s.path(key), oldContent); err != nil {
			return err
		}
		if err := k.remove(s.path(filelayout.MetaName(key)), oldMeta); err != nil {
			return err
		}
		return s.prune(c, parent(key))
	})
}

// withClaim runs f as an attempt to change one object, and removes the attempt's temporary files afterward. f
// must lock the object with claim.acquire before changing it.
//
// If the connection or the lock is lost, withClaim retries f, and an upload resumes at its last sync. An upload that has
// such progress to lose also waits for an outage to end. Temporary files remain if the last attempt loses its connection.
func (s *Store) withClaim(ctx context.Context, key string, f func(*session, *claim) error) error {
	var before *claim // The previous attempt's staging directory, which a retry cleans up.
	attempt := func(c *session) (struct{}, error) {
		k, err := s.newClaim(c, key)
		if before != nil {
			// Take over the content that the previous attempt has synced.
			if err == nil && before.synced > 0 && c.PosixRename(before.path(newContent), k.path(newContent)) == nil {
				k.synced = before.synced
			}
			before.abandon(c, key)
		}
		if err != nil {
			return struct{}{}, err
		}
		before = k
		s.sweep.Do(func() { s.sweepOld(c) })
		err = f(c, k)
		if !isConnLost(err) {
			k.release()
		}
		return struct{}{}, err
	}
	resumable := func(err error) bool { return isConnLost(err) && before != nil && before.synced > 0 }
	return parts.Outlast(ctx, s.options.MaxBackoff, resumable, func() error {
		_, err := withRetry(ctx, s, attempt, nil)
		return err
	})
}
