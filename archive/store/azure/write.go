package azure

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/streaming"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/bloberror"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/httpstore"
	"github.com/lsnode/lsnode/archive/store/internal/parts"
)

// ifVersion returns the condition that a blob has the given version or, if version is "", that it does not
// exist.
func ifVersion(version string) *blob.AccessConditions {
	etag, anything := azcore.ETag(version), azcore.ETagAny
	if version == "" {
		return &blob.AccessConditions{ModifiedAccessConditions: &blob.ModifiedAccessConditions{IfNoneMatch: &anything}}
	}
	return &blob.AccessConditions{ModifiedAccessConditions: &blob.ModifiedAccessConditions{IfMatch: &etag}}
}

// section returns a reader for n bytes of body at the given offset, and their MD5 checksum for the service
// to verify.
func section(body store.Body, from, n int64) (io.ReadSeekCloser, blob.TransferValidationType, error) {
	sum, err := httpstore.MD5(body, from, n)
	return streaming.NopCloser(io.NewSectionReader(body, from, n)), blob.TransferValidationTypeMD5(sum), err
}

// Put implements [store.Store].
func (s *Store) Put(ctx context.Context, key string, body store.Body, meta store.Meta) error {
	if err := cmp.Or(store.CheckKey(key), store.CheckMeta(meta)); err != nil {
		return err
	}
	var err error
	if body.Size() > s.options.PartSize {
		err = s.putBlocks(ctx, key, body, meta)
	} else {
		_, err = s.write(ctx, key, "", body, meta)
		err = s.classifyCreate(err)
	}
	if err != nil {
		return fmt.Errorf("put %s: %w", key, err)
	}
	return nil
}

// Replace implements [store.Store].
func (s *Store) Replace(ctx context.Context, key, version string, content []byte, meta store.Meta) (string, error) {
	if err := cmp.Or(store.CheckKey(key), store.CheckReplace(content), store.CheckMeta(meta)); err != nil {
		return "", err
	}
	now, err := s.write(ctx, key, version, store.Bytes(content), meta)
	if err = s.classify(err); errors.Is(err, store.ErrNotFound) {
		err = fmt.Errorf("%w: it no longer exists", store.ErrChanged)
	}
	if err != nil {
		return "", fmt.Errorf("replace %s: %w", key, err)
	}
	return now, nil
}

// write uploads a blob in one request and returns its new version. If version is empty, the blob must not
// exist. Otherwise it must have that version.
func (s *Store) write(ctx context.Context, key, version string, body store.Body, meta store.Meta) (string, error) {
	content, sum, err := section(body, 0, body.Size())
	if err != nil {
		return "", err
	}
	out, err := s.client.NewBlockBlobClient(s.name(key)).Upload(ctx, content, &blockblob.UploadOptions{
		Metadata: encodeMeta(meta), AccessConditions: ifVersion(version), TransactionalValidation: sum,
	})
	return string(deref(out.ETag)), err
}

// putBlocks uploads a large object in blocks. The object becomes visible when the block list is committed.
func (s *Store) putBlocks(ctx context.Context, key string, body store.Body, meta store.Meta) error {
	size := parts.Size(body.Size(), s.options.PartSize, maxBlocks)
	ids := make([]string, parts.Count(body.Size(), size))
	client := s.client.NewBlockBlobClient(s.name(key))
	uploadID := rand.Text() // keeps block IDs distinct from those of concurrent writers
	err := parts.Send(ctx, body, size, s.options.MaxBackoff, func(ctx context.Context, i int, part store.Body) error {
		content, sum, err := section(part, 0, part.Size())
		if err != nil {
			return err
		}
		ids[i] = base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%s-%05d", uploadID, i))
		if _, err := client.StageBlock(ctx, ids[i], content,
			&blockblob.StageBlockOptions{TransactionalValidation: sum}); err != nil {
			return fmt.Errorf("block %d: %w", i+1, s.classify(err))
		}
		return nil
	})
	if err != nil {
		return err
	}
	err = parts.Outlast(ctx, s.options.MaxBackoff, parts.IsOutage, func() error {
		_, err := client.CommitBlockList(ctx, ids, &blockblob.CommitBlockListOptions{Metadata: encodeMeta(meta),
			AccessConditions: ifVersion("")})
		return s.classifyCreate(err)
	})
	if code(err) == bloberror.InvalidBlockList {
		// Azure discards our uploaded blocks if another writer creates the blob first. If that is what
		// happened, report ErrExists.
		if _, statErr := s.head(ctx, key); statErr == nil {
			return fmt.Errorf("commit block list: %w", store.ErrExists)
		}
	}
	if err != nil {
		return fmt.Errorf("commit block list: %w", err)
	}
	return nil
}

// Delete implements [store.Store], with one request per object. It also deletes a blob's snapshots, which
// would otherwise block the deletion.
func (s *Store) Delete(ctx context.Context, keys ...string) error {
	if err := store.CheckKeys(keys); err != nil {
		return err
	}
	snapshots := blob.DeleteSnapshotsOptionTypeInclude
	return httpstore.Each(ctx, len(keys), func(ctx context.Context, i int) error {
		_, err := s.client.NewBlobClient(s.name(keys[i])).Delete(ctx, &blob.DeleteOptions{DeleteSnapshots: &snapshots})
		if err = s.classify(err); err != nil && !errors.Is(err, store.ErrNotFound) {
			return fmt.Errorf("delete %s: %w", keys[i], err)
		}
		return nil
	})
}
