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

// fingerprint identifies the content of a set of databases. It holds one bookmark per database or, for more
// than state.MaxTaskDatabases databases, a single checksum over all of them.
type fingerprint struct {
	bookmarks map[string]string
	checksum  string
}

// fingerprintOf returns the fingerprint for bookmarks, which are keyed by database name.
func fingerprintOf(bookmarks map[string]string) fingerprint {
	if len(bookmarks) <= state.MaxTaskDatabases {
		return fingerprint{bookmarks: bookmarks}
	}
	sum := sha256.New()
	for _, db := range slices.Sorted(maps.Keys(bookmarks)) {
		fmt.Fprintf(sum, "%s %s\n", db, contentOf(bookmarks[db]))
	}
	return fingerprint{checksum: hex.EncodeToString(sum.Sum(nil)[:16])}
}

// fingerprintBefore returns the fingerprint of a task's databases from before the task started.
func fingerprintBefore(t state.Task) fingerprint {
	return fingerprint{bookmarks: t.Before, checksum: t.Contents}
}

// contentOf returns the database checksum in a bookmark. Unlike the bookmark, the checksum does not change
// when a new primary is elected.
func contentOf(bookmark string) walstream.Checksum {
	// The bookmark of a database that does not exist is empty, which yields a zero position.
	pos, _ := walstream.ParseBookmark(bookmark)
	return pos.Checksum
}

// equal reports whether both fingerprints describe the same content.
func (m fingerprint) equal(now fingerprint) bool {
	return m.checksum == now.checksum && maps.EqualFunc(m.bookmarks, now.bookmarks,
		func(was, is string) bool { return contentOf(was) == contentOf(is) })
}

// bookmarks waits until the commits of the given databases are durable on a quorum, and returns each
// database's bookmark. An empty list means all databases.
func (r *attempt) bookmarks(ctx context.Context, databases []string) (map[string]string, error) {
	if len(databases) == 0 {
		databases = r.h.Databases()
	}
	all := map[string]string{}
	for _, db := range databases {
		bookmark, err := r.h.SyncBookmark(ctx, db)
		if err != nil {
			return nil, err
		}
		all[db] = bookmark
	}
	return all, nil
}
