package azure

import (
	"context"
	"errors"
	"io"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/bloberror"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/httpstore"
)

// Stat implements [store.Store].
func (s *Store) Stat(ctx context.Context, key string) (store.Object, error) {
	return httpstore.Stat(ctx, key, s.head)
}

func (s *Store) head(ctx context.Context, key string) (store.Object, error) {
	out, err := s.client.NewBlobClient(s.name(key)).GetProperties(ctx, nil)
	if err != nil {
		return store.Object{}, s.classify(err)
	}
	return store.Object{
		Key: key, Size: deref(out.ContentLength), Modified: deref(out.LastModified), Version: string(deref(out.ETag)),
		Meta: decodeMeta(out.Metadata),
	}, nil
}

// Get implements [store.Store].
func (s *Store) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, store.Object, error) {
	return httpstore.Get(ctx, key, offset, length, s.getRange,
		httpstore.Retries{Attempts: s.options.Attempts, MaxBackoff: s.options.MaxBackoff})
}

// getRange fetches a byte range of an object. It implements [httpstore.Ask].
func (s *Store) getRange(ctx context.Context, key string, from, to int64) (httpstore.Part, error) {
	if from == to { // HTTP cannot request an empty range, so fetch only the object's attributes.
		o, err := s.head(ctx, key)
		return httpstore.Part{Object: o}, err
	}
	wanted := blob.HTTPRange{Offset: from} // a Count of 0 reads to the end
	if to >= 0 {
		wanted.Count = to - from
	}
	out, err := s.client.NewBlobClient(s.name(key)).DownloadStream(ctx, &blob.DownloadStreamOptions{Range: wanted})
	if code(err) == bloberror.InvalidRange {
		o, err := s.head(ctx, key)
		return httpstore.Part{Object: o}, err
	}
	if err != nil {
		return httpstore.Part{}, s.classify(err)
	}
	size, err := httpstore.SizeOf(deref(out.ContentRange), deref(out.ContentLength), from)
	if err != nil {
		return httpstore.Part{}, errors.Join(err, out.Body.Close())
	}
	return httpstore.Part{Body: out.Body, Object: store.Object{
		Key: key, Size: size, Modified: deref(out.LastModified), Version: string(deref(out.ETag)), Meta: decodeMeta(out.Metadata),
	}}, nil
}
