package s3

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/httpstore"
)

// anyETag is the If-None-Match value that requires the object not to exist.
const anyETag = "*"

// condition returns the value of a write's If-Match or If-None-Match header, or nil to omit the header.
func (s *Store) condition(etag string) *string {
	if s.options.Unconditional {
		return nil
	}
	return &etag
}

// contentMD5 returns the Content-MD5 header for n bytes of body at the given offset. Buckets with Object
// Lock require a checksum, and MD5 is the most widely supported one.
func contentMD5(body io.ReaderAt, from, n int64) (*string, error) {
	sum, err := httpstore.MD5(body, from, n)
	return aws.String(base64.StdEncoding.EncodeToString(sum)), err
}

// Put implements [store.Store].
func (s *Store) Put(ctx context.Context, key string, body store.Body, meta store.Meta) error {
	if err := cmp.Or(store.CheckKey(key), store.CheckMeta(meta)); err != nil {
		return err
	}
	var err error
	if body.Size() > s.options.PartSize && !s.google.detected.Load() {
		err = s.putParts(ctx, key, body, meta)
	} else {
		err = s.putSingle(ctx, key, body, meta)
	}
	if err != nil {
		return fmt.Errorf("put %s: %w", key, err)
	}
	return nil
}

func (s *Store) putSingle(ctx context.Context, key string, body store.Body, meta store.Meta) error {
	sum, err := contentMD5(body, 0, body.Size())
	if err != nil {
		return err
	}
	_, err = s.client.PutObject(ctx, &s3.PutObjectInput{
		Bucket: s.bucket(), Key: s.name(key), Metadata: meta, IfNoneMatch: s.condition(anyETag),
		Body: io.NewSectionReader(body, 0, body.Size()), ContentLength: aws.Int64(body.Size()), ContentMD5: sum,
	})
	return s.classifyCreate(err)
}

// Replace implements [store.Store].
func (s *Store) Replace(ctx context.Context, key, version string, content []byte, meta store.Meta) (string, error) {
	if err := cmp.Or(store.CheckKey(key), store.CheckReplace(content), store.CheckMeta(meta)); err != nil {
		return "", err
	}
	now, err := s.replace(ctx, key, s.etags.format(version), content, meta)
	if errors.Is(err, store.ErrChanged) && s.etags.mayNeedUnquoting(version) {
		// Some servers reject an ETag only because it is quoted. If the object still has the expected version,
		// retry without the quotes.
		if o, headErr := s.head(ctx, key); headErr == nil && o.Version == version {
			if now, err = s.replace(ctx, key, unquote(version), content, meta); err == nil {
				s.etags.setForm(etagsBare)
			}
		}
	} else if err == nil && version != "" {
		s.etags.setForm(etagsQuoted)
	}
	if err != nil {
		return "", fmt.Errorf("replace %s: %w", key, err)
	}
	return now, nil
}

// replace writes an object only if its current ETag matches the etag argument, which is sent verbatim. An empty
// etag requires that the object does not exist.
func (s *Store) replace(ctx context.Context, key, etag string, content []byte, meta store.Meta) (string, error) {
	sum, err := contentMD5(bytes.NewReader(content), 0, int64(len(content)))
	if err != nil {
		return "", err
	}
	in := &s3.PutObjectInput{
		Bucket: s.bucket(), Key: s.name(key), Metadata: meta, Body: bytes.NewReader(content),
		ContentLength: aws.Int64(int64(len(content))), ContentMD5: sum,
	}
	if etag == "" {
		in.IfNoneMatch = s.condition(anyETag)
	} else {
		in.IfMatch = s.condition(etag)
	}
	out, err := s.client.PutObject(ctx, in)
	if err = s.classify(err); errors.Is(err, store.ErrNotFound) {
		err = fmt.Errorf("%w: it no longer exists", store.ErrChanged)
	}
	if err != nil {
		return "", err
	}
	return aws.ToString(out.ETag), nil
}
