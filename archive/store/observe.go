package store

import (
	"errors"
	"fmt"
	"iter"
	"time"
)

// Kind is a kind of request to a store, named as it is billed and counted.
type Kind string

// The kinds of requests. A store that has no requests of its own, as a
// directory, counts each call of a method as one.
const (
	KindPut    Kind = "put"    // objects, parts of objects, and what begins, completes or aborts an upload in parts
	KindGet    Kind = "get"    // contents
	KindHead   Kind = "head"   // descriptions
	KindList   Kind = "list"   // one page of a list
	KindDelete Kind = "delete" // any number of objects
)

// Kinds lists all kinds of requests.
func Kinds() []Kind { return []Kind{KindPut, KindGet, KindHead, KindList, KindDelete} }

// Request is what an [Observer] is told of one request.
type Request struct {
	Kind     Kind
	Sent     int64 // bytes of content, without headers
	Received int64
	Duration time.Duration
	Err      error // nil also for an answer that a caller expects: exists, changed, not found
}

// Observer is told of every request after it has ended, repeated ones included.
// It is called from many goroutines at once and must not block; nil is none.
type Observer func(Request)

// unexpected is err, unless it is one of the answers that callers ask for.
func unexpected(err error) error {
	if errors.Is(err, ErrNotFound) || errors.Is(err, ErrExists) || errors.Is(err, ErrChanged) {
		return nil
	}
	return err
}

// Observe tells o, if it is one, of a request that began at start.
func (o Observer) Observe(kind Kind, sent, received int64, start time.Time, err error) {
	if o != nil {
		o(Request{Kind: kind, Sent: sent, Received: received, Duration: time.Since(start), Err: unexpected(err)})
	}
}

// Listing implements [Store].List by a function that walks until yield says no, or it fails. An observer is told
// of the whole walk as of one request: a store that counts its requests itself gives none.
func Listing(prefix string, o Observer, walk func(yield func(Object, error) bool) error) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		if err := CheckPrefix(prefix); err != nil {
			yield(Object{}, err)
			return
		}
		start := time.Now()
		err := walk(yield)
		o.Observe(KindList, 0, 0, start, err)
		if err != nil {
			yield(Object{}, fmt.Errorf("list %s: %w", prefix, err))
		}
	}
}
