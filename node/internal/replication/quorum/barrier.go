package quorum

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/walstream"
)

// Barrier tracks, for one term, which positions each voter has on disk, and lets callers wait until a
// position is durable on a quorum. It is safe for concurrent use.
//
// Requests are batched across databases. At most one request per voter is in flight, and positions wanted
// in the meantime go into the next one. Because one sync is usually followed by more, a request also asks
// the voter to stream further acknowledgements as its log grows, which saves a round trip for each.
//
// Only as many voters are asked as a quorum needs, since extra fsyncs cost time and add nothing. If a
// waiter is delayed by more than lateAfter, the other voters are asked too.
type Barrier struct {
	epoch walstream.Epoch
	self  string
	// Returns the current voters. The bool is false once the list can no longer be trusted for this term,
	// because a later Raft leader may have changed it.
	voters  func() ([]string, bool)
	request RequestFunc
	// DataVoters filters a list of voters down to those that store databases. Only those are asked for a
	// quorum.
	DataVoters func(voters []string) []string
	// Replicated reports whether a database is currently registered. The barrier requests no positions of an
	// unregistered database, even if it confirmed some earlier.
	Replicated func(db string) bool
	// Await blocks until a voter can accept a request. Positions that callers need in the meantime are batched
	// into that request. If Await is nil, every voter is always ready.
	Await func(ctx context.Context, voter string) error
	// CheckReachable returns an error if it is known that a position cannot reach a quorum, so that Wait can
	// fail early. It receives the voters that already have the position, and all voters. Wait calls it only
	// after waiting for lateAfter.
	CheckReachable func(have, voters []string) error

	mu     sync.Mutex
	wanted map[string]walstream.Position // Highest position by database that a caller needs on a quorum. Guarded by mu.
	wants  uint64                        // Number of times that a position in the wanted map has advanced. Guarded by mu.
	// Nodes that must have a position on disk in addition to the quorum, each with the number of
	// [Barrier.Expect] calls that require it. Guarded by mu.
	required map[string]int
	// Positions known to be on disk, by node and database. Guarded by mu.
	durable map[string]map[string]walstream.Position
	// highest position that Wait has confirmed, by database; guarded by mu
	acked    map[string]walstream.Position
	inFlight map[string]bool // nodes with a running requestLoop; guarded by mu
	// For each voter, the last time that a sync took longer than lateAfter and completed without that voter.
	// Such voters are asked last. Guarded by mu.
	late        map[string]time.Time
	askAllUntil time.Time     // all voters are asked until this time; guarded by mu
	changed     chan struct{} // closed and replaced to wake the waiters; guarded by mu
	cached      *Majority     // last result of Majority; guarded by mu
	waiting     int           // number of Want calls whose release function has not been called; guarded by mu
	closed      bool          // Set by Close, after which no requestLoop is started. Guarded by mu.
	calls       sync.WaitGroup
}

// RequestFunc asks a voter to make the given positions durable, and passes each response to the callback. It
// returns after the last response.
//
// The voter first responds once it has all the positions on disk. For a limited time it then responds again
// whenever its log grows, at most as many times as the int argument says. A voter that has promised a higher
// epoch to a candidate rejects the request.
type RequestFunc func(ctx context.Context, voter string, positions map[string]walstream.Position, more int,
	has func(map[string]walstream.Position)) error

// HostRequester returns a [RequestFunc] that sends its requests by RPC, on behalf of the primary of the given
// epoch. It works for voters that are hosts, but not for the archive when that acts as a voter.
func HostRequester(c Caller, epoch walstream.Epoch) RequestFunc {
	return func(ctx context.Context, voter string, await map[string]walstream.Position, more int,
		onDurable func(map[string]walstream.Position)) error {
		_, err := Query(ctx, c, voter, Request{Epoch: uint64(epoch), Await: await, More: more},
			func(a Response) { onDurable(a.Positions) })
		return err
	}
}

