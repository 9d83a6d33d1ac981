package dir

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"os"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/files"
)

// List implements [store.Store]. It reads each directory completely before yielding its first object.
func (s *Store) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	return store.Listing(prefix, s.observer, func(yield func(store.Object, error) bool) (err error) {
		root, err := s.openRoot("")
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return classify(err)
		}
		defer func() { err = errors.Join(err, root.Close()) }()
		read := func(dir string) ([]fs.DirEntry, error) { return readDir(root, dir) }
		return files.List(ctx, read, prefix, after, delimited, yield)
	})
}

// readDir returns the entries of a directory. A directory that no longer exists is treated as empty.
func readDir(root *os.Root, dir string) ([]fs.DirEntry, error) {
	f, err := root.Open(dir)
	if files.Absent(err) {
		return nil, nil
	}
	if err != nil {
		return nil, classify(err)
	}
	all, err := f.ReadDir(-1)
	if err := errors.Join(err, f.Close()); err != nil && !files.Absent(err) {
		return nil, err
	}
	return all, nil
}
