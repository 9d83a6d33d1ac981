// Package background runs loops until their owner ends them.
package background

import (
	"context"
	"sync"
)

// Run runs each loop in its own goroutine. The returned function cancels the loops and waits for
// them to return.
func Run(loops ...func(context.Context)) (end func()) {
	ctx, stop := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, loop := range loops {
		wg.Go(func() { loop(ctx) })
	}
	return func() {
		stop()
		wg.Wait()
	}
}
