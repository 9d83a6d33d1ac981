package pace_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/pace"
)

const size = 1 << 20

func stored(t *testing.T) store.Store {
	t.Helper()
	s := store.NewMemory(nil)
	if err := s.Put(t.Context(), "a", store.Bytes(bytes.Repeat([]byte("0123456789abcdef"), size/16)), nil); err != nil {
		t.Fatal(err)
	}
	return s
}

func read(ctx context.Context, s store.Store) error {
	r, _, err := s.Get(ctx, "a", 0, -1)
	if err != nil {
		return err
	}
	n, err := io.Copy(io.Discard, r)
	if err == nil && n != size {
		err = io.ErrUnexpectedEOF
	}
	return errors.Join(err, r.Close())
}

// Two readers share the rate limit and together reach it.
func TestReads(t *testing.T) {
	for rate, want := range map[int64]time.Duration{0: 0, size / 4: 8 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			s, began := pace.Reads(stored(t), rate), time.Now()
			var readers sync.WaitGroup
			for range 2 {
				readers.Go(func() {
					if err := read(t.Context(), s); err != nil {
						t.Error(err)
					}
				})
			}
			readers.Wait()
			if took := time.Since(began).Round(time.Millisecond); took != want {
				t.Errorf("at %d bytes a second it took %s, want %s", rate, took, want)
			}
		})
	}
}

// A throttled read returns when its context expires.
func TestEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := read(ctx, pace.Reads(stored(t), 1)); !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	})
}
