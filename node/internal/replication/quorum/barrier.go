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

// Barrier tracks, for one term, which positions each voter has on disk, and lets callers wait until a position
// is durable on a quorum. It is safe for concurrent use.
//
// Requests are batched across databases. At most one request per voter is in flight. Positions that callers
// need in the meantime go into the next request. A request also asks the voter to keep sending acknowledgements
// as its log grows. Commits that follow soon after then need no request of their own.
//
// Normally the Barrier asks only as many voters as a quorum needs, because extra fsyncs cost time. If a caller
// waits longer than lateAfter, the other voters are asked too.
type Barrier struct {
	epoch walstream.Epoch
	self  string
	// voters returns the IDs of the current voters. The bool is false once Raft has moved past the term in
	// which this primary was elected. A later leader may then have changed the list, so it must not be used.
	voters  func() ([]string, bool)
	request RequestFunc
	// DataVoters filters a list of voters down to those that store databases. The barrier does not count on the
	// others to acknowledge commits.
	DataVoters func(voters []string) []string
	// Replicated reports whether a database is currently registered for replication. Once a database is
	// unregistered, the barrier stops asking voters to acknowledge its commits.
	Replicated func(db string) bool
	// Await blocks until a voter can accept another request to make commits durable. Commits that callers start
	// waiting for in the meantime all go into that one request. If Await is nil, every voter is always ready.
	Await func(ctx context.Context, voter string) error
	// CheckReachable lets a wait for a quorum fail early. It returns an error if too few voters can be expected
	// to acknowledge the commit. Its arguments are the voters that already have the commit, and all voters. It
	// is called only once the wait has taken longer than usual.
	CheckReachable func(have, voters []string) error

	mu sync.Mutex
	// wanted holds, by database, the highest position that any caller has asked to make durable on a quorum.
	// Guarded by mu.
	wanted map[string]walstream.Position
	// wants counts how often callers have asked to make a newer position durable. It measures the demand for
	// acknowledgements. Guarded by mu.
	wants uint64
	// required lists the nodes whose acknowledgement is mandatory, even if a quorum already has a commit. Each
	// value is the number of active [Barrier.Expect] calls that name the node. Guarded by mu.
	required map[string]int
	// Positions known to be on disk, by node and database. Guarded by mu.
	durable map[string]map[string]walstream.Position
	// highest position that Wait has confirmed, by database; guarded by mu
	acked    map[string]walstream.Position
	inFlight map[string]bool // nodes with a running requestLoop; guarded by mu
	// late records when each voter was last slow to acknowledge a commit, so that a quorum formed late and
	// without it. When the primary picks voters to ask for acknowledgements, it avoids those that were slow
	// most recently. Guarded by mu.
	late map[string]time.Time
	// Until askAllUntil, the barrier requests acknowledgements from all voters that store databases, instead of
	// just enough for a quorum. Guarded by mu.
	askAllUntil time.Time
	changed     chan struct{} // closed and replaced to wake the waiters; guarded by mu
	cached      *Majority     // last result of Majority; guarded by mu
	waiting     int           // number of Want calls whose release function has not been called; guarded by mu
	closed      bool          // Set by Close, after which no requestLoop is started. Guarded by mu.
	calls       sync.WaitGroup
}

// RequestFunc asks a voter to make the given positions durable. It passes each response to the callback, and
// returns after the last one.
//
// The voter first responds when it has all the positions on disk. For a short time afterwards, it may also
// acknowledge newer commits as they arrive. The fourth argument is the maximum number of these extra responses.
//
// A voter rejects the request if it has already promised to support a candidate in a higher epoch.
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

// NewBarrier returns a [Barrier], with which the primary of the given epoch waits for commits to become durable
// on a quorum. The second argument is the primary's node ID.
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

// MarkDurable records how far a node has flushed each database's log to disk, and reports whether that is
// progress.
//
// Only positions in the current epoch count. A commit from an earlier epoch is not safe just because a quorum
// has it: a failover could still discard it.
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

// Want asks the voters to make pos durable, and returns without waiting for them. Call the returned function
// when the result is no longer needed. Until then, failed requests are retried. The context should last for the
// primary's term; canceling it stops the requests.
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

