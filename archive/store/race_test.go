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

// A store that throttles every racing write has not passed the check.
func TestRaceAlwaysThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := store.NewMemory(nil)
		err := store.CheckRace(t.Context(), busyReplacements{s})
		if _, busy := errors.AsType[*store.BusyError](err); !busy {
			t.Errorf("got %v, want a BusyError", err)
		}
	})
}

// busyReplacements throttles every Replace of an existing object.
type busyReplacements struct{ store.Store }

func (s busyReplacements) Replace(ctx context.Context, key, version string, content []byte, meta store.Meta) (string, error) {
	if version != "" {
		return "", &store.BusyError{Err: errors.New("slow down")}
	}
	return s.Store.Replace(ctx, key, version, content, meta)
}

// Check passes if the response to any one of its writes is lost, so that the retry conflicts with the first attempt.
func TestCheckSurvivesLostResponse(t *testing.T) {
	for skip, lost := range map[int]error{0: store.ErrExists, 2: store.ErrChanged} {
		s := store.NewMemory(nil)
		s.Inject(store.Fault{Kind: store.KindPut, Skip: skip, Times: 1, Lost: lost})
		if err := store.Check(t.Context(), s); err != nil {
			t.Errorf("write %d: %v", skip, err)
		}
	}
}
