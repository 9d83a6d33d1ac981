package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/lsnode/lsnode/archive/store"
)

// errEmpty reports a response with an empty body. The SDK would parse it as an empty listing, which would
// make an existing archive look new.
var errEmpty = errors.New("the server's response is empty; check that the endpoint is an S3 endpoint")

// List implements [store.Store]. It requests one page at a time. The server chooses the page size, normally
// 1000 objects.
func (s *Store) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	return store.Listing(prefix, nil, func(yield func(store.Object, error) bool) error {
		l := listing{store: s, prefix: s.name(prefix)}
		if after != "" {
			l.after = s.name(after)
		}
		if delimited {
			l.delimiter = aws.String("/")
		}
		for last := after; !l.done; {
			wasV1 := l.useV1
			page, err := l.next(ctx)
			if err != nil {
				return s.explainListError(s.classify(err))
			}
			if l.useV1 && !wasV1 { // The fallback restarts the listing.
				after = last
			}
			for _, o := range page {
				// Some servers ignore the requested start of a listing. Others return the start itself if it is
				// a directory prefix such as "a/", or repeat such a prefix on the next page.
				if o.Key <= after || o.Key == last {
					continue
				}
				if o.Key < last {
					return fmt.Errorf("the server lists %s after %s; lsnode needs a bucket that lists keys in ascending order",
						o.Key, last)
				}
				if last = o.Key; !yield(o, nil) {
					return nil
				}
			}
			if err := context.Cause(ctx); err != nil {
				return err
			}
		}
		return nil
	})
}

// explainListError adds advice to a not-found error if the endpoint's host name already contains the bucket
// name. In that case the server mistakes the bucket name in the URL path for an object key. A missing
// bucket yields [store.ErrNoBucket] instead and gets no advice.
func (s *Store) explainListError(err error) error {
	if !errors.Is(err, store.ErrNotFound) || !strings.Contains(s.options.Endpoint, "://"+s.options.Bucket+".") {
		return err
	}
	return fmt.Errorf("the endpoint %s includes the bucket name (use %s instead): %w", s.options.Endpoint,
		strings.Replace(s.options.Endpoint, s.options.Bucket+".", "", 1), err)
}

// listing holds the state of one paginated bucket listing. It first uses ListObjectsV2, and falls back to the
// older ListObjects if the server lacks version 2. Such a server either rejects the request or returns a
// truncated page without a continuation token.
type listing struct {
	store             *Store
	prefix, delimiter *string
	after             *string // key to start after when there is no continuation token; nil starts at the beginning
	token             *string // continuation token of ListObjectsV2
	useV1             bool    // Use ListObjects, because the server does not support ListObjectsV2.
	done              bool
}

// next returns the objects and common prefixes of the next page.
func (l *listing) next(ctx context.Context) ([]store.Object, error) {
	if l.useV1 {
		return l.nextV1(ctx)
	}
	page, err := l.store.client.ListObjectsV2(ctx, &s3.ListObjectsV2Input{
		Bucket: l.store.bucket(), Prefix: l.prefix, Delimiter: l.delimiter, StartAfter: l.after, ContinuationToken: l.token,
	})
	truncated := err == nil && aws.ToBool(page.IsTruncated)
	if unimplemented(err) || truncated && aws.ToString(page.NextContinuationToken) == "" {
		l.useV1 = true
		return l.nextV1(ctx)
	}
	if err != nil {
		return nil, err
	}
	if page.Name == nil && page.KeyCount == nil && page.IsTruncated == nil {
		return nil, errEmpty
	}
	l.token, l.done = page.NextContinuationToken, !truncated
	return l.store.entries(page.Contents, page.CommonPrefixes), nil
}

func (l *listing) nextV1(ctx context.Context) ([]store.Object, error) {
	page, err := l.store.client.ListObjects(ctx,
		&s3.ListObjectsInput{Bucket: l.store.bucket(), Prefix: l.prefix, Delimiter: l.delimiter, Marker: l.after})
	if err != nil {
		return nil, err
	}
	if page.Name == nil && page.IsTruncated == nil {
		return nil, errEmpty
	}
	if l.done = !aws.ToBool(page.IsTruncated); !l.done {
		// NextMarker may be empty, so start the next page after the greatest name in this one.
		last := aws.ToString(page.NextMarker)
		for _, o := range page.Contents {
			last = max(last, aws.ToString(o.Key))
		}
		for _, p := range page.CommonPrefixes {
			last = max(last, aws.ToString(p.Prefix))
		}
		if last <= aws.ToString(l.after) {
			return nil, fmt.Errorf("the server's listing does not advance past %s; lsnode cannot use this server", last)
		}
		l.after = &last
	}
	return l.store.entries(page.Contents, page.CommonPrefixes), nil
}

// entries returns the objects and common prefixes of one page in key order.
func (s *Store) entries(contents []types.Object, folders []types.CommonPrefix) []store.Object {
	entries := make([]store.Object, 0, len(contents)+len(folders))
	for _, o := range contents {
		key := strings.TrimPrefix(aws.ToString(o.Key), *s.name(""))
		if strings.HasSuffix(key, "/") {
			continue // Skip the placeholder objects that web consoles create for empty directories.
		}
		entries = append(entries, store.Object{Key: key, Size: aws.ToInt64(o.Size), Modified: aws.ToTime(o.LastModified),
			Version: aws.ToString(o.ETag)})
	}
	for _, p := range folders {
		entries = append(entries, store.Object{Key: strings.TrimPrefix(aws.ToString(p.Prefix), *s.name(""))})
	}
	slices.SortFunc(entries, func(a, b store.Object) int { return cmp.Compare(a.Key, b.Key) })
	return entries
}
