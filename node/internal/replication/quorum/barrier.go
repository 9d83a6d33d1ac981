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

// Barrier is the sync barrier of one term: it finds out from which position on
// a majority of the voters has a database on disk. Waiters of all databases
// share what is asked of each voter: one call a voter is under way, and what was
// wanted meanwhile goes into the next. Whoever has wanted something is likely to
// want the next transactions as well, so a voter is asked to go on: then it says what it
// has as soon as it has it, without a question on its way. Only as many voters are asked
// as make a majority, until they keep somebody waiting: the fsyncs of the others take time
// and don't count. It is safe for concurrent use.
type Barrier struct {
	epoch  walstream.Epoch
	self   string
	voters func() ([]string, bool) // of the newest configuration; false: none counts any more
	ask    Asker
	// Keepers returns those of the voters that keep databases; the others are not asked.
	Keepers func(voters []string) []string
	// Replicated tells whether a database is the cluster's now: what syncs of another one have
	// answered, before it was unregistered, is asked of nobody.
	Replicated func(db string) bool
	// Await returns once a voter can be asked; what is wanted until then goes into one call. Nil: each
	// can be at once.
	Await func(ctx context.Context, voter string) error
	// Hopeless says why no majority will have what some have, if that is known.
	Hopeless func(have, voters []string) error

	mu     sync.Mutex
	wanted map[string]walstream.Position // by database; guarded by mu
	wants  uint64                        // how often wanted has grown; guarded by mu
	// extra has the nodes without which nothing is answered, and how often so; guarded by mu
	extra   map[string]int
	durable map[string]map[string]walstream.Position // by node and database; guarded by mu
	acked   map[string]walstream.Position            // what some sync has answered; guarded by mu
	asking  map[string]bool                          // nodes with a call under way; guarded by mu
	// late says when others were there before a voter last, though it took long; guarded by mu
	late    map[string]time.Time
	askAll  time.Time     // until then all voters are asked; guarded by mu
	moved   chan struct{} // guarded by mu; closed and replaced when durable grows
	known   *Majority     // guarded by mu; what majority found last
	waiting int           // guarded by mu
	closed  bool          // guarded by mu; nobody is asked any more
	calls   sync.WaitGroup
}

// Asker has a voter tell has where its log is on disk, unless it has promised a higher
// epoch: once it has all positions there, and after that as often as more says, whenever
// it has more, but not for long. It returns when the voter has told for the last time.
type Asker func(ctx context.Context, voter string, positions map[string]walstream.Position, more int,
	has func(map[string]walstream.Position)) error

// AskHosts returns what asks voters that are hosts, for the primary of an epoch.
func AskHosts(c Caller, epoch walstream.Epoch) Asker {
	return func(ctx context.Context, voter string, await map[string]walstream.Position, more int,
		has func(map[string]walstream.Position)) error {
		_, err := Ask(ctx, c, voter, Question{Epoch: uint64(epoch), Await: await, More: more},
			func(a Answer) { has(a.Positions) })
		return err
	}
}

// New returns the barrier of a term.
func NewBarrier(epoch walstream.Epoch, self string, voters func() ([]string, bool), ask Asker) *Barrier {
	return &Barrier{
		epoch: epoch, self: self, voters: voters, ask: ask,
		Keepers: func(voters []string) []string { return voters }, Replicated: func(string) bool { return true },
		Hopeless: func([]string, []string) error { return nil },
		wanted:   map[string]walstream.Position{}, extra: map[string]int{},
		durable: map[string]map[string]walstream.Position{},
		acked:   map[string]walstream.Position{}, asking: map[string]bool{}, late: map[string]time.Time{},
		moved: make(chan struct{}), known: &Majority{},
	}
}

// Has notes that a node has positions on disk. Those of other epochs say nothing:
// what an earlier primary has shipped may still be lost. It tells whether that is news.
func (b *Barrier) Has(node string, positions map[string]walstream.Position) (grown bool) {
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
		b.movedLocked()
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

// Want has the voters asked for pos until release is called. term bounds the
// calls.
func (b *Barrier) Want(term context.Context, db string, pos walstream.Position) (release func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if pos.Compare(b.wanted[db]) > 0 {
		b.wanted[db] = pos
		b.wants++
	}
	b.waiting++
	if voters, ok := b.voters(); ok {
		b.askLocked(term, b.chosenLocked(voters))
	}
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.waiting--
	}
}

