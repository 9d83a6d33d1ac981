package files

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

// List walks over the objects of a directory as [store.Store] has it. read returns
// what a folder holds, whole and in any order; "." is the top, and a folder that is
// not there holds nothing. The error is nil also if yield has ended the walk.
func List(ctx context.Context, read func(dir string) ([]fs.DirEntry, error), prefix, after string, delimited bool,
	yield func(store.Object, error) bool) error {
	l := lister{ctx: ctx, folder: read, prefix: prefix, after: after, delimited: delimited, yield: yield}
	from := "."
	if i := strings.LastIndexByte(prefix, '/'); i >= 0 {
		from = prefix[:i]
	}
	if err := l.walk(from); !errors.Is(err, errStopped) {
		return err
	}
	return nil
}

// lister is one walk over a store.
type lister struct {
	ctx           context.Context
	folder        func(dir string) ([]fs.DirEntry, error)
	prefix, after string
	delimited     bool
	yield         func(store.Object, error) bool
}

var errStopped = errors.New("walk was ended")

// walk lists a folder. In the order of whole keys "a-b" comes before "a/b", so
// folders are sorted as if their names ended in "/".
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

// entry is a file or, with a "/" at its end, a folder.
type entry struct {
	key string
	fs.DirEntry
}

// whole reads a folder twice, and leaves out what came after the first time. An object that comes
// while a folder is read may be missed, although one is found that came after it: where objects
// come in the order of their names, as an archive's do, that would be a gap.
func (l *lister) whole(dir string) ([]fs.DirEntry, error) {
	first, err := l.folder(dir)
	if err != nil || len(first) == 0 {
		return nil, err
	}
	newest := slices.MaxFunc(first, func(a, b fs.DirEntry) int { return cmp.Compare(a.Name(), b.Name()) }).Name()
	all, err := l.folder(dir)
	return slices.DeleteFunc(all, func(d fs.DirEntry) bool { return d.Name() > newest }), err
}

// read returns what a folder holds that can be of interest, sorted.
func (l *lister) read(dir string) ([]entry, error) {
	all, err := l.whole(dir)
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
		return l.file(e)
	}
	if l.delimited && strings.HasPrefix(e.key, l.prefix) && e.key != l.prefix {
		if e.key <= l.after {
			return nil
		}
		holds, err := l.holds(strings.TrimSuffix(e.key, "/"))
		if err != nil || !holds {
			return err
		}
		return l.give(store.Object{Key: e.key})
	}
	if e.key < l.after && !strings.HasPrefix(l.after, e.key) {
		return nil // all of it is before
	}
	return l.walk(strings.TrimSuffix(e.key, "/"))
}

func (l *lister) file(e entry) error {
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
	return l.give(store.Object{Key: e.key, Size: info.Size(), Modified: info.ModTime()})
}

// holds tells whether there is an object anywhere in a folder.
func (l *lister) holds(dir string) (bool, error) {
	inside := lister{ctx: l.ctx, folder: l.folder, prefix: dir + "/",
		yield: func(store.Object, error) bool { return false }}
	err := inside.walk(dir)
	if errors.Is(err, errStopped) {
		return true, nil
	}
	return false, err
}

func (l *lister) give(o store.Object) error {
	if !l.yield(o, nil) {
		return errStopped
	}
	return nil
}