// NewBarrier returns the barrier for one term. self is the primary's node ID.
func NewBarrier(epoch walstream.Epoch, self string, voters func() ([]string, bool), request RequestFunc) *Barrier {
	return &Barrier{
		epoch: epoch, self: self, voters: voters, request: request,
		DataVoters: func(voters []string) []string { return voters }, Replicated: func(string) bool { return true },
		CheckReachable: func([]string, []string) error { return nil },
		wanted:         map[string]walstream.Position{}, required: map[string]int{},
		durable: map[string]map[string]walstream.Position{},
		acked:   map[string]walstream.Position{}, inFlight: map[string]bool{}, late: map[string]time.Time{},
		changed: make(chan struct{}), cached: &Majority{},
	}
}

// MarkDurable records that a node has positions on disk, and reports whether any of them advanced. It
// ignores positions of other epochs, because a failover can still discard an earlier primary's transactions
// even if a quorum has them.
func (b *Barrier) MarkDurable(node string, positions map[string]walstream.Position) (grown bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	have := b.durable[node]
	if have == nil {
		have = map[string]walstream.Position{}
		b.durable[node] = have
	}
	for db, pos := range positions {
		if pos.Epoch == b.epoch && pos.Compare(have[db]) > 0 {
			have[db], grown = pos, true
		}
	}
	if grown {
		b.notifyLocked()
	}
	return grown
}

// holdersLocked returns the voters that have pos of a database on disk.
func (b *Barrier) holdersLocked(db string, pos walstream.Position, voters []string) []string {
	var nodes []string
	for _, id := range voters {
		if have := b.durable[id][db]; have.Epoch == pos.Epoch && have.TXID >= pos.TXID {
			nodes = append(nodes, id)
		}
	}
	return nodes
}

// Holders returns the voters that are known to have pos on disk.
func (b *Barrier) Holders(db string, pos walstream.Position) []string {
	voters, _ := b.voters()
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.holdersLocked(db, pos, voters)
}

// Want starts asking the voters to make pos durable, without blocking. Requests are retried until release
// is called or the term context is canceled.
func (b *Barrier) Want(term context.Context, db string, pos walstream.Position) (release func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if pos.Compare(b.wanted[db]) > 0 {
		b.wanted[db] = pos
		b.wants++
	}
	b.waiting++
	if voters, ok := b.voters(); ok {
		b.requestLocked(term, b.chosenLocked(voters))
	}
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.waiting--
	}
}

// Wait blocks until pos is durable on a quorum that includes this node, and on all nodes passed to
// [Barrier.Expect]. It returns the voters that have pos. It fails if the term ends, CheckReachable returns
// an error, or ctx is done. Canceling ctx ends only the wait; canceling the term context also stops the
// requests.
func (b *Barrier) Wait(ctx, term context.Context, db string, pos walstream.Position) ([]string, error) {
	defer b.Want(term, db, pos)()
	lateTicker := time.NewTicker(lateAfter)
	defer lateTicker.Stop()
	b.mu.Lock()
	defer b.mu.Unlock()
	late := false
	for {
		voters, ok := b.voters()
		if !ok {
			return nil, dbfile.ErrDeposed
		}
		nodes := b.holdersLocked(db, pos, voters)
		required := slices.Collect(maps.Keys(b.required))
		if len(nodes) > len(voters)/2 && slices.Contains(nodes, b.self) &&
			len(b.holdersLocked(db, pos, required)) == len(required) {
			if pos.Compare(b.acked[db]) > 0 {
				b.acked[db] = pos
			}
			for _, id := range voters {
				if late && !slices.Contains(nodes, id) {
					b.late[id] = time.Now()
				}
			}
			return nodes, nil
		}
		if late {
			if err := b.CheckReachable(nodes, voters); err != nil {
				return nodes, err
			}
			b.askAllLocked(2 * lateAfter)
		}
		b.requestLocked(term, append(required, b.chosenLocked(voters)...))
		changed := b.changed
		b.mu.Unlock()
		var err error
		select {
		case <-changed:
		case <-lateTicker.C:
			late = true
		case <-ctx.Done():
			err = ctx.Err()
		case <-term.Done():
			err = dbfile.ErrDeposed
		}
		b.mu.Lock()
		if err != nil {
			return nodes, err
		}
	}
}

