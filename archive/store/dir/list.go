package dir

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"os"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/internal/filelayout"
)

// List implements [store.Store]. On common local Linux file systems, a cache makes it cheap to list the last
// objects of a large directory repeatedly; see [tails]. Elsewhere each call reads all of the directory's names.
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
		read := func(dir, from string) ([]fs.DirEntry, error) { return s.readDir(root, dir, from) }
		return filelayout.ListFrom(ctx, read, prefix, after, delimited, yield)
	})
}

// readDir returns the entries of dir that a listing may need. The from argument is the name at which the
// listing starts; see [filelayout.Wanted]. A missing directory is treated as empty.
func (s *Store) readDir(root *os.Root, dir, from string) (_ []fs.DirEntry, err error) {
	f, err := root.Open(dir)
	if err != nil {
		return nil, classifyUnlessAbsent(err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	names, err := s.tails.names(f, dir, from)
	if err != nil || len(names) == 0 {
		return nil, classifyUnlessAbsent(err)
	}
	inside, err := root.OpenRoot(dir)
	if err != nil {
		return nil, classifyUnlessAbsent(err)
	}
	defer func() { err = errors.Join(err, inside.Close()) }()
	entries := make([]fs.DirEntry, 0, len(names))
	for _, name := range names {
		info, err := inside.Lstat(name)
		if err == nil {
			entries = append(entries, fs.FileInfoToDirEntry(info))
		} else if !filelayout.Absent(err) {
			return nil, classify(err)
		}
	}
	return entries, nil
}

// classifyUnlessAbsent is like classify, but returns nil if err means that a file does not exist.
func classifyUnlessAbsent(err error) error {
	if filelayout.Absent(err) {
		return nil
	}
	return classify(err)
}

// scan reads the directory f and returns the names that a listing may need. The from argument is the name at
// which the listing starts; see [filelayout.Wanted]. The total counts all entries, including the omitted ones.
func scan(f *os.File, from string) (names []string, total int, err error) {
	for {
		batch, err := f.Readdirnames(1024)
		total += len(batch)
		for _, name := range batch {
			if filelayout.Wanted(name, from) {
				names = append(names, name)
			}
		}
		if errors.Is(err, io.EOF) {
			return names, total, nil
		}
		if err != nil {
			return nil, 0, err
		}
	}
}
