package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/httpstore"
)

// Stat implements [store.Store].
func (s *Store) Stat(ctx context.Context, key string) (store.Object, error) {
	return httpstore.Stat(ctx, key, s.head)
}

func (s *Store) head(ctx context.Context, key string) (store.Object, error) {
	in, used := &s3.HeadObjectInput{Bucket: s.bucket(), Key: s.name(key)}, s.region.current()
	out, err := s.client.HeadObject(ctx, in)
	if s.region.guessed && mayMeanWrongRegion(status(err)) {
		// Some stores name the region only in a response's body, which a response to HEAD lacks.
		if s.probeRegion(ctx, key); s.region.current() != used {
			out, err = s.client.HeadObject(ctx, in)
		}
	}
	if err = s.classify(err); errors.Is(err, store.ErrNotFound) {
		// A 404 response to HEAD does not distinguish a missing object from a missing bucket.
		if _, noBucket := s.client.HeadBucket(ctx,
			&s3.HeadBucketInput{Bucket: s.bucket()}); status(noBucket) == http.StatusNotFound {
			return store.Object{}, fmt.Errorf("%w: %s", store.ErrNoBucket, s.options.Bucket)
		}
	}
	if err != nil {
		return store.Object{}, err
	}
	return store.Object{
		Key: key, Size: aws.ToInt64(out.ContentLength), Modified: aws.ToTime(out.LastModified),
		Version: aws.ToString(out.ETag), Meta: out.Metadata,
	}, nil
}

// Get implements [store.Store].
func (s *Store) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, store.Object, error) {
	return httpstore.Get(ctx, key, offset, length, s.getRange,
		httpstore.Retries{Attempts: s.options.Attempts, MaxBackoff: s.options.MaxBackoff})
}

// getRange fetches a byte range of an object. It implements [httpstore.Ask].
func (s *Store) getRange(ctx context.Context, key string, from, to int64) (httpstore.Part, error) {
	in := &s3.GetObjectInput{Bucket: s.bucket(), Key: s.name(key)}
	switch {
	case from == to: // HTTP cannot request an empty range, so fetch only the object's attributes.
		o, err := s.head(ctx, key)
		return httpstore.Part{Object: o}, err
	case to >= 0:
		in.Range = aws.String(fmt.Sprintf("bytes=%d-%d", from, to-1))
	case from > 0:
		in.Range = aws.String(fmt.Sprintf("bytes=%d-", from))
	}
	out, err := s.client.GetObject(ctx, in)
	if status(err) == http.StatusRequestedRangeNotSatisfiable {
		o, err := s.head(ctx, key)
		return httpstore.Part{Object: o}, err
	}
	if err != nil {
		return httpstore.Part{}, s.classify(err)
	}
	size, err := httpstore.SizeOf(aws.ToString(out.ContentRange), aws.ToInt64(out.ContentLength), from)
	if err != nil {
		return httpstore.Part{}, errors.Join(err, out.Body.Close())
	}
	return httpstore.Part{Body: out.Body, Object: store.Object{
		Key: key, Size: size, Modified: aws.ToTime(out.LastModified), Version: aws.ToString(out.ETag), Meta: out.Metadata,
	}}, nil
}
