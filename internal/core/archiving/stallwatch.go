package archiving

import (
	"context"
	"io"
	"iter"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

// watchedStore records since when its reads have been waiting for the store. A store in trouble may respond to
// some requests and stall others, so a separate probe cannot show that the reads make progress.
type watchedStore struct {
	store.Store
	waiting sync.Map // set of *time.Time, the start of each call that is waiting
}

// Unwrap returns the wrapped store.
func (s *watchedStore) Unwrap() store.Store { return s.Store }

// begin records the start of a call, and returns the function that records its end.
func (s *watchedStore) begin() (end func()) {
	began := time.Now()
	s.waiting.Store(&began, nil)
	return func() { s.waiting.Delete(&began) }
}

// stalled reports whether a call has been waiting for at least limit.
func (s *watchedStore) stalled(limit time.Duration) bool {
	for began := range s.waiting.Range {
		if time.Since(*began.(*time.Time)) >= limit {
			return true
		}
	}
	return false
}

// Stat implements [store.Store].
func (s *watchedStore) Stat(ctx context.Context, key string) (store.Object, error) {
	defer s.begin()()
	return s.Store.Stat(ctx, key)
}

// Get implements [store.Store].
func (s *watchedStore) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, store.Object, error) {
	defer s.begin()()
	body, o, err := s.Store.Get(ctx, key, offset, length)
	if err != nil {
		return nil, o, err
	}
	return watchedBody{body, s}, o, nil
}

// List implements [store.Store]. It watches the wait for each object, so a long listing is not a stall.
func (s *watchedStore) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	// A file system returns nothing until it has read a whole directory of segments, which can take minutes over SFTP.
	if s.Directory() && !delimited {
		return s.Store.List(ctx, prefix, after, delimited)
	}
	return func(yield func(store.Object, error) bool) {
		end := s.begin()
		defer func() { end() }()
		for o, err := range s.Store.List(ctx, prefix, after, delimited) {
			if end(); !yield(o, err) {
				return
			}
			end = s.begin()
		}
	}
}

// watchedBody is a download from a watchedStore.
type watchedBody struct {
	io.ReadCloser
	store *watchedStore
}

// Read implements [io.Reader].
func (b watchedBody) Read(p []byte) (int, error) {
	defer b.store.begin()()
	return b.ReadCloser.Read(p)
}
