package probe_test

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/internal/probe"
	"github.com/lsnode/lsnode/archive/store"
)

// fakeDir simulates a directory of segment files, each named after its last TXID. The directory's modification
// time is truncated to whole seconds.
type fakeDir struct {
	ends      []int
	published []time.Time
}

func (d *fakeDir) add(length int) {
	d.ends, d.published = append(d.ends, d.ends[len(d.ends)-1]+length), append(d.published, time.Now())
}

func (d *fakeDir) ModTime() (time.Time, error) {
	return d.published[len(d.published)-1].Truncate(time.Second), nil
}

// Existing returns at most one object, because only one segment starts at a given TXID.
func (d *fakeDir) Existing(keys []string) ([]store.Object, error) {
	for _, key := range keys {
		if end, _ := strconv.Atoi(key); slices.Contains(d.ends, end) {
			return []store.Object{{Key: key}}, nil
		}
	}
	return nil, nil
}

// TestCompleteOnlyOnEvidence polls a growing directory. After each poll, Tail.Finish claims that all files
// created before a certain time have been found. That claim must be true, and the time must be recent.
func TestCompleteOnlyOnEvidence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const guesses, seed, polls = 8, 1, 2000
		rng := rand.New(rand.NewPCG(seed, 0))
		d := &fakeDir{ends: []int{1}, published: []time.Time{time.Now()}}
		next := func(key string) (keys []string) {
			end, _ := strconv.Atoi(key)
			for n := range guesses {
				keys = append(keys, strconv.Itoa(end+1+n))
			}
			return keys
		}
		var tail probe.Tail
		known, listings, hidden := 0, 0, 0 // known is the index in d.ends of the newest segment found so far
		for i := range polls {
			if busy := i%200 < 150; busy && rng.IntN(2) == 0 {
				for range 1 + rng.IntN(2) {
					// Add a segment with a random number of transactions. That number determines the file's
					// name, and the reader tries only the names for small numbers. Occasionally use a larger
					// number, so that the reader must list the directory to find the file.
					d.add(1 + rng.IntN(guesses+1))
				}
			}
			time.Sleep(200 * time.Millisecond)
			began, before := time.Now(), known
			tail.Allow(t.Context(), probe.Request{Last: strconv.Itoa(d.ends[known]), Guesses: guesses, Next: next})
			if found, ok, _ := tail.Find(d, 1000); ok {
				known += len(found) - 1
			} else {
				known, listings = len(d.ends)-1, listings+1
			}
			complete := tail.Finish(began, known > before, false)
			if known+1 < len(d.ends) {
				if hidden++; d.published[known+1].Before(complete) {
					t.Fatalf("seed %d, poll %d: complete as of %s without a segment of %s", seed, i, complete, d.published[known+1])
				}
			}
			if lag := time.Since(complete); lag > probe.MaxIdle+time.Second {
				t.Fatalf("seed %d, poll %d: nothing confirmed for %s", seed, i, lag)
			}
		}
		if hidden == 0 || listings > polls/5 {
			t.Errorf("seed %d: %d polls lacked a segment, %d listed the directory", seed, hidden, listings)
		}
	})
}
