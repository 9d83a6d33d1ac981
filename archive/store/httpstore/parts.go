package httpstore

import (
	"context"
	"crypto/md5"
	"fmt"
	"io"

	"golang.org/x/sync/errgroup"
)

// maxConcurrent is the maximum number of concurrent requests per call to Each.
const maxConcurrent = 4

// Each calls the do callback for each index from 0 to n-1, with at most maxConcurrent calls at a time. After
// the first error it cancels the remaining calls and returns that error.
func Each(ctx context.Context, n int, do func(ctx context.Context, i int) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrent)
	for i := range n {
		g.Go(func() error {
			if err := context.Cause(ctx); err != nil {
				return err
			}
			return do(ctx, i)
		})
	}
	return g.Wait()
}

// MD5 returns the MD5 checksum of n bytes of body at the given offset.
func MD5(body io.ReaderAt, from, n int64) ([]byte, error) {
	h := md5.New()
	if _, err := io.Copy(h, io.NewSectionReader(body, from, n)); err != nil {
		return nil, fmt.Errorf("read upload body: %w", err)
	}
	return h.Sum(nil), nil
}
