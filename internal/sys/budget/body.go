package budget

import (
	"context"
	"errors"
	"io"
)

// ErrExhausted means that a request does not fit into its budget now.
var ErrExhausted = errors.New("too many large requests are in progress, and this one was not run; retry it")

// ReadAll reads a body of the given length, or of unknown length if that is not positive. The claim grows as the bytes
// arrive, so a client cannot occupy the budget by announcing a large body. After an error, the claim is released.
func (c *Claim) ReadAll(r io.Reader, length int64) (body []byte, err error) {
	for err == nil && (length <= 0 || int64(len(body)) < length) {
		if len(body) == cap(body) {
			size := max(2*int64(len(body)), 512)
			if length > 0 {
				size = min(max(size, Free), length)
			}
			if !c.cover(size) {
				return nil, ErrExhausted
			}
			body = append(make([]byte, 0, size), body...)
		}
		var n int
		n, err = r.Read(body[len(body):cap(body)])
		body = body[:len(body)+n]
	}
	if err == io.EOF && int64(len(body)) < length {
		err = io.ErrUnexpectedEOF
	}
	if err != nil && err != io.EOF {
		c.Release()
		return nil, err
	}
	return body, nil
}

// maxConverting limits the total size of the bodies that are converted concurrently. A larger body is converted alone.
const maxConverting = 1 << 20

// Convert returns the result of convert, and raises the claim to cover it. A conversion briefly needs many times the
// body's size, so large ones take turns. That wait is short, because convert must not block.
func (c *Claim) Convert(ctx context.Context, body []byte, convert func([]byte) ([]byte, error)) ([]byte, error) {
	if len(body) <= Free {
		return convert(body)
	}
	weight := min(int64(len(body)), maxConverting)
	if c.Budget.converting.Acquire(ctx, weight) != nil {
		return nil, ErrExhausted
	}
	defer c.Budget.converting.Release(weight)
	converted, err := convert(body)
	if err == nil && !c.cover(int64(len(converted))) {
		return nil, ErrExhausted
	}
	return converted, err
}

// cover is like Raise, but admits a body that exceeds the budget by itself if there is no other claim. Otherwise no retry
// could succeed. The caller limits the size of a single request.
func (c *Claim) cover(size int64) bool { return c.Raise(min(size, c.Budget.limit-c.Budget.limit/4)) }
