package quorum

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/majority"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// Barrier lets a primary wait until a commit is on disk on a quorum of the voters. It lasts for one epoch and
// is safe for concurrent use.
//
// At most one request per voter is in flight, and it covers all databases. The voter can also acknowledge later
// commits on the same request, which saves round trips.
//
// To save fsyncs, the Barrier normally asks only as many voters as a quorum needs. After a wait of lateAfter,
// it asks the others too.
type Barrier struct {
	epoch walstream.Epoch
	self  string
	// voters returns the IDs of the current voters. The bool is false once Raft has moved past the term in
	// which this primary was elected. A later leader may then have changed the list, so it must not be used.
	voters  func() ([]string, bool)
	request RequestFunc
	// DataVoters selects the voters that store databases, and so can acknowledge commits.
	DataVoters func(voters []string) []string
	// Replicated reports whether a database is currently registered for replication. Once a database is
	// unregistered, the barrier stops asking voters to acknowledge its commits.
	Replicated func(db string) bool
	// Deleted, if set, reports whether a position belongs to a deleted database, which no voter will acknowledge.
	Deleted func(db string, pos walstream.Position) bool
	// Await, if set, blocks until a voter is ready for another request. That request then covers all commits
	// that accumulated during the wait.
	Await func(ctx context.Context, voter string) error
	// CheckReachable lets a wait for a quorum fail early. It returns an error if too few voters can be expected
	// to acknowledge the commit. Its arguments are the voters that already have the commit, and all voters. Wait
	// calls it only once the wait has taken longer than usual.
	CheckReachable func(have, voters []string) error

	mu sync.Mutex
	// wanted holds, by database, the highest position that any caller has asked to make durable on a quorum.
	// Guarded by mu.
	wanted map[string]walstream.Position
	// awaited counts, by database, the Want calls whose release function has not been called. Voters are normally
	// asked only for these databases, so that neither idle nor stuck ones slow down a sync. Guarded by mu.
	awaited map[string]int
	// catchingUp holds the nodes that [Barrier.Holds] has found to lack commits. Like required nodes, they are asked
	// for all wanted positions. Guarded by mu.
	catchingUp map[string]bool
	// The wants field counts how often callers have asked to make a newer commit durable. To save round trips,
	// a voter can acknowledge several successive commits in response to one request. The growth of this count
	// determines how many. Guarded by mu.
	wants uint64
	// required lists the nodes whose acknowledgement is mandatory, even if a quorum already has a commit. Each
	// value is the number of active [Barrier.Expect] calls that name the node. Guarded by mu.
	required map[string]int
	// unlogged counts, by database, the calls of [Barrier.NoteUnlogged] that no sync has covered. Guarded by mu.
	unlogged map[string]uint64
	// Positions known to be on disk, by node and database. Guarded by mu.
	durable map[string]map[string]walstream.Position
	// highest position that Wait has confirmed, by database; guarded by mu
	acked    map[string]walstream.Position
	inFlight map[string]bool // nodes with a running requestLoop; guarded by mu
	// When each voter was last too slow to acknowledge a commit. Recently slow voters are the last to be asked.
	// Guarded by mu.
	late map[string]time.Time
	// The primary normally asks just enough voters for a quorum to acknowledge a commit. When a node is slow or
	// behind, the primary asks all voters that store databases. askAllUntil is the end of that period. Guarded
	// by mu.
	askAllUntil time.Time
	changed     chan struct{} // closed and replaced to wake the waiters; guarded by mu
	cached      *Majority     // last result of Majority; guarded by mu
	waiting     int           // number of Want calls whose release function has not been called; guarded by mu
	closed      bool          // Set by Close, after which no requestLoop is started. Guarded by mu.
	calls       sync.WaitGroup
}

// RequestFunc asks a voter to make the given positions durable, and passes each response to the callback. It
// returns after the last response.
//
// The first response confirms those positions. To save round trips, the voter may then confirm newer commits
// without being asked again. The parameter named more limits the number of these extra responses.
//
// A voter rejects the request if it has promised to support a candidate in a higher epoch.
type RequestFunc func(ctx context.Context, voter string, positions map[string]walstream.Position, more int,
	has func(map[string]walstream.Position)) error

