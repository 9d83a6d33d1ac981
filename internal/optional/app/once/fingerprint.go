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

// fingerprint identifies the content of a set of databases. It holds each database's bookmark (its position, as
// text). For more than state.MaxTaskDatabases databases, it holds a single checksum over all of them instead.
type fingerprint struct {
	bookmarks map[string]string
	checksum  string
}

// fingerprintOf returns a value that identifies the content of a set of databases. The argument maps each
// database's name to a bookmark, a string that identifies a commit and includes a checksum of the database's
// content.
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

// fingerprintBefore returns a value that identifies the content of the databases just before the task t
// started. A task is a user's command, such as a migration, that "lsnode once" runs.
func fingerprintBefore(t state.Task) fingerprint {
	return fingerprint{bookmarks: t.Before, checksum: t.Contents}
}

// contentOf returns the database checksum contained in a bookmark (a position, as text). Unlike the whole
// bookmark, the checksum does not change when a new primary is elected.
func contentOf(bookmark string) walstream.Checksum {
	// Ignore the error on purpose. The input is "" for a database that does not exist. Parsing then fails and
	// returns a zero position, so such a database has the checksum zero.
	pos, _ := walstream.ParseBookmark(bookmark)
	return pos.Checksum
}

// txidsOf returns the TXID of each bookmark, or zero for a database that does not exist.
func txidsOf(bookmarks map[string]string) map[string]walstream.TXID {
	return state.Task{Before: bookmarks}.Start()
}

// equal reports whether both fingerprints describe the same content.
func (m fingerprint) equal(now fingerprint) bool {
	return m.checksum == now.checksum && maps.EqualFunc(m.bookmarks, now.bookmarks,
		func(was, is string) bool { return contentOf(was) == contentOf(is) })
}

// The bookmarks method returns a bookmark for each database, once its commits are durable on a quorum. A
// bookmark is a string that identifies the last commit. A database that does not exist gets "". If no databases
// are given, the method covers all of them.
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
