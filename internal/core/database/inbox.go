package database

import (
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/stream"
)

// Limits on the live messages that wait while a follower pulls earlier transactions. A database whose inbox is full
// is left out of the subscription until the inbox is empty, so that the link carries nothing that must be dropped.
// The primary retains deltas meanwhile, so a read replica pulls the omitted transactions at the cost of the stream.
// Messages that are already in transit are accepted up to one and a half times the limits.
const (
	inboxBytes    = 32 << 20
	allInboxBytes = 64 << 20
	// minInboxBytes is the size that an inbox may always reach, so that other databases cannot crowd it out.
	minInboxBytes = 1 << 20
	// arrivalOverhead approximates the memory for a message, apart from its pages.
	arrivalOverhead = 512
)

// lateAfter is how long an announced transaction may be in transit before a read replica checks whether it should
// skip the stream's backlog.
const lateAfter = time.Second

// arrival is a message that the primary pushed over NATS, with the time at which it was received.
type arrival struct {
	*stream.Message
	at time.Time
}

// inbox holds the live messages of one database until its follower applies them. It also tracks which transactions
// the live stream will not deliver. It is safe for concurrent use.
type inbox struct {
	db   string
	live *LiveStream
	work chan struct{} // signaled when a message is queued or a transaction is missed
	late chan struct{} // signaled when the stream delivers, but is far behind

	mu     sync.Mutex
	queue  []arrival
	bytes  int64
	resume func() // ends the pause of a full inbox; nil if there is none
	closed bool
	tip    walstream.Position // newest position that the primary has announced, other than in a queued message
	// missed is set if the transactions up to missedUntil must be pulled. A zero position means all.
	missed      bool
	missedUntil walstream.Position
	// awaited is an announced position that has not arrived yet, and awaitedIn is the heartbeat that announced it.
	awaited   walstream.Position
	awaitedIn Heartbeat
	lateAfter time.Duration // the age of awaited at which to signal late next
	// Decaying sums over recent messages, whose quotient is the stream's cost of a commit.
	recentBytes, recentCommits float64
}

func newInbox(db string, live *LiveStream) *inbox {
	return &inbox{db: db, live: live, work: make(chan struct{}, 1), late: make(chan struct{}, 1)}
}

// inboxFull reports whether an inbox exceeds the limits, given its size and the size of all inboxes.
func inboxFull(own, all int64) bool {
	return own > inboxBytes || all > allInboxBytes && own > minInboxBytes
}

// put queues a message. It reports whether the message is newer than every position announced so far.
func (b *inbox) put(m arrival) (newest bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	h, size := &m.Header, int64(m.Size()+arrivalOverhead)
	newest = h.Post.Compare(b.tip) > 0
	own, all := b.bytes+size, b.live.queued.Load()+size
	if b.closed {
		return newest
	}
	if inboxFull(own, all) && b.resume == nil {
		b.resume = b.live.pause(b.db)
	}
	if inboxFull(own*2/3, all*2/3) {
		b.announceLocked(h.Post)
		b.missLocked(b.tip)
		return newest
	}
	b.queue, b.bytes = append(b.queue, m), own
	b.live.queued.Add(size)
	if m.Size() > 0 {
		const decay = 31.0 / 32
		b.recentBytes = decay*b.recentBytes + float64(m.Size())
		b.recentCommits = decay*b.recentCommits + float64(walstream.CommitsBetween(h.Pre, h.Post))
	}
	notify.Signal(b.work)
	return newest
}

// first returns the oldest message, which stays queued until removeFirst.
func (b *inbox) first() (m arrival, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.queue) == 0 {
		return m, false
	}
	return b.queue[0], true
}

func (b *inbox) removeFirst() {
	b.mu.Lock()
	defer b.mu.Unlock()
	size := int64(b.queue[0].Size() + arrivalOverhead)
	b.queue[0] = arrival{}
	b.queue, b.bytes = b.queue[1:], b.bytes-size
	b.live.queued.Add(-size)
	if len(b.queue) == 0 {
		b.resumeLocked()
	}
	if len(b.queue) > 0 || b.missed {
		notify.Signal(b.work)
	}
}

func (b *inbox) len() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.queue)
}

