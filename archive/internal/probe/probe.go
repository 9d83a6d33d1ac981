// Package probe finds new archive segments in a large directory without listing it. It guesses their names and
// tests whether they exist, which is called probing. This helps stores that cannot list part of a directory.
//
// A segment's name consists of its first and last transaction. The next segment starts at a known transaction,
// so only its last one has to be guessed. The cost depends on the commit rate and not on the size of the
// directory, and writers need not cooperate.
//
// If a probe finds nothing, a new segment may still exist, because it may be longer than any guess. A later
// probe can settle the question. For example, a reader has all segments up to transaction 10, and probes for
// "11-12" at noon without success. A second later, "11-12" exists. So the next segment did not exist at noon,
// and neither did any later one, because segments are published in order. The reader now knows that it was up
// to date at noon.
package probe

import (
	"context"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

const (
	// MaxIdle is how long after the last new segment a reader keeps guessing the names of further segments.
	// After that time, each poll lists the directory instead, which confirms that no segment was missed.
	MaxIdle = 10 * time.Second
	// maxSteps limits the number of consecutive segments that one poll looks for.
	maxSteps = 100
	// entriesPerGuess estimates the cost of testing whether one guessed file name exists. The test costs about
	// as much as listing this many directory entries.
	entriesPerGuess = 4
)

// Dir is a directory in an archive. Its files are segments, each of which holds a range of transactions.
type Dir interface {
	// ModTime returns the directory's modification time.
	ModTime() (time.Time, error)
	// Existing returns the objects that exist among the given keys, in the same order.
	Existing(keys []string) ([]store.Object, error)
}

// Request tells a store how to find a directory's new segment files without listing the directory. It provides
// candidate file names, which the store tests for existence.
type Request struct {
	Prefix string // the directory, with a trailing "/"
	// Last is the key of the newest segment that the caller already knows about.
	Last string
	// Guesses is how many candidate keys are tried to find one new segment.
	Guesses int
	// Next guesses the key of the segment that follows the given one. A key includes the segment's last
	// transaction, which is not known in advance, so Next returns several candidates in ascending order.
	Next func(key string) []string
}

// Tail holds the state of one reader that polls a directory for new segments by guessing their names. The zero
// value is ready to use. It is not safe for concurrent use.
type Tail struct {
	request Request
	// probed is true if the latest search for new segments tested likely file names instead of listing the
	// directory.
	probed bool

	grew     time.Time // when a poll last found a new segment
	complete time.Time // the reader has seen every segment that existed at this time
	// modified is the directory's modification time when Find last found a new segment or noticed a change. A
	// different time means that the directory has changed again.
	modified time.Time
	// missed holds the file names that were tried in the last unsuccessful attempt to guess the next segment's
	// name.
	missed   []string
	missedAt time.Time // start time of the last existence check that found none of the guessed segment keys
}

type contextKey struct{}

// Allow returns a context that permits a store to skip listing the directory r.Prefix. The store may instead
// find new segments by trying likely file names, with [Tail.Find].
//
// The permission travels in a context because an optional interface would be hidden by stores that wrap other
// stores.
func (t *Tail) Allow(ctx context.Context, r Request) context.Context {
	t.request = r
	return context.WithValue(ctx, contextKey{}, t)
}

// From tells a store whether it may guess the names of new segments instead of listing the directory prefix. If
// the caller has permitted that with [Tail.Allow], From returns the state to use for guessing. Otherwise it
// returns nil.
func From(ctx context.Context, prefix string) *Tail {
	if t, ok := ctx.Value(contextKey{}).(*Tail); ok && t.request.Prefix == prefix {
		return t
	}
	return nil
}

// Find looks for new segments in d by testing whether files with likely names exist. It returns the newest
// segment that was already known, followed by the new ones.
//
// The caller passes the approximate number of files in d, so that Find can tell whether a listing would be
// cheaper. If ok is false and err is nil, the caller must list the directory instead.
func (t *Tail) Find(d Dir, entries int) (found []store.Object, ok bool, err error) {
	if time.Since(t.grew) >= MaxIdle || t.request.Guesses > entries/entriesPerGuess {
		return nil, false, nil
	}
	before, err := d.ModTime()
	if err != nil {
		return nil, false, err
	}
	if found, err = d.Existing([]string{t.request.Last}); err != nil || len(found) == 0 {
		return nil, false, err
	}
	for range maxSteps {
		keys, began := t.request.Next(found[len(found)-1].Key), time.Now()
		next, err := d.Existing(keys)
		if err != nil {
			return nil, false, err
		}
		if len(next) == 0 {
			t.missed, t.missedAt = keys, began
			break
		}
		if slices.Contains(t.missed, next[0].Key) {
			t.complete = t.missedAt
		}
		found = append(found, next...)
	}
	if len(found) > 1 {
		if t.modified, err = d.ModTime(); err != nil {
			return nil, false, err
		}
	} else if !before.Equal(t.modified) {
		// The directory has changed, but trying likely file names found no new segment. There may be one with
		// an unexpected name, so have the caller list the directory.
		t.modified = before
		return nil, false, nil
	}
	t.probed = true
	return found, true, nil
}

// Finish ends one poll of the directory for new segments. It returns a time before which no segment was missed.
//
// The caller passes the poll's start time, whether the poll found new transactions, and whether the caller
// listed the directory itself. After a listing, the result is the poll's start time.
func (t *Tail) Finish(began time.Time, grew, listed bool) (complete time.Time) {
	if grew {
		t.grew = time.Now()
	}
	if listed || !t.probed {
		t.complete, t.missed = began, nil
	}
	t.probed = false
	return t.complete
}
