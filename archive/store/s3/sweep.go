package s3

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

const (
	// uploadAge is the age at which another process's incomplete upload is assumed to be dead.
	uploadAge = 24 * time.Hour
	// sweepEvery is the minimum interval between searches for incomplete uploads.
	sweepEvery = time.Hour
	// cleanupTimeout limits the time spent aborting an upload.
	cleanupTimeout = 30 * time.Second
)

// sweeper holds the state of the cleanup of incomplete multipart uploads, whose parts are billed until they are aborted.
type sweeper struct {
	running sync.Map // the IDs of this Store's uploads in progress

	mu   sync.Mutex
	last time.Time // when the last search started; guarded by mu
}

// due reports whether a search should start now, and records it if so.
func (w *sweeper) due() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.last) < sweepEvery {
		return false
	}
	w.last = time.Now()
	return true
}

// sweepUploads runs before a multipart upload, and finds the incomplete uploads whose keys Options.Own accepts. It aborts
// each when it reaches uploadAge. It silently gives up on the first error, because leftover uploads only cost money.
func (s *Store) sweepUploads(ctx context.Context) {
	if s.options.Own == nil || !s.sweeper.due() {
		return
	}
	pages := s3.NewListMultipartUploadsPaginator(s.client,
		&s3.ListMultipartUploadsInput{Bucket: s.bucket(), Prefix: s.name("")})
	for pages.HasMorePages() {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return
		}
		for _, u := range page.Uploads {
			key, hasPrefix := strings.CutPrefix(aws.ToString(u.Key), *s.name(""))
			if u.Initiated == nil || !hasPrefix || !s.options.Own(key) {
				continue
			}
			if wait := uploadAge - time.Since(*u.Initiated); wait > 0 {
				s.abortAfter(wait, u.Key, u.UploadId)
			} else if s.abort(ctx, u.Key, u.UploadId) != nil {
				return
			}
		}
	}
}

// abortAfter aborts an upload in the background. If that fails, a later search finds the upload.
func (s *Store) abortAfter(wait time.Duration, name, id *string) {
	time.AfterFunc(wait, func() { _ = s.abort(context.Background(), name, id) })
}

// abort cancels a multipart upload, which deletes its parts. It spares an upload that this Store is still sending.
func (s *Store) abort(ctx context.Context, name, id *string) error {
	if _, running := s.sweeper.running.Load(aws.ToString(id)); running {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()
	_, err := s.client.AbortMultipartUpload(ctx,
		&s3.AbortMultipartUploadInput{Bucket: s.bucket(), Key: name, UploadId: id})
	if err != nil && code(err) != codeNoUpload {
		return fmt.Errorf("abort upload: %w", err)
	}
	return nil
}
