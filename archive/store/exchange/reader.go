package exchange

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

// Part is an answer with a part of an object.
type Part struct {
	Object store.Object  // the whole one
	Body   io.ReadCloser // nil: there is nothing in that range
}

// Ask asks for the bytes of an object from one offset up to another one, which is below
// zero for all that follow. Its errors are those of [store.Store].
type Ask func(ctx context.Context, key string, from, to int64) (Part, error)

// Retries say how hard to try.
type Retries struct {
	Attempts   int           // requests in a row that bring nothing
	MaxBackoff time.Duration // between two of them
}

// Reader reads a part of an object, in more than one request if need be.
type Reader struct {
	ctx     context.Context
	ask     Ask
	retries Retries
	object  store.Object  // as it was first seen
	body    io.ReadCloser // nil when there is nothing to read
	at, end int64         // what is left
	broken  int           // requests in a row that brought nothing
}

// Get implements [store.Store].Get by requests for parts of an object.
func Get(ctx context.Context, key string, offset, length int64, ask Ask,
	retries Retries) (io.ReadCloser, store.Object, error) {
	if err := cmp.Or(store.CheckKey(key), store.CheckRange(offset)); err != nil {
		return nil, store.Object{}, err
	}
	r := &Reader{ctx: ctx, ask: ask, retries: retries, at: offset, end: -1}
	if length >= 0 {
		r.end = offset + length
	}
	part, err := ask(ctx, key, r.at, r.end)
	if err != nil {
		return nil, store.Object{}, fmt.Errorf("get %s: %w", key, err)
	}
	r.object, r.body = part.Object, part.Body
	switch {
	case r.body == nil:
		r.end = r.at
	case r.end < 0 || r.end > r.object.Size:
		r.end = r.object.Size
	}
	return r, r.object, nil
}

// Read implements [io.Reader]. A body that breaks off is asked for again from
// where it was, unless that has brought nothing so often that an error is due.
func (r *Reader) Read(p []byte) (int, error) {
	for {
		if err := context.Cause(r.ctx); err != nil {
			return 0, err
		}
		if r.at >= r.end {
			return 0, io.EOF
		}
		if len(p) == 0 {
			return 0, nil
		}
		n, err := r.body.Read(p[:min(int64(len(p)), r.end-r.at)])
		if n > 0 {
			r.at += int64(n)
			r.broken = 0
			return n, nil // an error comes again
		}
		if err == nil {
			continue
		}
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		if err := r.resume(err); err != nil {
			return 0, fmt.Errorf("read %s at %d: %w", r.object.Key, r.at, err)
		}
	}
}

// resume asks for the rest after a body broke off.
func (r *Reader) resume(broke error) error {
	if r.broken++; r.broken >= r.retries.Attempts {
		return broke
	}
	if err := store.Pause(r.ctx, min(r.retries.MaxBackoff, 100*time.Millisecond<<r.broken)); err != nil {
		return err
	}
	part, err := r.ask(r.ctx, r.object.Key, r.at, r.end)
	if err != nil {
		return errors.Join(err, broke)
	}
	if now := part.Object.Version; now != r.object.Version {
		err = fmt.Errorf("%w: its version is %s, and was %s", store.ErrChanged, now, r.object.Version)
		if part.Body != nil {
			err = errors.Join(err, part.Body.Close())
		}
		return err
	}
	if part.Body == nil {
		return broke
	}
	old := r.body
	r.body = part.Body
	_ = old.Close() // it is broken already
	return nil
}

// Close implements [io.Closer].
func (r *Reader) Close() error {
	if r.body == nil {
		return nil
	}
	_ = r.body.Close() // what was read was read; a rest that nobody wants is no error
	return nil
}

// SizeOf returns the size of the whole object by the headers of an answer to a request for
// what begins at an offset: its Content-Range, "" if there is none, and its Content-Length.
func SizeOf(contentRange string, length, from int64) (int64, error) {
	if contentRange == "" {
		if from > 0 {
			return 0, errors.New("the store ignores ranges")
		}
		return length, nil
	}
	_, total, _ := strings.Cut(contentRange, "/") // "bytes 0-9/100"
	n, err := strconv.ParseInt(total, 10, 64)
	if err != nil || n < 0 {
		return 0, fmt.Errorf("answer with range %q: no size", contentRange)
	}
	return n, nil
}
