package archiving

import (
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

// ConsultClocks lets the stores' clocks decide whether a jump of the primary's clock was a correction, until ctx is done.
// Retention reads those clocks too, but rarely on an idle host.
func (a *Archives) ConsultClocks(ctx context.Context) error {
	var all sync.WaitGroup
	for _, dest := range a.destinations {
		all.Go(func() { a.Clock.Consult(ctx, dest.readClock) })
	}
	all.Wait()
	return nil
}

// readClock returns the store's time, or zero for a directory. The name is the one that the archiver passes to
// checkClocks, so that the store counts once.
func (s *destination) readClock(ctx context.Context) (name string, now time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	st, err := s.deletableStore(ctx)
	if err != nil {
		return "", time.Time{}, err
	}
	now, err = store.Now(ctx, st)
	return st.URL(), now, err
}
