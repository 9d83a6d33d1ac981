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
	// pending is how many of the concurrent writes have not reached the barrier yet.
	pending  atomic.Int32
	released chan struct{}
}

type barrierKey struct{}

// withBarrier returns a context that makes the given number of concurrent writes overlap. Each write that uses
// the context pauses partway through its upload until the others have got as far. The store must cooperate by
// calling [PartSent] at that point.
func withBarrier(ctx context.Context, writes int) context.Context {
	m := &barrier{released: make(chan struct{})}
	m.pending.Store(int32(writes))
	return context.WithValue(ctx, barrierKey{}, m)
}

// InParts reports whether ctx belongs to [CheckRace], which needs two uploads to overlap in time. If so, the
// store should send the body in two parts and call [PartSent] between them.
func InParts(ctx context.Context) bool { return ctx.Value(barrierKey{}) != nil }

// PartSent pauses an upload partway, so that the concurrent writes of [CheckRace] overlap. A store calls it
// after sending the first part of the body. It blocks until the competing write has got as far, a timeout
// expires, or ctx is canceled. It returns immediately if ctx does not come from CheckRace.
func PartSent(ctx context.Context) {
	m, _ := ctx.Value(barrierKey{}).(*barrier)
	if m == nil {
		return
	}
	switch pending := m.pending.Add(-1); {
	// The barrier has already opened. This is a retried upload, which need not wait.
	case pending < 0:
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
	// barrierDelay is how long the racing writes stay paused once all have sent part of their body. It gives
	// the server time to evaluate each write's If-Match or If-None-Match header before any write completes.
	barrierDelay = 50 * time.Millisecond
	// barrierTimeout limits how long an upload in [CheckRace] pauses halfway to let the competing upload catch
	// up. The competitor may never get that far, because the server can reject it before its body is sent.
	barrierTimeout = time.Second
	// races is how many times CheckRace runs its test with two concurrent writers, because a faulty server may
	// pass once by chance.
	races = 3
	// raceTries limits the attempts at a race in which the store throttles both writes.
	raceTries = 4
	// raceBodySize is the size of each upload in [CheckRace]. That check makes two uploads overlap by pausing
	// both halfway. The body must be large enough for its first half to reach the server instead of waiting in
	// a send buffer.
	raceBodySize = 64 << 10
)

// CheckRace verifies that s accepts only one of two concurrent writes that replace the same version. Some
// servers evaluate the condition before reading the body and never recheck it; for those the error wraps
// [ErrUnconditional]. CheckRace costs about fifteen requests. It does nothing if s.Directory() is true.
func CheckRace(ctx context.Context, s Store) error {
	if s.Directory() {
		return nil
	}
	// Delete leftovers of earlier checks. This must precede the conditional writes below, which need special
	// headers on Google Cloud Storage. The S3 client may not know that the server is Google's until it sees a
	// response, and the cleanup's listing provides one.
	if err := sweepProbes(ctx, s); err != nil {
		return fmt.Errorf("probe %s: %w", s.URL(), err)
	}
	began := time.Now().UTC().Format(probeTime)
	var keys []string
	errs := make([]error, races)
	var all sync.WaitGroup
	for i := range races {
		// Use a separate key per race: some stores allow only one write per second to a key.
		key := CheckKeyPrefix + began + "-" + rand.Text()
		keys = append(keys, key)
		all.Go(func() { errs[i] = race(ctx, s, key) })
	}
	all.Wait()
	after, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	if err := errors.Join(append(errs, deleteIfAllowed(after, s, keys...))...); err != nil {
		return fmt.Errorf("probe %s with two concurrent writers: %w", s.URL(), adviseEmulation(s, err))
	}
	return nil
}

// race makes two writers race to create an object, and then race to replace it.
func race(ctx context.Context, s Store, key string) error {
	version := ""
	for _, condition := range []string{"If-None-Match: *", "If-Match and one ETag"} {
		versions, errs := replaceTwice(ctx, s, key, version)
		// The two concurrent writes test that the store accepts only one. If the store throttled both, nothing
		// was tested, so try again after a pause.
		for try := 1; isBusy(errs[0]) && isBusy(errs[1]); try++ {
			if try == raceTries {
				return fmt.Errorf("the store throttled all concurrent PUTs with %s, so nothing was tested: %w", condition, errs[0])
			}
			// Pause waits one to two seconds, long enough for a store that allows one write per second.
			if err := Pause(ctx, 2*time.Second); err != nil {
				return err
			}
			versions, errs = replaceTwice(ctx, s, key, version)
		}
		if errs[0] == nil && errs[1] == nil {
			return fmt.Errorf("two concurrent PUTs with %s both succeeded (a known bug in Versity S3 Gateway before 1.8.0): %w",
				condition, ErrUnconditional)
		}
		for _, err := range errs {
			switch {
			case err == nil || errors.Is(err, ErrChanged):
			// The store may allow only one write per second to a key, so wait before the next write.
			case isBusy(err):
				time.Sleep(time.Second)
			default:
				return err
			}
		}
		// Neither of the two concurrent writes returned the object's new version, for example because a
		// response was lost. Ask the store for the version.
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

// isBusy reports whether the store throttled a request.
func isBusy(err error) bool {
	_, busy := errors.AsType[*BusyError](err)
	return busy
}

// replaceTwice sends two overlapping writes that both replace the given version, and returns their results.
func replaceTwice(ctx context.Context, s Store, key, version string) (versions [2]string, errs [2]error) {
	both := withBarrier(ctx, 2)
	var all sync.WaitGroup
	for i := range errs {
		content := make([]byte, raceBodySize)
		rand.Read(content) // never returns an error
		all.Go(func() { versions[i], errs[i] = s.Replace(both, key, version, content, nil) })
	}
	all.Wait()
	return versions, errs
}