// Expect makes every Wait also require the given nodes, whether or not they are voters, until release is
// called. It immediately requests the positions wanted so far from them. Canceling term stops the requests.
func (b *Barrier) Expect(term context.Context, nodes []string) (release func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, id := range nodes {
		b.required[id]++
	}
	b.requestLocked(term, nodes)
	return sync.OnceFunc(func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, id := range nodes {
			if b.required[id]--; b.required[id] == 0 {
				delete(b.required, id)
			}
		}
		b.notifyLocked() // waiters no longer need these nodes
	})
}

// notifyLocked wakes all waiters so that they check their condition again.
func (b *Barrier) notifyLocked() {
	close(b.changed)
	b.changed = make(chan struct{})
}

// Close prevents new requests and waits for those in flight. The term's context must already be done.
func (b *Barrier) Close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	b.calls.Wait()
}

const (
	// lateAfter is how long a sync waits for the voters that it asked first before it also asks the others. It
	// exceeds the usual time for an fsync and a round trip on a local network.
	lateAfter = 5 * time.Millisecond
	// catchUpWindow is how long all voters are asked after [Barrier.Holds] has found a node behind.
	catchUpWindow = time.Second
)

// chosenLocked returns the voters to ask for acknowledgements. These are normally just enough hosts for a
// quorum, preferring those that have not been slow recently. It returns all voters that store databases while
// b.askAllUntil is in the future, or if no other host stores databases.
func (b *Barrier) chosenLocked(voters []string) []string {
	dataVoters := b.DataVoters(voters)
	if time.Now().Before(b.askAllUntil) {
		return dataVoters
	}
	others := slices.DeleteFunc(slices.Clone(dataVoters), func(id string) bool { return id == b.self || archivevoter.Is(id) })
	if len(others) == 0 {
		return dataVoters
	}
	slices.SortStableFunc(others, func(x, y string) int { return b.late[x].Compare(b.late[y]) })
	return others[:min(len(others), len(voters)/2)]
}

// askAllLocked makes chosenLocked return all voters that store databases, for at least the given duration.
func (b *Barrier) askAllLocked(within time.Duration) {
	if until := time.Now().Add(within); until.After(b.askAllUntil) {
		b.askAllUntil = until
	}
}

// requestLocked starts a requestLoop for each given node that lacks a position that callers need. It skips
// this node and nodes whose loop is already running, and does nothing after Close.
func (b *Barrier) requestLocked(ctx context.Context, nodes []string) {
	if b.closed {
		return
	}
	for _, id := range nodes {
		if id == b.self || b.inFlight[id] || len(b.missingLocked(id)) == 0 {
			continue
		}
		b.inFlight[id] = true
		b.calls.Go(func() { b.requestLoop(ctx, id) })
	}
}

// missingLocked returns the wanted positions of registered databases that a node is not known to have.
func (b *Barrier) missingLocked(id string) map[string]walstream.Position {
	missing := map[string]walstream.Position{}
	for db, pos := range b.wanted {
		if pos.Compare(b.durable[id][db]) > 0 && b.Replicated(db) {
			missing[db] = pos
		}
	}
	return missing
}

// neededLocked reports whether to send another request to a node. The two flags say whether the node lacks
// a wanted position, and whether callers asked for new positions during the previous request.
func (b *Barrier) neededLocked(id string, lacks, recent bool) bool {
	if b.required[id] > 0 {
		return lacks || recent
	}
	voters, _ := b.voters()
	return (lacks && b.waiting > 0 || recent) && slices.Contains(b.chosenLocked(voters), id)
}