// Wait blocks until pos is durable on this node, on a quorum, and on all nodes passed to [Barrier.Expect]. It
// returns the voters that have pos. It fails early if CheckReachable reports that no quorum is possible.
//
// Wait also fails if either context is canceled. The first limits only this call. The second should last for
// the primary's term, because the background requests to the voters run under it.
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

// Expect makes the given nodes' acknowledgements mandatory: [Barrier.Wait] waits for them in addition to a
// quorum. The nodes need not be voters. The requirement lasts until the returned function is called.
//
// Expect immediately starts asking the nodes for any outstanding acknowledgements. Canceling the context stops
// those requests.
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
		// These nodes' acknowledgements may no longer be required. Wake the callers that are waiting for a
		// commit, because some may now be able to return.
		b.notifyLocked()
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
	// catchUpWindow is how long the primary asks all voters to acknowledge commits after it finds that a node
	// is lagging. Normally it asks just enough voters for a quorum.
	catchUpWindow = time.Second
)

// chosenLocked returns the voters to ask for acknowledgements. Normally it picks just enough other hosts for a
// quorum, and prefers those that have not been slow recently.
//
// For a short time after a voter was slow or lagging, it returns all voters that store data. It does the same
// if there is no other host to pick. The result can then include the archive, if the archive votes.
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

// askAllLocked makes the primary ask all voters that store databases to acknowledge commits, instead of just
// enough for a quorum. This lasts for at least the given duration.
func (b *Barrier) askAllLocked(within time.Duration) {
	if until := time.Now().Add(within); until.After(b.askAllUntil) {
		b.askAllUntil = until
	}
}

// requestLocked starts a goroutine that requests acknowledgements from each given node. It skips this node,
// nodes that already have such a goroutine, and nodes that have acknowledged all requested positions. It does
// nothing after Close.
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

// missingLocked returns the positions that callers have requested and that a node has not acknowledged yet. It
// omits unregistered databases.
func (b *Barrier) missingLocked(id string) map[string]walstream.Position {
	missing := map[string]walstream.Position{}
	for db, pos := range b.wanted {
		if pos.Compare(b.durable[id][db]) > 0 && b.Replicated(db) {
			missing[db] = pos
		}
	}
	return missing
}

// neededLocked reports whether to ask a node for acknowledgements again. There are two reasons to do so, one
// for each bool argument. The first is that the node has not acknowledged all requested commits. The second is
// that callers asked about newer commits during the previous request, so more are likely to follow.
func (b *Barrier) neededLocked(id string, lacks, recent bool) bool {
	if b.required[id] > 0 {
		return lacks || recent
	}
	voters, _ := b.voters()
	return (lacks && b.waiting > 0 || recent) && slices.Contains(b.chosenLocked(voters), id)
}

// requestLoop keeps asking a node to acknowledge commits for as long as callers need that. Each request also
// lets the node acknowledge a number of future commits as they arrive, which saves round trips. That number
// adapts to the demand during the previous request.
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
		// The request failed, but the voter acknowledged new commits for some databases. Retry immediately,
		// because a backoff would delay the next commits of those healthy databases.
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

// maxArchiveBackoff caps the retry delay for requests to the archive when it acts as a voter. One request
// covers all databases, so a database that keeps failing would otherwise impose a long delay on the others.
const maxArchiveBackoff = 200 * time.Millisecond

// maxStreamedAcks limits the extra responses to one request for acknowledgements. After a voter has
// acknowledged the requested commits, it can acknowledge newer ones without being asked again. That saves round
// trips, but is wasted if no caller waits for those commits.
const maxStreamedAcks = 64

// requestTimeout limits one request to a voter. After the timeout, a lagging voter gets a new request with
// the latest positions that callers need.
const requestTimeout = 2 * time.Second

// Holds reports whether a node is known to have on disk every commit that [Barrier.Wait] has reported as
// durable. It ignores databases that are no longer replicated.
//
// If the node seems to be behind, Holds asks it for acknowledgements in the background, so that a later call
// can succeed. Canceling the context stops those requests.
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
	// changed is used to detect that this cached result is stale. It is a copy of Barrier.changed, a channel
	// that is replaced whenever a node acknowledges new commits. If the two channels differ, the TXIDs must be
	// recomputed.
	changed chan struct{}
}

// Majority returns the TXIDs that are known to be durable on a quorum. Because there may be thousands of
// databases, the result is cached. The same pointer is normally returned until a position or the set of voters
// changes.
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
