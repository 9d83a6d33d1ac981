package database

import (
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/sys/notify"
)

// Heartbeat dates the log positions that the primary announces to a follower.
type Heartbeat struct {
	Arrived time.Time // when this node received the heartbeat
	// Sampled is a local time at or before which the primary read its positions, or zero if none is known. It
	// precedes Arrived by as long as the heartbeat may have been queued.
	Sampled time.Time
	// Clock is a reading of the clock with which the primary timestamps commits, taken after it read its
	// positions. ClockAt is a local time at or before that reading. Either is zero if unknown.
	Clock, ClockAt time.Time
}

// LiveStream tracks the state of a follower's subscription to the primary's transactions. It tells a transaction
// that is lost from one that is still in transit, because pulling the latter would send it across the link twice.
// On a link that is more than half full, such duplicates delay the stream further, and the lag never recovers.
//
// All databases share one LiveStream. The zero value describes a working subscription. It is safe for concurrent
// use.
type LiveStream struct {
	// OnChange, if not nil, is called when the result of Paused changes. It must not block. Set it before use.
	OnChange func()

	queued atomic.Int64 // bytes in the inboxes of all databases

	mu        sync.Mutex
	down      bool
	activeAt  time.Time // when data last arrived
	delivered time.Time // commit time of the last message
	dated     Heartbeat // the last heartbeat whose ClockAt is known
	// suspected is the primary's clock in the last heartbeat whose transactions were considered lost because the
	// stream was silent, and silentSince is when that wait began. Both are zero once another message has arrived.
	suspected, silentSince time.Time
	// patience replaces minPatience until patientUntil, after a silence has turned out to be only a delay.
	patience     time.Duration
	patientUntil time.Time
	paused       map[string]int // number of active pause calls, by database
	pausing      notify.Notifier
}

const (
	// minPatience is how long a stream must be silent before announced transactions count as lost. It is a little
	// shorter than the heartbeat interval.
	minPatience = 150 * time.Millisecond
	maxPatience = 8 * time.Second
	// reorderMargin is how much later than one transaction another may be committed and still be published first.
	reorderMargin = 100 * time.Millisecond
)

// SetDown records whether the subscription is known to deliver nothing.
func (s *LiveStream) SetDown(down bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.down = down
}

// Watch returns conn, the connection of the subscription, with its reads recorded as activity. One message can take
// seconds to cross a slow link.
func (s *LiveStream) Watch(conn net.Conn) net.Conn {
	return &watchedConn{Conn: conn, onRead: func(int) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.activeAt = time.Now()
	}}
}

// watchedConn reports the size of each successful read to a callback.
type watchedConn struct {
	net.Conn
	onRead func(bytes int)
}

func (c *watchedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.onRead(n)
	}
	return n, err
}

// Delivered records the arrival of a transaction that the primary committed at the given time, by its clock.
func (s *LiveStream) Delivered(committed, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.suspected.IsZero() && !committed.After(s.suspected) {
		s.patience, s.patientUntil = min(2*now.Sub(s.silentSince), maxPatience), now.Add(time.Minute)
	}
	s.activeAt, s.delivered, s.suspected, s.silentSince = now, committed, time.Time{}, time.Time{}
}

// Heard records a heartbeat, which relates the primary's clock to the local one.
func (s *LiveStream) Heard(b Heartbeat) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !b.Clock.IsZero() && b.ClockAt.After(s.dated.ClockAt) {
		s.dated = b
	}
}

// localTime returns a local time at or before the moment at which the primary's clock read t. The result is at most
// now, and zero if no heartbeat has related the clocks.
func (s *LiveStream) localTime(t, now time.Time) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dated.ClockAt.IsZero() {
		return time.Time{}
	}
	return s.dated.ClockAt.Add(min(t.Sub(s.dated.Clock), now.Sub(s.dated.ClockAt)))
}

// carries reports whether the stream is expected to deliver the database's transactions.
func (s *LiveStream) carries(db string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.down && s.paused[db] == 0
}

// lost reports whether the stream will no longer deliver the transactions that heartbeat b announced. That is so if
// it has delivered a later commit of any database, or has been silent for too long.
func (s *LiveStream) lost(b Heartbeat, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.delivered.After(b.Clock.Add(reorderMargin)) {
		return true
	}
	patience := minPatience
	if now.Before(s.patientUntil) {
		patience = max(patience, s.patience)
	}
	if now.Sub(s.activeAt) < patience || now.Sub(b.Arrived) < patience {
		return false
	}
	if s.suspected = b.Clock; s.silentSince.IsZero() {
		s.silentSince = b.Arrived
	}
	return true
}

// pause asks that the database be left out of the subscription until resume is called.
func (s *LiveStream) pause(db string) (resume func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.paused == nil {
		s.paused = map[string]int{}
	}
	s.paused[db]++
	s.notifyLocked()
	s.pausing.Notify()
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.paused[db]--; s.paused[db] == 0 {
			delete(s.paused, db)
			s.notifyLocked()
		}
	}
}

func (s *LiveStream) notifyLocked() {
	if s.OnChange != nil {
		s.OnChange()
	}
}

// Paused returns the databases to leave out of the subscription, as keys with positive values.
func (s *LiveStream) Paused() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.paused)
}

// NextPause returns a channel that is closed when a database is next paused. The subscriber should then reconnect,
// which discards the messages that the NATS server still has queued for it.
func (s *LiveStream) NextPause() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pausing.Next()
}
