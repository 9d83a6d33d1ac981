package filewatch

import (
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

const (
	pulseInterval = time.Second
	// maxPulseGap is the longest time between two pulses that does not count as a stall.
	maxPulseGap = 3 * time.Second
)

// stallDetector notices that the process has not run for some seconds, as after SIGSTOP. An inotify event has no time, so
// it does not show that it has waited in the queue.
type stallDetector struct {
	mu        sync.Mutex
	lastPulse time.Time // zero before the first pulse
	stallEnd  time.Time
}

// run pulses until done is closed.
func (s *stallDetector) run(done <-chan struct{}) {
	for {
		s.pulse(time.Now())
		select {
		case <-done:
			return
		case <-time.After(coalesce.Later(pulseInterval)):
		}
	}
}

// pulse records that the process is running, and returns the end of the last stall, or zero.
func (s *stallDetector) pulse(now time.Time) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.lastPulse.IsZero() && now.Sub(s.lastPulse) > maxPulseGap {
		s.stallEnd = now
	}
	s.lastPulse = now
	return s.stallEnd
}

// LastStall returns when the process last resumed after a stall of some seconds, or zero if it has had none. A
// notification that arrives at about that time may be for a much older write.
func (w *Watcher) LastStall() time.Time { return w.stalls.pulse(time.Now()) }
