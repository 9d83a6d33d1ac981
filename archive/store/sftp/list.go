package sftp

import (
	"context"
	"fmt"
	"io/fs"
	"iter"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/files"
)

// List implements [store.Store]. It reads each directory completely before yielding its first object.
func (s *Store) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	return store.Listing(prefix, s.options.Observer, func(yield func(store.Object, error) bool) error {
		read := func(dir string) ([]fs.DirEntry, error) { return s.readDir(ctx, dir) }
		return s.classify(files.List(ctx, read, prefix, after, delimited, yield))
	})
}

// readDir returns the entries of a directory. A missing directory is treated as empty, unless the object
// named by Options.Anchor is missing too, which means that the disk is not mounted.
func (s *Store) readDir(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	return withRetry(ctx, s, func(c *session) ([]fs.DirEntry, error) {
		infos, err := c.list(s.path(dir))
		if files.Absent(err) {
			return nil, s.checkAnchor(c, "")
		}
		if err != nil {
			return nil, fmt.Errorf("read folder %s: %w", s.path(dir), err)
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
