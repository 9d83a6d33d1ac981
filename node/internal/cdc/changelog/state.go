package changelog

import (
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// State says how a feed does.
type State struct {
	At    walstream.Position // up to which there are events; zero: there is no list yet
	Err   string             // why it stands still; "": it doesn't
	Bytes int64              // of the list
	Since time.Time          // how far back it goes, roughly
}

// State returns how the feed does now.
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

// tell takes what is to be told.
func (f *Feed) tell(err error) {
	now := State{At: f.at}
	if err != nil {
		now.Err = err.Error()
	}
	if was := f.state.Load(); was == nil || *was != now {
		f.state.Store(&now)
	}
}
