package once

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream"
)

// marks says what databases hold: by a bookmark of each or, where they are more than the
// cluster's state takes, by a checksum of all.
type marks struct {
	each map[string]string
	all  string
}

// marksOf returns what bookmarks of databases say.
func marksOf(bookmarks map[string]string) marks {
	if len(bookmarks) <= state.MaxTaskDatabases {
		return marks{each: bookmarks}
	}
	sum := sha256.New()
	for _, db := range slices.Sorted(maps.Keys(bookmarks)) {
		fmt.Fprintf(sum, "%s %s\n", db, contentOf(bookmarks[db]))
	}
	return marks{all: hex.EncodeToString(sum.Sum(nil)[:16])}
}

// marksBefore returns what a task's databases held before it.
func marksBefore(t state.Task) marks { return marks{each: t.Before, all: t.Contents} }

// contentOf is what a bookmark says of a database's content. A term more changes the bookmark,
// not this.
func contentOf(bookmark string) walstream.Checksum {
	pos, _ := walstream.ParseBookmark(bookmark) // zero: it is not there
	return pos.Checksum
}

// same tells whether databases hold what they held.
func (m marks) same(now marks) bool {
	return m.all == now.all && maps.EqualFunc(m.each, now.each,
		func(was, is string) bool { return contentOf(was) == contentOf(is) })
}

// bookmarks returns those of databases as they are now, of all if none are named.
func (r *run) bookmarks(ctx context.Context, databases []string) (map[string]string, error) {
	if len(databases) == 0 {
		databases = r.h.Databases()
	}
	all := map[string]string{}
	for _, db := range databases {
		bookmark, err := r.h.Mark(ctx, db)
		if err != nil {
			return nil, err
		}
		all[db] = bookmark
	}
	return all, nil
}
