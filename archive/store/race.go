package store

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// barrier makes concurrent writes wait for each other after each has sent part of its body.
type barrier struct {
	pending  atomic.Int32 // Number of writes that have not called PartSent yet.
	released chan struct{}
}

type barrierKey struct{}

// withBarrier returns a context that forces the given number of writes to overlap, provided that the store
// calls [PartSent].
func withBarrier(ctx context.Context, writes int) context.Context {
	m := &barrier{released: make(chan struct{})}
	m.pending.Store(int32(writes))
	return context.WithValue(ctx, barrierKey{}, m)
}

// InParts reports whether ctx belongs to a write by [CheckRace]. The store should then send the body in two
// parts and call [PartSent] between them, so that the racing writes overlap.
func InParts(ctx context.Context) bool { return ctx.Value(barrierKey{}) != nil }

// PartSent blocks until the other writes that share ctx have also sent the first part of their bodies,
// barrierTimeout expires, or ctx is canceled. It returns immediately if ctx does not come from [CheckRace].
func PartSent(ctx context.Context) {
	m, _ := ctx.Value(barrierKey{}).(*barrier)
	if m == nil {
		return
	}
	switch pending := m.pending.Add(-1); {
	case pending < 0: // All expected writes have already arrived, so this is a retry. It need not wait.
		return
	case pending == 0:
		close(m.released)
	}
	select {
	case <-m.released:
		time.Sleep(barrierDelay)
	case <-time.After(barrierTimeout):
	case <-ctx.Done():
	}
}

const (
	// barrierDelay gives the server time to evaluate the conditions of all writes in flight.
	barrierDelay = 50 * time.Millisecond
	// barrierTimeout limits how long PartSent waits for the other racing writes. They may never call PartSent
	// if the server rejected them before they sent their bodies.
	barrierTimeout = time.Second
	// races is how many times CheckRace runs its test with two concurrent writers, because a faulty server may
	// pass once by chance.
	races = 3
	// raceBodySize is the size of each write. A smaller body could sit in buffers and not reach the server in
	// two parts.
	raceBodySize = 64 << 10
)

// CheckRace verifies that s accepts only one of two concurrent writes that replace the same version. Some
// servers evaluate the condition before reading the body and never recheck it; for those the error wraps
// [ErrUnconditional]. CheckRace costs about fifteen requests. It does nothing if s.Directory() is true.
func CheckRace(ctx context.Context, s Store) error {
	if s.Directory() {
		return nil
	}
	began := time.Now().UTC().Format(probeTime)
	var keys []string
	errs := make([]error, races)
	var all sync.WaitGroup
	for i := range races {
		// Use a separate key per race: some stores allow only one write per second to a key.
		key := probePrefix + began + "-" + rand.Text()
		keys = append(keys, key)
		all.Go(func() { errs[i] = race(ctx, s, key) })
	}
	all.Wait()
	after, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	if err := errors.Join(append(errs, deleteIfAllowed(after, s, keys...))...); err != nil {
		return fmt.Errorf("probe %s with two concurrent writers: %w", s.URL(), err)
	}
	return nil
}

// race makes two writers race to create an object, and then race to replace it.
func race(ctx context.Context, s Store, key string) error {
	version := ""
	for _, condition := range []string{"If-None-Match: *", "If-Match and one ETag"} {
		both := withBarrier(ctx, 2)
		var versions [2]string
		var errs [2]error
		var all sync.WaitGroup
		for i := range errs {
			content := make([]byte, raceBodySize)
			rand.Read(content) // never returns an error
			all.Go(func() { versions[i], errs[i] = s.Replace(both, key, version, content, nil) })
		}
		all.Wait()
		if errs[0] == nil && errs[1] == nil {
			return fmt.Errorf("two concurrent PUTs with %s both succeeded (a known bug in Versity S3 Gateway before 1.8.0): %w",
				condition, ErrUnconditional)
		}
		for _, err := range errs {
			switch busy := new(BusyError); {
			case err == nil || errors.Is(err, ErrChanged):
			// The store may allow only one write per second to a key, so wait before the next write.
			case errors.As(err, &busy):
				time.Sleep(time.Second)
			default:
				return err
			}
		}
		// Neither write returned a version, for example because the winner's response was lost. Ask the store
		// for the current version.
		if version = versions[0] + versions[1]; version == "" {
			o, err := s.Stat(ctx, key)
			if err != nil {
				return err
			}
			version = o.Version
		}
	}
	return nil
}