// requestLoop sends requests to a node while a waiter needs a position that the node lacks, or while callers
// keep asking for new positions. Each request also asks the node to stream further acknowledgements. Their
// number grows with the number of new positions that callers asked for during the previous request.
func (b *Barrier) requestLoop(ctx context.Context, id string) {
	wait, recent := backoff.MinDelay, uint64(1)
	for {
		b.mu.Lock()
		if !b.neededLocked(id, len(b.missingLocked(id)) > 0, recent > 0) || ctx.Err() != nil {
			b.inFlight[id] = false
			b.mu.Unlock()
			return
		}
		b.mu.Unlock()
		var err error
		if b.Await != nil {
			waiting, cancel := context.WithTimeout(ctx, requestTimeout)
			err = b.Await(waiting, id)
			cancel()
		}
		b.mu.Lock()
		missing, wants := b.missingLocked(id), b.wants
		b.mu.Unlock()
		call, cancel := context.WithTimeout(ctx, requestTimeout)
		var grown atomic.Bool
		if err == nil {
			err = b.request(call, id, missing, int(min(2*recent, maxStreamedAcks)), func(have map[string]walstream.Position) {
				if b.MarkDurable(id, have) {
					grown.Store(true)
				}
			})
		}
		switch {
		case err == nil:
			wait = backoff.MinDelay
			b.MarkDurable(id, missing)
		// The request failed, but some databases advanced. Retry without a backoff, which would delay them.
		case grown.Load():
			wait = backoff.MinDelay
		case call.Err() == nil:
			if wait = backoff.Wait(ctx, wait); archivevoter.Is(id) {
				wait = min(wait, maxArchiveBackoff)
			}
		}
		cancel()
		b.mu.Lock()
		recent = b.wants - wants
		b.mu.Unlock()
	}
}

// maxArchiveBackoff caps the retry delay for requests to the archive when it acts as a voter. One database
// may keep failing there, and a long delay would hold up the syncs of all others.
const maxArchiveBackoff = 200 * time.Millisecond

// maxStreamedAcks limits the extra acknowledgements that one request asks a voter to stream. They are
// wasted if no more syncs follow.
const maxStreamedAcks = 64

// requestTimeout limits one request to a voter. After the timeout, a lagging voter gets a new request with
// the latest positions that callers need.
const requestTimeout = 2 * time.Second

// Holds reports whether a node is known to have on disk every position for which Wait has succeeded, ignoring
// unregistered databases. If not, it starts requesting those positions from the node so that it catches up.
// Canceling term stops the requests.
func (b *Barrier) Holds(term context.Context, node string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for db, pos := range b.acked {
		if have := b.durable[node][db]; (have.Epoch != pos.Epoch || have.TXID < pos.TXID) && b.Replicated(db) {
			b.askAllLocked(catchUpWindow)
			b.requestLocked(term, []string{node})
			return false
		}
	}
	return true
}

// DurablePosition returns the durable position of a database on a node, as far as it is known in this term.
func (b *Barrier) DurablePosition(node, db string) walstream.Position {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.durable[node][db]
}

// Majority holds, for each database, the highest TXID that is durable on a quorum of a given set of voters.
// It is immutable.
type Majority struct {
	TXIDs  map[string]walstream.TXID
	voters []string
	// The value of Barrier.changed when this Majority was computed. If the Barrier has replaced that channel
	// since, the Majority may be out of date.
	changed chan struct{}
}

// Majority returns the TXIDs that are known to be durable on a quorum. Because there may be thousands of
// databases, it returns the same pointer until a position or the set of voters changes.
func (b *Barrier) Majority() *Majority {
	voters, ok := b.voters()
	if !ok || len(voters) == 0 {
		return &Majority{}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.cached.changed == b.changed && slices.Equal(b.cached.voters, voters) {
		return b.cached
	}
	b.cached = &Majority{TXIDs: map[string]walstream.TXID{}, voters: voters, changed: b.changed}
	have := make([]walstream.TXID, len(voters))
	for db := range b.durable[b.self] {
		for i, id := range voters {
			have[i] = b.durable[id][db].TXID
		}
		slices.Sort(have)
		b.cached.TXIDs[db] = have[(len(have)-1)/2]
	}
	return b.cached
}
