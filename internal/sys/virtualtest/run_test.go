package virtualtest

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestWatchdogNamesTheMutexThatStopsTime(t *testing.T) {
	var mu sync.Mutex
	mu.Lock()
	bubble, named := make(chan string, 1), false
	go func() {
		defer mu.Unlock()
		id := <-bubble
		ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
		defer cancel()
		named = testenv.Poll(ctx, func() bool { return strings.Contains(mutexWaiters(stacks(true), id), t.Name()) })
	}()
	Run(t, func(t *testing.T) {
		id := bubbleOf(stacks(false))
		if waiters := mutexWaiters(stacks(true), id); waiters != "" {
			t.Errorf("a running test counts as stopped:\n%s", waiters)
		}
		bubble <- id
		mu.Lock()
		defer mu.Unlock()
		if !named {
			t.Error("the waiting goroutine was not found")
		}
	})
}
