package archivevoter

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream"
)

// slowStore accepts one write per second, as Google Cloud Storage and Cloudflare R2 do for each object.
type slowStore struct {
	Store
	after time.Duration // retry delay to return with a rejection

	mu       sync.Mutex
	last     time.Time // time of the last accepted write
	accepted int
	refused  int
}

func (s *slowStore) Replace(ctx context.Context, key, version string, content []byte) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	time.Sleep(20 * time.Millisecond)
	if time.Since(s.last) < time.Second {
		s.refused++
		return "", &BusyError{After: s.after, Err: errors.New("429")}
	}
	s.last = time.Now()
	s.accepted++
	return s.Store.Replace(ctx, key, version, content)
}

// If the store accepts only one write per second, all pending changes are batched into the next write.
func TestOneWriteASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		st := &slowStore{Store: storeAdapter{store.NewMemory(nil)}}
		v := New(Config{Store: st, ID: voterID, Key: NewKey(), Self: "a", Now: func() time.Duration { return time.Since(began) }, Fenced: func() uint64 { return 0 }})
		if err := v.Create(t.Context(), Raft{Term: 1}); err != nil {
			t.Fatal(err)
		}
		var txid atomic.Uint64
		v.Claim(&Claimant{Epoch: 1, Renewed: func(_, _ time.Duration) {}, Held: func(Held) Held {
			return Held{"app": {Archived: state.Position{Epoch: 1, TXID: walstream.TXID(txid.Load())}}}
		}})
		log := func(Raft) (Raft, error) { return Raft{}, nil }
		const clients, commits = 4, 5
		var all sync.WaitGroup
		for i := range clients {
			all.Go(func() {
				for range commits {
					time.Sleep(time.Duration(i) * time.Millisecond)
					want := txid.Add(1)
					if _, err := v.Write(t.Context(), 1, log, func(r *Record) bool { return r.Held["app"].End().TXID >= walstream.TXID(want) }); err != nil {
						t.Error(err)
					}
				}
			})
		}
		all.Wait()
		if took := time.Since(began); took > (commits+1)*1100*time.Millisecond || st.refused > 1 {
			t.Errorf("%d commits of each of %d clients took %v: %d writes, %d refused", commits, clients, took, st.accepted, st.refused)
		}

		st.after = 3 * time.Second
		time.Sleep(time.Minute) // Wait until the throttling that followed the store's earlier rate limit error has ended.
		for range 2 {
			begun := time.Now()
			if _, err := v.Write(t.Context(), 1, log, never); err != nil {
				t.Error(err)
			}
			if took := time.Since(begun); took > time.Second && took < st.after {
				t.Errorf("it was asked again after %v", took)
			}
		}
	})
}
