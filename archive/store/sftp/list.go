package sftp

import (
	"context"
	"fmt"
	"io/fs"
	"iter"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/internal/filelayout"
)

// List implements [store.Store]. SFTP cannot read part of a directory, so List normally reads each directory
// completely. It has two shortcuts for large directories:
//   - If a directory is unchanged, List can reuse cached entries; see [tails].
//   - If ctx carries likely names of new files, List can just test whether those exist; see [Store.probeTail].
func (s *Store) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	return store.Listing(prefix, s.options.Observer, func(yield func(store.Object, error) bool) error {
		if found, ok, err := s.probeTail(ctx, prefix); err != nil {
			return s.classify(fmt.Errorf("look for new files in %s: %w", s.path(prefix), err))
		} else if ok {
			for _, o := range found {
				if !yield(o, nil) {
					break
				}
			}
			return nil
		}
		read := func(dir, from string) ([]fs.DirEntry, error) { return s.readDir(ctx, dir, from) }
		return s.classify(filelayout.ListFrom(ctx, read, prefix, after, delimited, yield))
	})
}

// readDir returns the entries of dir that a listing needs; see [filelayout.Wanted]. A missing directory is treated
// as empty, unless the server's disk turns out to be unmounted, which is an error. [Options.Anchor] explains
// how that is detected.
func (s *Store) readDir(ctx context.Context, dir, from string) ([]fs.DirEntry, error) {
	return withRetry(ctx, s, func(c *session) ([]fs.DirEntry, error) {
		infos, err := s.tails.read(c, s.path(dir), from)
		if filelayout.Absent(err) {
			return nil, s.checkAnchor(c, "")
		}
		if err != nil {
			return nil, fmt.Errorf("read directory %s: %w", s.path(dir), err)
		}
		all := make([]fs.DirEntry, len(infos))
		for i, info := range infos {
			all[i] = fs.FileInfoToDirEntry(info)
		}
		return all, nil
	}, nil)
}

// list returns all entries of a directory. The SFTP client mistakes a broken connection for the end of the
// directory, so list makes one more request to confirm that the connection is alive.
func (c *session) list(dir string) ([]fs.FileInfo, error) {
	infos, err := c.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	if _, err := c.Lstat(dir); err != nil {
		return nil, err
	}
	return infos, nil
}
