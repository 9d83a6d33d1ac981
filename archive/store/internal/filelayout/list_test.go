package filelayout_test

import (
	"io/fs"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/internal/filelayout"
)

// A directory read can miss files that are created while it runs. Here, the first read returns file 3 but
// misses file 2. ListFrom reads again and must pick up file 2. It must ignore the new file 4, because the second
// read could likewise have missed a file just before it.
func TestListWhileObjectsCome(t *testing.T) {
	reads := [][]string{{"1", "3"}, {"1", "2", "3", "4"}}
	read := func(_, _ string) ([]fs.DirEntry, error) {
		folder := fstest.MapFS{}
		for _, name := range reads[0] {
			folder[name] = &fstest.MapFile{}
		}
		reads = reads[1:]
		return folder.ReadDir(".")
	}
	var got []string
	err := filelayout.ListFrom(t.Context(), read, "a/", "", false, func(o store.Object, _ error) bool {
		got = append(got, o.Key)
		return true
	})
	if want := []string{"a/1", "a/2", "a/3"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("listed %v, %v; want %v", got, err, want)
	}
}

// To save work, the callback that reads a directory for ListFrom may omit entries that filelayout.Wanted rejects.
// The listing must still contain every key after its starting point, wherever that is.
func TestListFromOmitsOnlyUnneededEntries(t *testing.T) {
	keys := []string{"a-b", "a.b/c", "a/a-b", "a/a/b", "a/a0", "a/b", "a0", "ab/c"}
	tree := fstest.MapFS{}
	for _, key := range keys {
		tree[key], tree[filelayout.MetaName(key)] = &fstest.MapFile{}, &fstest.MapFile{}
	}
	read := func(dir, from string) ([]fs.DirEntry, error) {
		all, err := tree.ReadDir(dir)
		return slices.DeleteFunc(all, func(e fs.DirEntry) bool { return !filelayout.Wanted(e.Name(), from) }), err
	}
	for _, key := range keys {
		for n := range len(key) + 1 {
			after := key[:n]
			var got []string
			err := filelayout.ListFrom(t.Context(), read, "", after, false, func(o store.Object, _ error) bool {
				got = append(got, o.Key)
				return true
			})
			want := slices.DeleteFunc(slices.Clone(keys), func(k string) bool { return k <= after })
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("after %q: listed %v, %v; want %v", after, got, err, want)
			}
		}
	}
}
