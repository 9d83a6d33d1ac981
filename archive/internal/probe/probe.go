// Package probe finds new archive segments in a large directory without listing it. It guesses their names and
// tests whether they exist, which is called probing. This helps stores that cannot list part of a directory.
//
// A segment's name consists of its first and last transaction. The next segment starts at a known transaction,
// so only its last one has to be guessed. The cost depends on the commit rate and not on the size of the
// directory, and writers need not cooperate.
//
// A probe that finds nothing proves nothing, because the next segment may be longer than any guess. The proof
// comes later. Suppose that a guessed name was missing at time T and exists now. Segments are published in
// order, so no later segment existed at T either. The reader therefore had every segment at T.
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

// Dir is a directory of segments.
type Dir interface {
	// ModTime returns the directory's modification time.
	ModTime() (time.Time, error)
	// Existing returns the objects that exist among the given keys, in the same order.
	Existing(keys []string) ([]store.Object, error)
}

// Request describes a directory in which a reader looks for new segments. It lets a store guess the segments'
// keys instead of listing the directory.
type Request struct {
	Prefix  string // the directory, with a trailing "/"
	Last    string // key of the newest segment that the reader has seen
	Guesses int    // number of guesses at the next segment's key that each call of the Next field returns
	// Next returns the likely keys of the segment that follows the given one, in ascending order.
	Next func(key string) []string
}

// Tail holds the state of one reader that polls a directory for new segments by guessing their names. The zero
// value is ready to use. It is not safe for concurrent use.
type Tail struct {
	request Request
	probed  bool // the current poll was answered by guessing keys, without listing the directory

	grew     time.Time // when a poll last found a new segment
	complete time.Time // the reader has seen every segment that existed at this time
	// modified is the directory's modification time when Find last found a new segment or noticed a change. A
	// different time means that the directory has changed again.
	modified time.Time
	missed   []string  // the guessed segment keys of the last existence check that found nothing
	missedAt time.Time // start time of the last existence check that found none of the guessed segment keys
}

type contextKey struct{}

// Allow returns a context that lets a store skip listing the directory r.Prefix. The store may call [Tail.Find]
// instead, which guesses the keys of new segments. A context is used rather than an optional interface, because
// it also reaches a store that is wrapped by other stores.
func (t *Tail) Allow(ctx context.Context, r Request) context.Context {
	t.request = r
	return context.WithValue(ctx, contextKey{}, t)
}

// From returns the Tail that [Tail.Allow] attached to ctx for the directory prefix, or nil if there is none. A
// store can use the Tail to find new segments without listing the directory.
func From(ctx context.Context, prefix string) *Tail {
	if t, ok := ctx.Value(contextKey{}).(*Tail); ok && t.request.Prefix == prefix {
		return t
	}
	return nil
}

// Find looks for new segments in d by guessing their keys. It returns the newest segment that the reader has
// already seen, followed by the new ones. The entries argument is the approximate number of files in d. If ok
// is false and err is nil, the store must list the directory instead.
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
		// The directory has changed, but none of the guessed keys exists. A new segment may have more
		// transactions than any guess allowed for, so make the store list the directory.
		t.modified = before
		return nil, false, nil
	}
	t.probed = true
	return found, true, nil
}

// Finish ends one poll of the directory, and returns the time up to which the reader has seen every segment.
// The began argument is the poll's start time. Set grew if the poll found new transactions. Set listed if the
// reader fell back to a full listing, even though [Tail.Find] may have succeeded.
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
