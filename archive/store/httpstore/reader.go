package httpstore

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
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// Part is the response to a range request.
type Part struct {
	Object store.Object  // describes the entire object
	Body   io.ReadCloser // nil if the range is empty
}

// Ask is a function that requests the byte range [from, to) of an object. If to is negative, the range
// extends to the end of the object. It returns the same errors as [store.Store].
type Ask func(ctx context.Context, key string, from, to int64) (Part, error)

// Retries limits how an interrupted read is retried.
type Retries struct {
	Attempts   int           // a read fails after this many interruptions with no data between them
	MaxBackoff time.Duration // maximum delay between requests
}

// Reader reads a range of an object and resumes with a new request if the response is interrupted.
type Reader struct {
	ctx      context.Context
	fetch    Ask
	retries  Retries
	object   store.Object  // The object's attributes from the first response; a resumed read must see the same version.
	body     io.ReadCloser // body of the current response; nil if the requested range is empty
	at, end  int64         // range that remains to be read
	failures int           // number of interruptions since data last arrived
}

// Get implements [store.Store].Get with range requests.
func Get(ctx context.Context, key string, offset, length int64, ask Ask,
	retries Retries) (io.ReadCloser, store.Object, error) {
	if err := cmp.Or(store.CheckKey(key), store.CheckRange(offset)); err != nil {
		return nil, store.Object{}, err
	}
	r := &Reader{ctx: ctx, fetch: ask, retries: retries, at: offset, end: -1}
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

// Read implements [io.Reader]. If the response is interrupted, Read requests the remainder. It gives up if that
// request fails, or after Retries.Attempts interruptions with no data between them.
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
			r.failures = 0
			// Return the data and drop any error. If the body is broken, the next Read fails again and resumes the
			// download.
			return n, nil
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

// resume requests the remaining range after reading the body failed with readErr.
func (r *Reader) resume(readErr error) error {
	if r.failures++; r.failures >= r.retries.Attempts {
		return readErr
	}
	if err := store.Pause(r.ctx, backoff.Delay(100*time.Millisecond, r.retries.MaxBackoff, r.failures)); err != nil {
		return err
	}
	part, err := r.fetch(r.ctx, r.object.Key, r.at, r.end)
	if err != nil {
		return errors.Join(err, readErr)
	}
	if now := part.Object.Version; now != r.object.Version {
		err = fmt.Errorf("%w: version is %s, expected %s", store.ErrChanged, now, r.object.Version)
		if part.Body != nil {
			err = errors.Join(err, part.Body.Close())
		}
		return err
	}
	if part.Body == nil {
		return readErr
	}
	old := r.body
	r.body = part.Body
	_ = old.Close() // Ignore the error: reading the old body has already failed.
	return nil
}

// Close implements [io.Closer].
func (r *Reader) Close() error {
	if r.body == nil {
		return nil
	}
	_ = r.body.Close() // abandoning the unread remainder is not an error
	return nil
}

// SizeOf returns the total size of an object, given the Content-Range ("" if absent) and Content-Length of a
// response. The from argument is the offset at which the requested range starts.
func SizeOf(contentRange string, length, from int64) (int64, error) {
	if contentRange == "" {
		if from > 0 {
			return 0, errors.New("the store ignores range requests")
		}
		return length, nil
	}
	// The header looks like "bytes 0-9/100", with the total size after the slash.
	_, total, _ := strings.Cut(contentRange, "/")
	n, err := strconv.ParseInt(total, 10, 64)
	if err != nil || n < 0 {
		return 0, fmt.Errorf("response has no size in Content-Range %q", contentRange)
	}
	return n, nil
}