// HostRequester returns a [RequestFunc] for voters that are lsnode hosts, as opposed to the archive. The
// function sends an RPC that asks the host to flush its log up to the requested positions. The epoch is that of
// the calling primary.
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
		awaited: map[string]int{}, catchingUp: map[string]bool{},
		durable: map[string]map[string]walstream.Position{},
		acked:   map[string]walstream.Position{}, inFlight: map[string]bool{}, late: map[string]time.Time{},
		changed: make(chan struct{}), cached: &Majority{},
	}
}

// MarkDurable records how far a node has flushed each database's log, and reports whether any position
// advanced.
//
// Positions from earlier epochs are ignored. As in Raft, an election can discard such a commit even after a
// quorum has stored it.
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
			if node != b.self && b.awaited[db] == 0 && b.Deleted != nil && b.Deleted(db, pos) {
				continue // A late response must not bring back what Majority has dropped.
			}
			have[db], grown = pos, true
		}
	}
	if grown {
		b.notifyLocked()
	}
	return grown
}

// Forget drops the positions of a node that is no longer a member.
func (b *Barrier) Forget(node string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.durable, node)
	delete(b.catchingUp, node)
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

// OnQuorum reports whether a commit of this term is known to be durable on a quorum. Unlike [Barrier.Majority], it visits
// no other database, and remembers the earlier evidence after the term has ended.
func (b *Barrier) OnQuorum(db string, pos walstream.Position) bool {
	voters, current := b.voters()
	b.mu.Lock()
	defer b.mu.Unlock()
	if max(b.acked[db].TXID, b.cached.TXIDs[db]) >= pos.TXID {
		return true
	}
	return current && majority.Of(len(voters)).Reached(len(b.holdersLocked(db, pos, voters)))
}

// QuorumReachable reports whether enough voters are reachable to store a new commit.
func (b *Barrier) QuorumReachable() bool {
	voters, ok := b.voters()
	return ok && b.CheckReachable(nil, voters) == nil
}

// QuorumImpossible reports whether too few voters are known to be reachable for a new commit. It is not the opposite of
// [Barrier.QuorumReachable]: both are false if the voters are unknown, as on an isolated primary.
func (b *Barrier) QuorumImpossible() bool {
	voters, ok := b.voters()
	return ok && b.CheckReachable(nil, voters) != nil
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
	b.awaited[db]++
	if voters, ok := b.voters(); ok {
		b.requestLocked(term, b.chosenLocked(voters))
	}
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.waiting--
		if b.awaited[db]--; b.awaited[db] == 0 {
			delete(b.awaited, db)
		}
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
		if majority.Of(len(voters)).Reached(len(nodes)) && slices.Contains(nodes, b.self) &&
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
			if b.Deleted != nil && b.Deleted(db, pos) {
				return nodes, api.ErrUnknownDatabase
			}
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
		// Wake the callers of Wait, because some may have been waiting only for the nodes just released.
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
	// The primary normally asks just enough voters for a quorum to acknowledge commits. When a node is found to
	// be lagging, the primary asks all voters that store databases. catchUpWindow is how long it keeps doing
	// so.
	catchUpWindow = time.Second
)

// chosenLocked returns the voters to ask for acknowledgements. Normally it picks just enough other hosts for a
// quorum, preferring those that have not been slow recently.
//
// If a voter was recently slow or behind, or there is no other host, it returns all voters that store data. If
// the cluster uses its archive as a voter, the archive is one of them.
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
	return others[:min(len(others), majority.Of(len(voters)).Size()-1)] // the primary completes the quorum
}

// askAllLocked makes the primary ask every voter that stores data to acknowledge commits, for at least the
// given duration. Normally the primary asks just enough voters for a quorum. It calls askAllLocked when a voter
// is slow or behind.
func (b *Barrier) askAllLocked(within time.Duration) {
	if until := time.Now().Add(within); until.After(b.askAllUntil) {
		b.askAllUntil = until
	}
}

// requestLocked starts asking the given nodes, in the background, to acknowledge outstanding commits. It runs
// at most one goroutine per node, and does nothing after Close.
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
	names := maps.Keys(b.awaited)
	if b.required[id] > 0 || b.catchingUp[id] {
		names = maps.Keys(b.wanted)
	}
	for db := range names {
		if pos := b.wanted[db]; pos.Compare(b.durable[id][db]) > 0 && b.Replicated(db) {
			missing[db] = pos
		}
	}
	return missing
}

