package changelog

import (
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