// Wait returns the voters that have pos on disk once these are a majority. term
// bounds the calls, ctx the wait.
func (b *Barrier) Wait(ctx, term context.Context, db string, pos walstream.Position) ([]string, error) {
	defer b.Want(term, db, pos)()
	patience := time.NewTicker(lateAfter)
	defer patience.Stop()
	b.mu.Lock()
	defer b.mu.Unlock()
	late := false
	for {
		voters, ok := b.voters()
		if !ok {
			return nil, dbfile.ErrDeposed
		}
		nodes := b.holdersLocked(db, pos, voters)
		extra := slices.Collect(maps.Keys(b.extra))
		if len(nodes) > len(voters)/2 && slices.Contains(nodes, b.self) &&
			len(b.holdersLocked(db, pos, extra)) == len(extra) {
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
			if err := b.Hopeless(nodes, voters); err != nil {
				return nodes, err
			}
			b.askAllLocked(2 * lateAfter)
		}
		b.askLocked(term, append(extra, b.chosenLocked(voters)...))
		moved := b.moved
		b.mu.Unlock()
		var err error
		select {
		case <-moved:
		case <-patience.C:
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

// Expect has nothing answered any more until some nodes have it too, voters or
// not, and asks them for what was answered before. term bounds the calls. The
// returned function ends that.
func (b *Barrier) Expect(term context.Context, nodes []string) (release func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, id := range nodes {
		b.extra[id]++
	}
	b.askLocked(term, nodes)
	return sync.OnceFunc(func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, id := range nodes {
			if b.extra[id]--; b.extra[id] == 0 {
				delete(b.extra, id)
			}
		}
		b.movedLocked() // who waits need not wait for these
	})
}

// movedLocked has those who wait look again.
func (b *Barrier) movedLocked() {
	close(b.moved)
	b.moved = make(chan struct{})
}

// Close returns once no call is under way, after the term's context has ended.
func (b *Barrier) Close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	b.calls.Wait()
}

const (
	// lateAfter is how long a sync waits for the chosen voters before it asks the others
	// too: longer than a disk and a network that are near take.
	lateAfter = 5 * time.Millisecond
	// heldWithin is for how long all are asked when one is to hold everything.
	heldWithin = time.Second
)

// chosenLocked returns the voters to ask: those that were late last come last.
func (b *Barrier) chosenLocked(voters []string) []string {
	keepers := b.Keepers(voters)
	if time.Now().Before(b.askAll) {
		return keepers
	}
	others := slices.DeleteFunc(slices.Clone(keepers), func(id string) bool { return id == b.self || archivevoter.Is(id) })
	if len(others) == 0 {
		return keepers
	}
	slices.SortStableFunc(others, func(x, y string) int { return b.late[x].Compare(b.late[y]) })
	return others[:min(len(others), len(voters)/2)]
}

// askAllLocked has all voters chosen for so long.
func (b *Barrier) askAllLocked(within time.Duration) {
	if until := time.Now().Add(within); until.After(b.askAll) {
		b.askAll = until
	}
}

// askLocked asks nodes other than this one for what is wanted, unless they are asked
// already.
func (b *Barrier) askLocked(ctx context.Context, nodes []string) {
	if b.closed {
		return
	}
	for _, id := range nodes {
		if id == b.self || b.asking[id] || len(b.lackingLocked(id)) == 0 {
			continue
		}
		b.asking[id] = true
		b.calls.Go(func() { b.askOne(ctx, id) })
	}
}

// lackingLocked returns what is wanted and not known to be on a node.
func (b *Barrier) lackingLocked(id string) map[string]walstream.Position {
	lacking := map[string]walstream.Position{}
	for db, pos := range b.wanted {
		if pos.Compare(b.durable[id][db]) > 0 && b.Replicated(db) {
			lacking[db] = pos
		}
	}
	return lacking
}

// neededLocked tells whether to ask a node again, which lacks something or not, and of
// which something was wanted lately or not.
func (b *Barrier) neededLocked(id string, lacks, recent bool) bool {
	if b.extra[id] > 0 {
		return lacks || recent
	}
	voters, _ := b.voters()
	return (lacks && b.waiting > 0 || recent) && slices.Contains(b.chosenLocked(voters), id)
}

// askOne asks a node, again and again while somebody waits for what it lacks, or has
// wanted something since the last time. The more that was, the longer it is to go on.
func (b *Barrier) askOne(ctx context.Context, id string) {
	wait, recent := backoff.MinDelay, uint64(1)
	for {
		b.mu.Lock()
		if !b.neededLocked(id, len(b.lackingLocked(id)) > 0, recent > 0) || ctx.Err() != nil {
			b.asking[id] = false
			b.mu.Unlock()
			return
		}
		b.mu.Unlock()
		var err error
		if b.Await != nil {
			waiting, cancel := context.WithTimeout(ctx, askPatience)
			err = b.Await(waiting, id)
			cancel()
		}
		b.mu.Lock()
		lacking, wants := b.lackingLocked(id), b.wants
		b.mu.Unlock()
		call, cancel := context.WithTimeout(ctx, askPatience)
		var grown atomic.Bool
		if err == nil {
			err = b.ask(call, id, lacking, int(min(2*recent, mostMore)), func(have map[string]walstream.Position) {
				if b.Has(id, have) {
					grown.Store(true)
				}
			})
		}
		switch {
		case err == nil:
			wait = backoff.MinDelay
			b.Has(id, lacking)
		case grown.Load(): // not all: some databases don't wait for others
			wait = backoff.MinDelay
		case call.Err() == nil:
			if wait = backoff.Wait(ctx, wait); archivevoter.Is(id) {
				wait = min(wait, archiveAgain)
			}
		}
		cancel()
		b.mu.Lock()
		recent = b.wants - wants
		b.mu.Unlock()
	}
}

// archiveAgain is how long the archive's vote is left alone at most: it may lack one database for
// long, and is asked for others meanwhile.
const archiveAgain = 200 * time.Millisecond

// mostMore bounds how often a voter goes on to say what it has: for nobody, if no more
// syncs are wanted.
const mostMore = 64

// askPatience bounds one call: a voter that is behind is asked anew for what is
// wanted by then.
const askPatience = 2 * time.Second

// Holds tells whether a node has everything on disk that some sync has answered. A voter
// that has not is asked from now on, so that it soon will. term bounds the calls.
func (b *Barrier) Holds(term context.Context, node string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for db, pos := range b.acked {
		if have := b.durable[node][db]; (have.Epoch != pos.Epoch || have.TXID < pos.TXID) && b.Replicated(db) {
			b.askAllLocked(heldWithin)
			b.askLocked(term, []string{node})
			return false
		}
	}
	return true
}

// StandsAt returns where a node has a database on disk, as far as this term knows.
func (b *Barrier) StandsAt(node, db string) walstream.Position {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.durable[node][db]
}

// Majority is up to which TXID a majority of some voters has each database on
// disk. It does not change.
type Majority struct {
	TXIDs  map[string]walstream.TXID
	voters []string
	moved  chan struct{} // the barrier's, when it was found
}

// Majority returns what is known of a majority of the voters: the same one as
// before while nothing moves, since there may be thousands of databases.
func (b *Barrier) Majority() *Majority {
	voters, ok := b.voters()
	if !ok || len(voters) == 0 {
		return &Majority{}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.known.moved == b.moved && slices.Equal(b.known.voters, voters) {
		return b.known
	}
	b.known = &Majority{TXIDs: map[string]walstream.TXID{}, voters: voters, moved: b.moved}
	have := make([]walstream.TXID, len(voters))
	for db := range b.durable[b.self] {
		for i, id := range voters {
			have[i] = b.durable[id][db].TXID
		}
		slices.Sort(have)
		b.known.TXIDs[db] = have[(len(have)-1)/2]
	}
	return b.known
}
