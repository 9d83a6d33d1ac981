package batch

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestServeThoseWhoCameBefore(t *testing.T) {
	var s Group[int]
	var mu sync.Mutex
	begun := 0
	hold := make(chan struct{})
	work := func() (int, error) {
		mu.Lock()
		begun++
		now := begun
		mu.Unlock()
		if now == 1 {
			<-hold
		}
		return now, nil
	}
	var wg sync.WaitGroup
	wg.Go(func() { _, _ = s.Do(context.Background(), work) })
	for {
		mu.Lock()
		n := begun
		mu.Unlock()
		if n == 1 {
			break
		}
		time.Sleep(time.Millisecond)
	}
	// These callers arrive after the first execution of the work function has started, so they must not receive
	// its result.
	for range 10 {
		wg.Go(func() {
			if run, err := s.Do(context.Background(), work); run < 2 || err != nil {
				t.Errorf("served by run %d, %v", run, err)
			}
		})
	}
	for {
		s.mu.Lock()
		joined := s.next != nil
		s.mu.Unlock()
		if joined {
			break
		}
		time.Sleep(time.Millisecond)
	}
	close(hold)
	wg.Wait()
	if begun < 2 || begun > 11 {
		t.Errorf("%d runs", begun)
	}
}

func TestOverlap(t *testing.T) { synctest.Test(t, testOverlap) }

func testOverlap(t *testing.T) {
	s := Group[int]{Overlap: 5 * time.Millisecond}
	hold := make(chan struct{})
	begun := make(chan struct{})
	var first sync.WaitGroup
	first.Go(func() {
		_, _ = s.Do(context.Background(), func() (int, error) { close(begun); <-hold; return 1, nil })
	})
	<-begun
	if got, err := s.Do(context.Background(), func() (int, error) { return 2, nil }); got != 2 || err != nil {
		t.Errorf("got %d, %v beside a run that takes long", got, err)
	}
	close(hold)
	first.Wait()
}

// Several goroutines call Do in a loop. With the Gather option, each batch waits briefly for more callers, so
// most of the goroutines share one execution of the work function. Without the option, some of them miss each
// batch, and the function runs more often.
func TestGather(t *testing.T) { synctest.Test(t, testGather) }

func testGather(t *testing.T) {
	const callers, times = 4, 50
	for _, gather := range []bool{true, false} {
		s := Group[int]{Gather: gather}
		runs := 0 // runs do not overlap, so no lock is needed
		var all sync.WaitGroup
		for range callers {
			all.Go(func() {
				for range times {
					_, _ = s.Do(context.Background(), func() (int, error) {
						runs++
						time.Sleep(5 * time.Millisecond)
						return 0, nil
					})
				}
			})
		}
		all.Wait()
		if few := runs < times*3/2; few != gather {
			t.Errorf("gather %t: %d runs for %d callers with %d calls each", gather, runs, callers, times)
		}
	}
}

// The Gather option delays each batch to collect more calls. If those delays repeatedly collect nothing, the
// Group must back off and skip more and more of them.
func TestGatherInVain(t *testing.T) { synctest.Test(t, testGatherInVain) }

func testGatherInVain(t *testing.T) {
	s := Group[int]{Gather: true}
	joined := func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.next != nil
	}
	var calls sync.WaitGroup
	var call func(left int)
	call = func(left int) {
		_, _ = s.Do(context.Background(), func() (int, error) {
			if left == 0 {
				return 0, nil
			}
			// Make the next batch wait in vain. Start a second Do call while this call is still running. The
			// Gather option then delays the second call in case this goroutine calls Do again, which never
			// happens.
			calls.Go(func() { call(left - 1) })
			for !joined() {
				time.Sleep(time.Millisecond)
			}
			return 0, nil
		})
	}
	call(200)
	calls.Wait()
	if s.failedGathers != maxFailedGathers {
		t.Errorf("after %d runs that waited in vain it was still tried", s.failedGathers)
	}
}

// After a very slow batch, the next batch waits no longer than maxGather for more callers.
func TestGatherIsBounded(t *testing.T) { synctest.Test(t, testGatherIsBounded) }

func testGatherIsBounded(t *testing.T) {
	s := Group[int]{Gather: true}
	begun := make(chan struct{})
	var first sync.WaitGroup
	first.Go(func() {
		_, _ = s.Do(context.Background(), func() (int, error) {
			close(begun)
			time.Sleep(time.Second)
			return 0, nil
		})
	})
	<-begun
	start := time.Now()
	// The Gather option delays this Do call so that other callers can share its work. The delay grows with the
	// duration of the previous call, which takes a second here. Check that maxGather caps the delay.
	_, _ = s.Do(context.Background(), func() (int, error) { return 0, nil })
	if took := time.Since(start); took > time.Second+maxGather {
		t.Errorf("took %v: it waited for the other one as long as that had taken", took)
	}
	first.Wait()
}
