package s3

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/httpstore"
)

// maxDeleteBatch is the maximum number of objects deleted by one request.
const maxDeleteBatch = 1000

// Delete implements [store.Store].
func (s *Store) Delete(ctx context.Context, keys ...string) error {
	if err := store.CheckKeys(keys); err != nil {
		return err
	}
	if len(keys) == 1 {
		return s.deleteOne(ctx, keys[0])
	}
	for batch := range slices.Chunk(keys, maxDeleteBatch) {
		err := s.deleteMany(ctx, batch)
		if batchDeleteUnsupported(err) {
			err = httpstore.Each(ctx, len(batch), func(ctx context.Context, i int) error { return s.deleteOne(ctx, batch[i]) })
		}
		if err != nil {
			return fmt.Errorf("delete %d objects: %w", len(batch), err)
		}
	}
	return nil
}

func (s *Store) deleteOne(ctx context.Context, key string) error {
	_, err := s.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: s.bucket(), Key: s.name(key)})
	if err = s.classify(err); err != nil && !errors.Is(err, store.ErrNotFound) {
		return fmt.Errorf("delete %s: %w", key, err)
	}
	return nil
}

// batchDeleteUnsupported reports whether err suggests that the server can delete only one object per
// request.
func batchDeleteUnsupported(err error) bool {
	switch status(err) {
	case http.StatusBadRequest, http.StatusMethodNotAllowed, http.StatusNotImplemented:
		return !errors.Is(err, store.ErrDenied)
	}
	return false
}

func (s *Store) deleteMany(ctx context.Context, keys []string) error {
	ids := make([]types.ObjectIdentifier, len(keys))
	for i, key := range keys {
		ids[i] = types.ObjectIdentifier{Key: s.name(key)}
	}
	in := &s3.DeleteObjectsInput{Bucket: s.bucket(), Delete: &types.Delete{Objects: ids, Quiet: aws.Bool(true)}}
	out, err := s.client.DeleteObjects(ctx, in, s3.WithAPIOptions(withMD5))
	if err != nil {
		return s.classify(err)
	}
	for _, e := range out.Errors {
		switch aws.ToString(e.Code) {
		case "NoSuchKey":
			continue
		case "AccessDenied":
			err = store.ErrDenied
		default:
			err = errors.New("refused")
		}
		return fmt.Errorf("%s: %w: %s: %s", aws.ToString(e.Key), err, aws.ToString(e.Code), aws.ToString(e.Message))
	}
	return nil
}

// withMD5 replaces the SDK's default request checksum with Content-MD5. A batch delete requires a checksum,
// and older servers support no other.
func withMD5(stack *middleware.Stack) error {
	if _, err := stack.Finalize.Remove("AWSChecksum:ComputeInputPayloadChecksum"); err != nil {
		return err
	}
	return smithyhttp.AddContentChecksumMiddleware(stack)
}
