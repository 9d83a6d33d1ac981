package changelog

import (
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// State is the status of a feed.
type State struct {
	At    walstream.Position // position processed so far; zero if there is no change log yet
	Err   string             // why the feed is stalled; empty if it is not
	Bytes int64              // size of the change log
	Since time.Time          // approximate start of the retained history
}

// State returns the feed's current status.
func (f *Feed) State() State {
	var s State
	if told := f.state.Load(); told != nil {
		s = *told
	}
	select {
	case <-f.began:
	default:
		return s
	}
	f.list.mu.Lock()
	defer f.list.mu.Unlock()
	for _, file := range f.list.files {
		s.Bytes += file.size
	}
	s.Since = f.list.files[0].made
	return s
}

// publishState stores the feed's position and err for State to return.
func (f *Feed) tell(err error) {
	now := State{At: f.at}
	if err != nil {
		now.Err = err.Error()
	}
	if was := f.state.Load(); was == nil || *was != now {
		f.state.Store(&now)
	}
}