// neededLocked reports whether to ask a node again to acknowledge commits. The node must be required by
// [Barrier.Expect] or selected for the quorum. In addition, one of these must hold:
//   - The node lacks a commit that is still needed.
//   - Callers have recently waited for new commits, so more commits are likely to follow.
func (b *Barrier) neededLocked(id string, lacks, recent bool) bool {
	if b.required[id] > 0 {
		return lacks || recent
	}
	voters, _ := b.voters()
	return (lacks && b.waiting > 0 || recent) && slices.Contains(b.chosenLocked(voters), id)
}

// requestLoop keeps asking a node to acknowledge commits while acknowledgements are needed.
//
// To save round trips, the node can respond to one request repeatedly as new commits arrive. Each request
// limits the number of responses. The more commits callers waited for during the previous request, the higher
// that limit.
func (b *Barrier) requestLoop(ctx context.Context, id string) {
	retry, recent := backoff.Backoff{}, uint64(1)
	if archivevoter.Is(id) {
		retry.Max = maxArchiveBackoff
	}
	for {
		b.mu.Lock()
		if !b.neededLocked(id, len(b.missingLocked(id)) > 0, recent > 0) || ctx.Err() != nil {
			b.inFlight[id], b.catchingUp[id] = false, false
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
			retry.Reset()
			b.MarkDurable(id, missing)
		// The request made progress for some databases before it failed. Retry immediately, so that one failing
		// database does not delay the others.
		case grown.Load():
			retry.Reset()
		case call.Err() == nil:
			retry.Wait(ctx)
		}
		cancel()
		b.mu.Lock()
		recent = b.wants - wants
		b.mu.Unlock()
	}
}

// The archive can act as a voter, which stores commits to complete a quorum. maxArchiveBackoff caps the retry
// delay after a failed write to this archive voter. The cap is low because one failing database delays the
// retries for all databases.
const maxArchiveBackoff = 200 * time.Millisecond

// After a voter has answered a request, it can keep acknowledging later commits without being asked again.
// maxStreamedAcks limits these extra acknowledgements per request, so that little work is wasted once no caller
// is waiting.
const maxStreamedAcks = 64

// requestTimeout limits how long a voter may take to acknowledge commits before the request is replaced with a
// fresh one.
const requestTimeout = 2 * time.Second

// The Holds method reports whether a node is known to have every commit that [Barrier.Wait] has reported as
// durable on a quorum. It ignores databases that are no longer replicated.
//
// Before returning false, it starts querying the node in the background, so a later call may return true. The
// query stops when the context argument is canceled.
func (b *Barrier) Holds(term context.Context, node string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.unlogged) > 0 && node != b.self {
		return false
	}
	for db, pos := range b.acked {
		if have := b.durable[node][db]; (have.Epoch != pos.Epoch || have.TXID < pos.TXID) && b.Replicated(db) {
			b.askAllLocked(catchUpWindow)
			// A joining node is not asked, and listing what it lacks would visit every database at each call.
			if b.neededLocked(node, true, true) {
				b.catchingUp[node] = true
				b.requestLocked(term, []string{node})
			}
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
	// The value of Barrier.changed when this Majority was computed. If the two differ, this Majority may be
	// stale.
	changed chan struct{}
}

// Majority returns, for each database, the highest TXID known to be durable on a quorum. The result is cached,
// because there may be thousands of databases. If two calls return the same pointer, nothing has changed in
// between.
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
	for db, pos := range b.durable[b.self] {
		// Heartbeats carry the result, which must not grow with every database that is deleted during the term.
		if b.Deleted != nil && b.Deleted(db, pos) && b.awaited[db] == 0 {
			for _, positions := range slices.AppendSeq([]map[string]walstream.Position{b.wanted, b.acked}, maps.Values(b.durable)) {
				if b.Deleted(db, positions[db]) {
					delete(positions, db)
				}
			}
			continue
		}
		for i, id := range voters {
			have[i] = b.durable[id][db].TXID
		}
		b.cached.TXIDs[db] = majority.Highest(majority.Of(len(voters)), have)
	}
	return b.cached
}
