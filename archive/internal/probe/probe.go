// Package probe finds new archive segments in a large directory without listing it. It guesses their names and
// tests whether they exist, which is called probing. This helps stores that cannot list part of a directory.
//
// A segment's name consists of its first and last transaction. The next segment starts at a known transaction,
// so only its last one has to be guessed. The cost depends on the commit rate and not on the size of the
// directory, and writers need not cooperate.
//
// If a probe finds nothing, either the next segment does not exist yet or all the guessed names are wrong. A
// later probe can settle the question. Suppose that a guessed name is absent at 12:00:00 and present at
// 12:00:01. That file is the next segment, and it did not exist at 12:00:00. Segments are published in order,
// so the reader had all segments at 12:00:00.
package probe

import (
	"context"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

const (
	// MaxIdle is how long a reader may go without finding a new segment before it falls back to listing the
	// directory. A listing confirms that nothing was missed.
	MaxIdle = 10 * time.Second
	// maxSteps limits the number of consecutive segments that one poll looks for.
	maxSteps = 100
	// entriesPerGuess is how many directory entries can be listed for about the cost of checking whether one
	// file exists.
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
	// Guesses is how many possible names of the next segment file are checked for existence, as an alternative
	// to listing the directory.
	Guesses int
	// Next guesses the key of the segment that follows the given one. A key includes the segment's last
	// transaction, which is not known in advance, so Next returns several candidates in ascending order.
	Next func(key string) []string
}

// Tail holds the state of one reader that polls a directory for new segments by guessing their names. The zero
// value is ready to use. It is not safe for concurrent use.
type Tail struct {
	request Request
	// probed is true if the current poll tested likely file names instead of listing the directory.
	// [Tail.Finish] resets it.
	probed bool

	grew     time.Time // when a poll last found a new segment
	complete time.Time // the reader has seen every segment that existed at this time
	// The directory's modification time as of the last change that this reader noticed.
	modified time.Time
	// To avoid listing the directory, a poll guesses names for the next segment file. This field holds the
	// names that did not exist at missedAt. If one of them appears later, the next segment was created after
	// missedAt, so the reader was up to date at that time.
	missed []string
	// missedAt is when the last unsuccessful search for the next segment file began.
	missedAt time.Time
}

type contextKey struct{}

// Tail.Allow permits a store to guess the names of new segments instead of listing the directory r.Prefix. It
// returns a context that carries t. The store retrieves t with [From] and calls [Tail.Find].
//
// A context is used because it passes through store wrappers.
func (t *Tail) Allow(ctx context.Context, r Request) context.Context {
	t.request = r
	return context.WithValue(ctx, contextKey{}, t)
}

// A store can avoid listing a large directory by guessing the names of new segment files. This function returns
// the state for such guessing that [Tail.Allow] attached to ctx for the given directory. If the result is nil,
// the store must list the directory.
func From(ctx context.Context, prefix string) *Tail {
	if t, ok := ctx.Value(contextKey{}).(*Tail); ok && t.request.Prefix == prefix {
		return t
	}
	return nil
}

// The Find method looks for new segment files in d by guessing their names and testing whether they exist. The
// guesses come from [Request.Next]. Find returns the newest known segment, followed by the new ones. If ok is
// false and err is nil, the caller must list the directory instead.
//
// The entries parameter is the approximate number of files in d. It determines whether a listing is cheaper.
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
		// The directory has changed, but guessing file names found no new segment. The guesses may be wrong, so
		// make the caller list the directory. Remember the new modification time, so that the same change does
		// not trigger another listing.
		t.modified = before
		return nil, false, nil
	}
	t.probed = true
	return found, true, nil
}

// The Finish method ends one poll for new segment files. A poll either lists the directory or, to save time,
// guesses the new files' names. Every segment published before the returned time has been found.
//
// The parameters describe the poll:
//   - began: its start time.
//   - grew: true if it found new transactions.
//   - listed: true if the caller knows that it listed the directory.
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
