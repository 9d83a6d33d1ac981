// Package probe finds the new segments of a large directory by testing their possible names, for stores that
// cannot list part of a directory. The next segment starts at a known transaction, so only its last transaction
// has to be guessed. The cost depends on the commit rate and not on the size of the directory, and writers need
// not cooperate.
//
// A probe that finds nothing proves nothing, because the segment may be longer than any guess. The evidence
// comes later: segments are published in order, so if a name was absent at some time and exists now, then
// nothing newer than its predecessor existed at that time.
package probe

import (
	"context"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

const (
	// MaxIdle is how long probing continues after the last new segment. Later polls list the directory, which
	// confirms that nothing was missed.
	MaxIdle = 10 * time.Second
	// maxSteps limits the number of consecutive segments that one poll looks for.
	maxSteps = 100
	// entriesPerGuess is the approximate number of directory entries that cost as much to list as one name costs
	// to test.
	entriesPerGuess = 4
)

// Dir is a directory of segments.
type Dir interface {
	// ModTime returns the directory's modification time.
	ModTime() (time.Time, error)
	// Existing returns the objects that exist among the given keys, in the same order.
	Existing(keys []string) ([]store.Object, error)
}

// Request describes the listing that a store may replace by probing.
type Request struct {
	Prefix  string // the directory, with a trailing "/"
	Last    string // key of the newest known segment
	Guesses int    // number of keys that Next returns
	// Next returns the likely keys of the segment that follows the given one, in ascending order.
	Next func(key string) []string
}

// Tail holds the probing state of one reader. The zero value is ready to use. It is not safe for concurrent use.
type Tail struct {
	request Request
	probed  bool // Find has answered the current poll, so the directory was not listed

	grew     time.Time // when a poll last found a new segment
	complete time.Time // all segments that existed at this time have been returned
	modified time.Time // the directory's modification time at the last known change; a different time means a new change
	missed   []string  // keys that the last probe did not find
	missedAt time.Time // start of that probe
}

type contextKey struct{}

// Allow returns a context that lets a store answer the listing r by calling [Tail.Find]. A context is used
// instead of an optional interface, because it also reaches a store that is wrapped by other stores.
func (t *Tail) Allow(ctx context.Context, r Request) context.Context {
	t.request = r
	return context.WithValue(ctx, contextKey{}, t)
}

// From returns the Tail that ctx allows for a listing of prefix, or nil.
func From(ctx context.Context, prefix string) *Tail {
	if t, ok := ctx.Value(contextKey{}).(*Tail); ok && t.request.Prefix == prefix {
		return t
	}
	return nil
}

// Find returns the newest known segment and the successors that it finds in d, which has about the given number
// of entries. If ok is false, the store must list the directory instead.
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
		// The directory changed although no guess matched. A longer segment may have appeared, so list it.
		t.modified = before
		return nil, false, nil
	}
	t.probed = true
	return found, true, nil
}

// Finish ends a poll that started at began, and returns the time up to which the reader has seen every segment.
// grew reports whether the poll found a newer state. listed reports whether the reader discarded the result of
// Find.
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
