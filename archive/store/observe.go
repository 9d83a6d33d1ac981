package store

import (
	"errors"
	"fmt"
	"iter"
	"time"
)

// Kind is the category under which a request to a store is billed and counted.
type Kind string

// The request kinds. The directory and SFTP stores count each method call as one request.
const (
	KindPut    Kind = "put"    // writes an object or part, or starts, completes or aborts a multipart upload
	KindGet    Kind = "get"    // reads an object's content
	KindHead   Kind = "head"   // reads an object's attributes
	KindList   Kind = "list"   // lists objects; on S3 and Azure, one page of a listing
	KindDelete Kind = "delete" // deletes one or more objects
)

// Kinds lists all kinds of requests.
func Kinds() []Kind { return []Kind{KindPut, KindGet, KindHead, KindList, KindDelete} }

// Request describes one finished request to an [Observer].
type Request struct {
	Kind     Kind
	Sent     int64 // Bytes of content sent, excluding headers.
	Received int64
	Duration time.Duration
	// Err is the request's error. It is nil on success and for expected outcomes such as a missing object or a
	// failed write condition.
	Err error
}

// Observer is called after each request to a store. The S3 and Azure stores report each retry as a separate
// request. An Observer is called concurrently and must not block. A nil Observer is valid and does nothing.
type Observer func(Request)

// unexpected returns err, or nil if err is ErrNotFound, ErrExists or ErrChanged, which are normal outcomes.
func unexpected(err error) error {
	if errors.Is(err, ErrNotFound) || errors.Is(err, ErrExists) || errors.Is(err, ErrChanged) {
		return nil
	}
	return err
}

// Observe reports a request that began at start. It does nothing if o is nil.
func (o Observer) Observe(kind Kind, sent, received int64, start time.Time, err error) {
	if o != nil {
		o(Request{Kind: kind, Sent: sent, Received: received, Duration: time.Since(start), Err: unexpected(err)})
	}
}

// Listing builds the iterator for a [Store].List method. It validates prefix and calls the walk function, which
// must pass each object to yield and stop if yield returns false. An error from the walk is yielded last.
//
// The entire walk is reported to the observer o as one request. A store that reports each of its HTTP requests
// or pages itself passes a nil observer.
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
