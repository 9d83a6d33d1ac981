package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/internal/parts"
)

const (
	maxParts = 10_000 // Amazon's limit
	fewParts = 1000   // the limit of some other stores, such as Scaleway
)

// errPartCount marks a rejection that may be due to a limit of fewParts.
var errPartCount = errors.New("the store may not accept this many parts")

// putParts uploads a large object as a multipart upload. It uses at most fewParts parts if memory allows. If the store
// rejects the number or the size of the parts, putParts starts over once with the other extreme.
func (s *Store) putParts(ctx context.Context, key string, body store.Body, meta store.Meta) error {
	s.sweepUploads(ctx)
	small := parts.Size(body.Size(), s.options.PartSize, maxParts)
	large := parts.Size(body.Size(), s.options.PartSize, fewParts)
	size := max(small, min(large, s.roomyPart))
	if s.needsFewParts.Load() {
		size = large
	}
	err := s.putPartsOf(ctx, key, body, meta, size)
	switch {
	case errors.Is(err, errPartCount):
		if err = s.putPartsOf(ctx, key, body, meta, large); err == nil {
			s.needsFewParts.Store(true)
		}
	case size > small && (status(err) == http.StatusRequestEntityTooLarge || code(err) == codeTooLarge):
		err = s.putPartsOf(ctx, key, body, meta, small)
	}
	return err
}

// putPartsOf uploads an object in parts of the given size. The object becomes visible with the last request. On error,
// putPartsOf aborts the upload. If the process dies instead, sweepUploads in a later process does.
func (s *Store) putPartsOf(ctx context.Context, key string, body store.Body, meta store.Meta, size int64) error {
	out, err := s.client.CreateMultipartUpload(ctx,
		&s3.CreateMultipartUploadInput{Bucket: s.bucket(), Key: s.name(key), Metadata: meta})
	if err != nil {
		return fmt.Errorf("start upload: %w", s.classify(err))
	}
	u := upload{store: s, key: key, id: out.UploadId, body: body, meta: meta}
	s.sweeper.running.Store(aws.ToString(u.id), true)
	sent, err := u.send(ctx, size)
	if err == nil {
		err = parts.Outlast(ctx, s.options.MaxBackoff, parts.IsOutage, func() error { return u.complete(ctx, sent) })
	}
	s.sweeper.running.Delete(aws.ToString(u.id))
	if err == nil {
		return nil
	}
	abortErr := s.abort(context.WithoutCancel(ctx), s.name(key), u.id)
	if abortErr != nil {
		s.abortAfter(sweepEvery, s.name(key), u.id)
	}
	return errors.Join(err, abortErr)
}

// upload is a multipart upload in progress.
type upload struct {
	store *Store
	key   string
	id    *string
	body  store.Body
	meta  store.Meta
}

// send uploads all parts, several at a time.
func (u upload) send(ctx context.Context, size int64) ([]types.CompletedPart, error) {
	sent := make([]types.CompletedPart, parts.Count(u.body.Size(), size))
	err := parts.Send(ctx, u.body, size, u.store.options.MaxBackoff, func(ctx context.Context, i int, part store.Body) error {
		number, n := aws.Int32(int32(i+1)), part.Size()
		sum, err := contentMD5(part, 0, n)
		if err != nil {
			return err
		}
		out, err := u.store.client.UploadPart(ctx, &s3.UploadPartInput{
			Bucket: u.store.bucket(), Key: u.store.name(u.key), UploadId: u.id, PartNumber: number,
			Body: io.NewSectionReader(part, 0, n), ContentLength: aws.Int64(n), ContentMD5: sum,
		})
		if err != nil {
			return fmt.Errorf("part %d: %w", i+1, blameCount(u.store.classify(err), i+1))
		}
		sent[i] = types.CompletedPart{ETag: out.ETag, PartNumber: number}
		return nil
	})
	return sent, err
}

// blameCount adds errPartCount to err if the store has rejected a request that involves over fewParts parts. The error
// codes for that vary between stores.
func blameCount(err error, count int) error {
	if count > fewParts && status(err) == http.StatusBadRequest && !errors.Is(err, store.ErrDenied) {
		return fmt.Errorf("%w: %w", errPartCount, err)
	}
	return err
}

// complete assembles the object from its parts.
//
// S3 sends status 200 before it starts, and the result or an error later. If the server fails in between, the response
// just ends. Only the ETag in the result, or else the object itself, shows that the upload succeeded.
func (u upload) complete(ctx context.Context, sent []types.CompletedPart) error {
	out, err := u.store.client.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{
		Bucket: u.store.bucket(), Key: u.store.name(u.key), UploadId: u.id, IfNoneMatch: u.store.condition(anyETag),
		MultipartUpload: &types.CompletedMultipartUpload{Parts: sent},
	})
	switch {
	case err == nil && aws.ToString(out.ETag) != "":
	case err == nil || status(err) == http.StatusOK:
		err = u.confirm(ctx, parts.OutageError{Err: errors.New("the response has no result, and the object does not exist")})
	case code(err) == codeNoUpload: // an earlier attempt whose response was lost may have completed the upload
		err = u.confirm(ctx, fmt.Errorf("the upload was aborted: %w", err))
	default:
		err = blameCount(u.store.classifyCreate(err), len(sent))
	}
	if err != nil {
		return fmt.Errorf("complete upload: %w", err)
	}
	return nil
}

// confirm returns nil if the object has the upload's size and metadata, [store.ErrExists] if it differs, and missing if
// it does not exist.
func (u upload) confirm(ctx context.Context, missing error) error {
	o, err := u.store.head(ctx, u.key)
	if errors.Is(err, store.ErrNotFound) {
		return missing
	} else if err != nil {
		return err
	}
	same := o.Size == u.body.Size()
	for name, value := range u.meta { // the store may add metadata
		same = same && o.Meta[name] == value
	}
	if !same {
		return store.ErrExists
	}
	return nil
}
