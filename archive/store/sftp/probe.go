package sftp

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/archive/internal/probe"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/internal/filelayout"
)

// maxConcurrentProbes limits the concurrent requests that check whether guessed file names exist.
const maxConcurrentProbes = 256

// probeTail finds new segments in a large directory without reading the directory, which is slow over SFTP.
// Segment names are predictable, so it tests whether likely names exist. This can miss a segment, so callers of
// List must opt in with a context from [probe.Tail.Allow]. If ok is false, List must read the directory.
func (s *Store) probeTail(ctx context.Context, prefix string) (found []store.Object, ok bool, err error) {
	tail := probe.From(ctx, prefix)
	if tail == nil {
		return nil, false, nil
	}
	found, ok, err = tail.Find(probedDir{ctx, s, prefix}, s.tails.size(s.path(prefix)))
	if filelayout.Absent(err) {
		return nil, false, nil
	}
	return found, ok, err
}

// probedDir implements [probe.Dir] for a directory on the SFTP server. It lives for a single List call and
// holds that call's context.
type probedDir struct {
	ctx    context.Context
	store  *Store
	prefix string
}

// ModTime implements [probe.Dir].
func (d probedDir) ModTime() (time.Time, error) {
	return withRetry(d.ctx, d.store, func(c *session) (time.Time, error) {
		info, err := c.Stat(d.store.path(d.prefix))
		if err != nil {
			return time.Time{}, err
		}
		return info.ModTime(), nil
	}, nil)
}

// Existing implements [probe.Dir].
func (d probedDir) Existing(keys []string) ([]store.Object, error) {
	return withRetry(d.ctx, d.store, func(c *session) ([]store.Object, error) {
		objects := make([]store.Object, len(keys))
		var all errgroup.Group
		all.SetLimit(maxConcurrentProbes)
		for i, key := range keys {
			all.Go(func() error {
				info, err := c.Lstat(d.store.path(key))
				if filelayout.Absent(err) {
					return nil
				}
				if err == nil && info.Mode().IsRegular() {
					objects[i] = store.Object{Key: key, Size: info.Size(), Modified: info.ModTime()}
				}
				return err
			})
		}
		err := all.Wait()
		return slices.DeleteFunc(objects, func(o store.Object) bool { return o.Key == "" }), err
	}, nil)
}
