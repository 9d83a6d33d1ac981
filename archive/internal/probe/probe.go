// Package probe finds new archive segments in a large directory without listing it. It guesses their names and
// tests whether they exist, which is called probing. This helps stores that cannot list part of a directory.
//
// A segment's name consists of its first and last transaction. The next segment starts at a known transaction,
// so only its last one has to be guessed. The cost depends on the commit rate and not on the size of the
// directory, and writers need not cooperate.
//
// A probe that finds nothing does not prove that the reader is up to date, because the next segment may be
// longer than any guess. The proof can come later, when the reader learns the segment's real name. If the
// failed probe tried that name, the segment did not exist yet. Segments are published in order, so the reader
// was up to date at the time of that probe.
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
	// The missed field holds file names at which the next segment was sought in vain. If one of them appears
	// later, the reader was up to date at the time of that search.
	missed []string
	// missedAt is when the last unsuccessful search for the next segment file began.
	missedAt time.Time
}

type contextKey struct{}

// Allow returns a context that lets a store find new segments with [Tail.Find] instead of listing the directory
// r.Prefix.
//
// A context is used because it also reaches a store that is wrapped by another store.
func (t *Tail) Allow(ctx context.Context, r Request) context.Context {
	t.request = r
	return context.WithValue(ctx, contextKey{}, t)
}

// From returns the Tail that [Tail.Allow] attached to ctx for the given directory. If it returns nil, the store
// must list the directory.
func From(ctx context.Context, prefix string) *Tail {
	if t, ok := ctx.Value(contextKey{}).(*Tail); ok && t.request.Prefix == prefix {
		return t
	}
	return nil
}

// Find looks for new segment files in d by guessing their names. The result starts with Request.Last, followed
// by the new segments. If ok is false and err is nil, the caller must list the directory instead.
//
// The entries argument is the approximate number of files in d. Find uses it to decide whether a listing is
// cheaper.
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
		// The directory has changed, yet no new segment was found. Return false, so that the caller does a full
		// listing.
		t.modified = before
		return nil, false, nil
	}
	t.probed = true
	return found, true, nil
}

// Finish ends one poll of the directory. The reader has seen every segment that was published before the
// returned time.
//
// The arguments are the poll's start time, whether it found new transactions, and whether it is known to have
// used a full listing.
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
