package changelog

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// State is the status of a [Feed] and its change log.
type State struct {
	At walstream.Position // position processed so far; zero if there is no change log yet
	// Err explains why row changes cannot be recorded at the moment, or is empty. The cause may be routine,
	// such as copying the database at startup.
	Err   string
	Bytes int64     // Size of the change log on disk.
	Since time.Time // approximate start of the retained history
}

// ErrStalled means that an error keeps a change log from recording transactions.
var ErrStalled = errors.New("the change log is stalled")

// stallGrace is how long recording must fail before it counts as stalled. Brief failures are routine, for example
// during a failover.
const stallGrace = 5 * time.Second

// stall describes consecutive failures to record transactions.
type stall struct {
	since time.Time
	err   error // the latest failure
}

// noteStall records a failure, and wakes the readers so that they can report it.
func (f *Feed) noteStall(err error) {
	now := &stall{time.Now(), err}
	if was := f.stall.Load(); was != nil {
		now.since = was.since
	}
	f.stall.Store(now)
	if f.store != nil {
		f.store.more.Notify()
	}
}

// Stalled returns an error that wraps [ErrStalled] if the feed cannot record transactions, and the time of the
// first failure.
func (f *Feed) Stalled() (since time.Time, err error) {
	s := f.stall.Load()
	if s == nil || time.Since(s.since) < cmp.Or(f.cfg.stallGrace, stallGrace) {
		return time.Time{}, nil
	}
	return s.since, fmt.Errorf("%w on this node: %v", ErrStalled, s.err)
}

// State returns the feed's current status.
func (f *Feed) State() State {
	var s State
	if published := f.state.Load(); published != nil {
		s = *published
	}
	select {
	case <-f.ready:
	default:
		return s
	}
	f.store.mu.Lock()
	defer f.store.mu.Unlock()
	for _, file := range f.store.segments {
		s.Bytes += file.size
	}
	s.Since = f.store.segments[0].created
	return s
}

// publishState stores the feed's position and err for State to return.
func (f *Feed) publishState(err error) {
	now := State{At: f.at}
	if err != nil {
		now.Err = err.Error()
	}
	if was := f.state.Load(); was == nil || *was != now {
		f.state.Store(&now)
	}
}
