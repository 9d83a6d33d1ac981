package filelayout

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/archive/store"
)

// The Wanted function reports whether a sorted, recursive listing may need the named directory entry. The
// second argument is the name at which the listing starts.
//
// Entries at or after that start are needed. So is an earlier entry that could be a subdirectory with paths
// after the start. For example, a listing from "a-b" needs "a", because "a/x" sorts after "a-b". Metadata files
// are never needed.
func Wanted(name, from string) bool {
	if name < from && (!strings.HasPrefix(from, name) || from[len(name):] > "/") {
		return false
	}
	return !strings.HasSuffix(name, metaSuffix)
}

// ListFrom walks the objects of a directory tree with the semantics of [store.Store].List. The read function
// must return a directory's entries in any order, treat "." as the root, and treat a missing directory
// as empty. ListFrom returns nil if yield stops the walk.
//
// It is cheap to poll a large directory for new files with ListFrom. To get a directory's
// entries, it calls the read callback with the directory and a lower bound on the names, or "" for no bound.
// The callback may omit the entries that [Wanted] rejects for that bound.
func ListFrom(ctx context.Context, read func(dir, from string) ([]fs.DirEntry, error), prefix, after string,
	delimited bool, yield func(store.Object, error) bool) error {
	l := lister{ctx: ctx, readDir: read, prefix: prefix, after: after, delimited: delimited, yield: yield}
	from := "."
	if dir, _, found := strings.CutLast(prefix, "/"); found {
		from = dir
	}
	if err := l.walk(from); !errors.Is(err, errStopped) {
		return err
	}
	return nil
}

// lister holds the state of one listing.
type lister struct {
	ctx           context.Context
	readDir       func(dir, from string) ([]fs.DirEntry, error)
	prefix, after string
	delimited     bool
	yield         func(store.Object, error) bool
}

var errStopped = errors.New("walk stopped")

// walk lists a directory and its subdirectories in key order. The key "a-b" precedes "a/b", so directories are
// sorted as if their names ended in "/".
func (l *lister) walk(dir string) error {
	entries, err := l.read(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := context.Cause(l.ctx); err != nil {
			return err
		}
		if err := l.visit(e); err != nil {
			return err
		}
	}
	return nil
}

// entry is a file, or a directory if its key ends in "/".
type entry struct {
	key string
	fs.DirEntry
}

// readWithoutGaps lists a directory in which files may be created concurrently. A single read can miss a new
// file and yet include a later one, which would look like a gap in the archive.
//
// readWithoutGaps therefore reads twice. Suppose that the greatest name in the first read is N. Archive files
// are created in name order, so all files up to N exist before the second read starts. The second read cannot
// miss any of them, and readWithoutGaps returns its entries up to N.
func (l *lister) readWithoutGaps(dir string) ([]fs.DirEntry, error) {
	from := l.start(dir)
	first, err := l.readDir(dir, from)
	if err != nil || len(first) == 0 {
		return nil, err
	}
	newest := slices.MaxFunc(first, func(a, b fs.DirEntry) int { return cmp.Compare(a.Name(), b.Name()) }).Name()
	all, err := l.readDir(dir, from)
	return slices.DeleteFunc(all, func(d fs.DirEntry) bool { return d.Name() > newest }), err
}

// start returns the name within dir at which the listing starts, or "" if all of dir must be read. For
// example, if l.after is "a/b/c" and dir is "a", the result is "b".
func (l *lister) start(dir string) string {
	rest, inside := l.after, true
	if dir != "." {
		rest, inside = strings.CutPrefix(l.after, dir+"/")
	}
	if !inside {
		return ""
	}
	name, _, _ := strings.Cut(rest, "/")
	return name
}

// read returns the entries of dir in key order. It omits entries that are not valid keys or cannot match the
// listing's prefix.
func (l *lister) read(dir string) ([]entry, error) {
	all, err := l.readWithoutGaps(dir)
	if err != nil {
		return nil, err
	}
	var entries []entry
	for _, d := range all {
		key := path.Join(dir, d.Name())
		if d.IsDir() {
			key += "/"
		}
		inside := d.IsDir() && strings.HasPrefix(l.prefix, key)
		if store.CheckKey(strings.TrimSuffix(key, "/")) == nil && (inside || strings.HasPrefix(key, l.prefix)) {
			entries = append(entries, entry{key, d})
		}
	}
	slices.SortFunc(entries, func(a, b entry) int { return cmp.Compare(a.key, b.key) })
	return entries, nil
}

func (l *lister) visit(e entry) error {
	if !e.IsDir() {
		return l.visitFile(e)
	}
	if l.delimited && strings.HasPrefix(e.key, l.prefix) && e.key != l.prefix {
		if e.key <= l.after {
			return nil
		}
		holds, err := l.hasObjects(strings.TrimSuffix(e.key, "/"))
		if err != nil || !holds {
			return err
		}
		return l.emit(store.Object{Key: e.key})
	}
	if e.key < l.after && !strings.HasPrefix(l.after, e.key) {
		return nil // every key in this directory sorts before l.after
	}
	return l.walk(strings.TrimSuffix(e.key, "/"))
}

func (l *lister) visitFile(e entry) error {
	if e.key <= l.after || !e.Type().IsRegular() {
		return nil
	}
	info, err := e.Info()
	if Absent(err) {
		return nil
	}
	if err != nil {
		return err
	}
	return l.emit(store.Object{Key: e.key, Size: info.Size(), Modified: info.ModTime()})
}

// hasObjects reports whether dir contains an object at any depth.
func (l *lister) hasObjects(dir string) (bool, error) {
	inside := lister{ctx: l.ctx, readDir: l.readDir, prefix: dir + "/",
		yield: func(store.Object, error) bool { return false }}
	err := inside.walk(dir)
	if errors.Is(err, errStopped) {
		return true, nil
	}
	return false, err
}

func (l *lister) emit(o store.Object) error {
	if !l.yield(o, nil) {
		return errStopped
	}
	return nil
}
