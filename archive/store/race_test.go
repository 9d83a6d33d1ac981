package store_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

// throttledStore is a store with broken conditional writes, whose rate limit hides the bug at first. For one
// second after an object is created, Replace returns a BusyError. After that, Replace succeeds whatever version
// the caller expects.
type throttledStore struct {
	store.Store
	mu      sync.Mutex
	created map[string]time.Time
}

func (s *throttledStore) Replace(ctx context.Context, key, version string, content []byte, meta store.Meta) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if version == "" {
		s.created[key] = time.Now()
		return s.Store.Replace(ctx, key, version, content, meta)
	}
	if time.Since(s.created[key]) < time.Second {
		return "", &store.BusyError{Err: errors.New("slow down")}
	}
	return "next", nil
}

// CheckRace tests a store with two concurrent conditional writes. If the store throttles both, it must try
// again instead of declaring the store correct.
func TestRaceBothThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &throttledStore{Store: store.NewMemory(nil), created: map[string]time.Time{}}
		if err := store.CheckRace(t.Context(), s); !errors.Is(err, store.ErrUnconditional) {
			t.Errorf("got %v, want ErrUnconditional", err)
		}
	})
}