// close drops all present and future messages.
func (b *inbox) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.live.queued.Add(-b.bytes)
	b.queue, b.bytes, b.closed = nil, 0, true
	b.resumeLocked()
}

func (b *inbox) resumeLocked() {
	if b.resume != nil {
		b.resume()
		b.resume = nil
	}
}

// announce records that the primary has reached pos.
func (b *inbox) announce(pos walstream.Position) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.announceLocked(pos)
}

func (b *inbox) announceLocked(pos walstream.Position) {
	if pos.Compare(b.tip) > 0 {
		b.tip = pos
	}
}

// missAll records that the stream will not deliver the transactions announced so far.
func (b *inbox) missAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.missLocked(b.tip)
}

func (b *inbox) missLocked(until walstream.Position) {
	if !b.missed || until.Compare(b.missedUntil) > 0 {
		b.missed, b.missedUntil = true, until
	}
	notify.Signal(b.work)
}

// takeMissed returns the position up to which transactions must be pulled, and whether there are any.
func (b *inbox) takeMissed() (until walstream.Position, missed bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	missed, b.missed = b.missed, false
	return b.missedUntil, missed
}

// receivedLocked returns the newest position that has arrived, given the end of the local log.
func (b *inbox) receivedLocked(logged walstream.Position) walstream.Position {
	if n := len(b.queue); n > 0 && b.queue[n-1].Header.Post.Compare(logged) > 0 {
		return b.queue[n-1].Header.Post
	}
	return logged
}

// heartbeat handles the announcement that the primary is at pos. It signals work if transactions will not arrive,
// and late if they are overdue. The local log ends at logged.
func (b *inbox) heartbeat(pos, logged walstream.Position, beat Heartbeat) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.announceLocked(pos)
	received := b.receivedLocked(logged)
	switch age := beat.Arrived.Sub(b.awaitedIn.Arrived); {
	case pos.Compare(received) <= 0, b.awaited.Compare(received) <= 0 && b.live.carries(b.db):
	case !b.live.carries(b.db):
		b.missLocked(pos)
	case b.live.lost(b.awaitedIn, beat.Arrived):
		b.missLocked(b.awaited)
	case age >= b.lateAfter:
		b.lateAfter = 2 * age
		notify.Signal(b.late)
		return
	default:
		return
	}
	b.awaited, b.awaitedIn, b.lateAfter = pos, beat, lateAfter
}

// gap returns the transactions that a follower at the position "after" must pull to reach "until". If until is zero,
// they end where the first useful message starts, or else at the end of the source's log.
func (b *inbox) gap(after, until walstream.Position) gap {
	b.mu.Lock()
	defer b.mu.Unlock()
	g := gap{after: after, until: until, last: until, missing: walstream.CommitsBetween(after, until)}
	at := until
	for _, m := range b.queue {
		h := &m.Header
		if h.Post.Compare(after) <= 0 || h.Post.Compare(at) <= 0 {
			g.single = g.single || h.Pre == after && h.Post == until
			continue
		}
		if g.until.IsZero() {
			g.until, g.last, g.missing, at = h.Pre, h.Pre, walstream.CommitsBetween(after, h.Pre), h.Pre
		}
		if h.Pre.Compare(at) > 0 {
			g.last, g.missing = h.Pre, g.missing+walstream.CommitsBetween(at, h.Pre)
		}
		if m.Kind == stream.Announced {
			if g.last = h.Post; h.Pre == g.until {
				g.until = h.Post // pull a series of large transactions with one request
			}
		}
		at = h.Post
	}
	if g.last.IsZero() {
		g.single = b.tip.Epoch > after.Epoch && b.tip.TXID == after.TXID // only the start of an epoch is missing
	} else {
		g.single = g.single && g.last == until || walstream.CommitsBetween(after, g.last) < 2
	}
	return g
}

// inTransit returns the newest position that has arrived, the number of announced commits after it, and the stream's
// recent cost of a commit in bytes.
func (b *inbox) inTransit(logged walstream.Position) (received walstream.Position, commits uint64, each float64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	received = b.receivedLocked(logged)
	return received, walstream.CommitsBetween(received, b.tip), b.recentBytes / max(b.recentCommits, 1)
}
