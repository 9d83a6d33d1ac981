package database

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/cluster/aligned"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/nudge"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/stream"
)

// errGap says that what came does not follow on what this node has.
var errGap = errors.New("a transaction is missing")

// errAnnounced says that a transaction is too large for a message.
var errAnnounced = errors.New("a transaction is to be pulled")

// inboxSize is how many live messages of one database wait while it applies an
// earlier one. What does not fit is pulled later.
const inboxSize = 256

// Upstream is the primary of one term as a follower's databases see it.
type Upstream struct {
	Epoch   walstream.Epoch
	Line    state.Line
	Now     func() state.Line             // the line as it is by now: a database may have begun in this term; nil: Line
	Primary string                        // ID of the primary
	Dial    func(node string) pull.Dialer // pulls from a node
	Sources func() []string               // IDs of live nodes to seed from, best first
	// Archive finds the newest point of a database in the cluster's archive, to seed from; nil: there
	// is none.
	Archive func(ctx context.Context, name string) (*restore.Point, error)
	// Examine rereads a copy that somebody has written to, and has repaired what is damaged; nil: nobody does.
	Examine func(context.Context, *Database)
	// Last returns where the primary's log of a database ended when it was asked last, which
	// is at most as long ago as there has been a live stream; false if that is not known. nil: never.
	Last func(ctx context.Context, db string) (walstream.Position, bool)
	// Stood returns where the primary's log had a database with a checksum; zero if it had not. nil: it
	// is not asked.
	Stood func(ctx context.Context, db string, sum walstream.Checksum) (walstream.Position, error)
	// Pulls has few databases pull at a time, so that they share connections; nil: all do at once.
	Pulls dbfile.Limiter

	clients sync.Map // of *pull.Client, by node
}

// arrival is a live message with the time at which it came.
type arrival struct {
	*stream.Message
	at time.Time
}

// Follower is one database's part in a term: it takes live messages from its
// inbox, pulls what is missing, logs and applies. One goroutine runs it.
type Follower struct {
	Database *Database
	Upstream *Upstream
	inbox    chan arrival
	missed   chan struct{}                      // holds a token when something was dropped or a newer tip is known
	told     atomic.Pointer[walstream.Position] // what the last tip said
	anew     chan struct{}                      // holds a token when renewals has something
	asked    bool                               // the primary has said what it knows of an unknown file; Run's

	renewal  sync.Mutex
	renewals []request       // of those who want the copy anew; guarded by renewal
	renewing []chan struct{} // of those for whom that has begun; guarded by renewal
}

// NewFollower returns a database's part in a term of another node as primary.
func NewFollower(d *Database, t *Upstream) *Follower {
	return &Follower{Database: d, Upstream: t, inbox: make(chan arrival, inboxSize), missed: make(chan struct{}, 1),
		anew: make(chan struct{}, 1)}
}

// Offer hands over a live message without waiting. One that finds the inbox
// full is dropped, and what is missing then pulled.
func (f *Follower) Offer(m *stream.Message) {
	select {
	case f.inbox <- arrival{m, time.Now()}:
	default:
		f.Nudge()
	}
}

// Nudge makes the follower ask the primary for what it lacks.
func (f *Follower) Nudge() { nudge.Send(f.missed) }

// Run follows until ctx ends. What goes wrong is reported and tried again with
// growing waits; readers keep the last good state meanwhile.
func (f *Follower) Run(ctx context.Context) {
	wait := backoff.First
	for ctx.Err() == nil {
		started := time.Now()
		err := f.once(ctx)
		if ctx.Err() != nil {
			return
		}
		if sqlitedb.Refused(err) != "" || errors.Is(err, dbfile.ErrForeign) {
			f.Database.Progress.SetState(api.StateRefused, err)
		} else {
			f.Database.Progress.SetState(api.StateCatchingUp, err)
		}
		if time.Since(started) > backoff.Longest {
			wait = backoff.First
		}
		if f.Database.Gate.Refuses(f.Upstream.Epoch) {
			<-ctx.Done() // nothing of this primary is taken any more, whoever comes next
			return
		}
		if errors.Is(err, errAnew) {
			f.Database.Logger.Info("the copy is compared with the primary's, page by page", "database", f.Database.Name,
				"primary", f.Upstream.Primary)
			continue
		}
		f.Database.Logger.Warn("following was interrupted", "database", f.Database.Name, "primary", f.Upstream.Primary,
			"error", err, "retry_in", wait)
		wait = backoff.Wait(ctx, wait)
	}
}

// once settles, repairs if need be, and streams until something goes wrong.
func (f *Follower) once(ctx context.Context) error {
	if err := f.Database.ResolveComparison(ctx, f.stood); err != nil {
		return err
	}
	found, anew := f.takeRenewals()
	turn := f.Database.OpenLimiter.AcquireBriefly(ctx)
	repair, err := f.Database.Settle(ctx, f.Upstream.now())
	if errors.Is(err, dbfile.ErrForeign) && f.recognise(ctx) {
		repair, err = f.Database.Settle(ctx, f.Upstream.now())
	}
	turn()
	if anew {
		// What the copy had that the cluster has not is in quarantine by now.
		repair, err = true, f.Database.makeWay(ctx, err)
	}
	switch {
	case errors.Is(err, dbfile.ErrAbsent):
		f.Database.Progress.SetState(api.StateSeeding, nil)
		if err = f.Database.CreatePlaceholder(); err == nil {
			err = f.seed(ctx)
		}
	case err == nil && repair:
		f.Database.Progress.SetState(api.StateRepairing, nil)
		err = f.Database.repair(ctx, f.Upstream.Epoch, f.Upstream.Dial(f.Upstream.Primary), f.Upstream.now(), found)
	}
	if err != nil {
		return err
	}
	return f.stream(ctx)
}

// recognise asks the primary, once in a term, whether an unknown file at the copy's place is an
// earlier state of the database.
func (f *Follower) recognise(ctx context.Context) bool {
	if f.asked || f.Upstream.Stood == nil {
		return false
	}
	known, err := f.Database.Recognise(ctx, f.stood)
	f.asked = err == nil // it takes reading the whole file
	if err != nil && ctx.Err() == nil {
		f.Database.Logger.Warn("it is not known whether the file in the copy's place is an earlier state of the database",
			"database", f.Database.Name, "error", err)
	}
	return known
}

// stood asks the primary at which position the database had a checksum.
func (f *Follower) stood(ctx context.Context, sum walstream.Checksum) (walstream.Position, error) {
	if f.Upstream.Stood == nil {
		return walstream.Position{}, nil
	}
	return f.Upstream.Stood(ctx, f.Database.Name, sum)
}

// stream takes what the primary ships, in order, until it can't go on.
func (f *Follower) stream(ctx context.Context) error {
	f.Database.Progress.SetState(api.StateCatchingUp, nil)
	if !f.current(ctx) {
		if err := f.pull(ctx, pull.Since{}); err != nil {
			return err
		}
	}
	f.Database.dropFetched()
	f.Database.Progress.SetState(api.StateStreaming, nil)
	f.renewed()
	look := f.nextLook()
	for {
		var err error
		select {
		case <-ctx.Done():
			return ctx.Err()
		case m := <-f.inbox:
			err = f.take(ctx, m)
		case <-f.missed:
			err = errGap
		case <-f.anew:
			err = errAnew
		case <-look:
			look, err = f.nextLook(), f.look(ctx)
		}
		switch {
		case errors.Is(err, errGap):
			err = f.fill(ctx)
		case errors.Is(err, errAnnounced):
			err = f.pull(ctx, pull.Since{Follow: true})
		}
		if err != nil {
			return err
		}
	}
}

// placeLook is how often a follower looks whether its copy is still in its place.
const placeLook = 2 * time.Second

// lookTurn is between two looks at different copies: so often a follower hears of its primary.
const lookTurn = 200 * time.Millisecond

// nextLook returns what tells when to look at this copy. Those of thousands are not looked at all
// at once, since a commit that comes meanwhile would wait for that.
func (f *Follower) nextLook() <-chan time.Time {
	return aligned.AfterAmong(placeLook, lookTurn, f.Database.Name)
}

// look sees whether the copy is still what and where it was: else it is an error, and it is settled again.
func (f *Follower) look(ctx context.Context) error {
	many, err := f.Database.CheckTampering(ctx)
	if err == nil && many && f.Upstream.Examine != nil {
		go f.Upstream.Examine(ctx, f.Database)
	}
	return err
}

// current tells whether the log ends where the primary's does, so that nothing is to be pulled.
func (f *Follower) current(ctx context.Context) bool {
	if f.Upstream.Last == nil {
		return false
	}
	last, ok := f.Upstream.Last(ctx, f.Database.Name)
	if !ok || last != f.Database.TXLog.Last(f.Database.Name) {
		return false
	}
	f.Database.Progress.ObservePrimary(last, time.Now())
	return true
}

// fill pulls what the live stream has left out, if anything.
func (f *Follower) fill(ctx context.Context) error {
	before := f.Database.TXLog.Last(f.Database.Name)
	err := f.pull(ctx, pull.Since{})
	if f.Database.TXLog.Last(f.Database.Name) != before {
		f.Database.Counts.Gaps.Inc()
	}
	return err
}

// take logs and applies one live message.
func (f *Follower) take(ctx context.Context, m arrival) error {
	h := &m.Header
	if h.Post.Epoch != f.Upstream.Epoch {
		return nil // a deposed primary still ships, or the next one does already
	}
	last := f.Database.TXLog.Last(f.Database.Name)
	f.Database.Progress.ObservePrimary(h.Post, time.Now())
	switch {
	case h.Post.Compare(last) <= 0:
		return nil // pulled already
	case h.Pre != last:
		return errGap
	case m.Kind != stream.Whole:
		return errAnnounced
	}
	if err := f.Database.receive(ctx, f.Upstream.Epoch, m.Txn, m.Record); err != nil {
		return err
	}
	f.Database.Counts.ApplyDelay.Observe(time.Since(m.at).Seconds())
	return nil
}

// receive logs a transaction that follows on the log's end, then applies it.
// record is its encoded form, nil if it has to be made. It comes in the name of
// the epoch authority.
func (d *Database) receive(ctx context.Context, authority walstream.Epoch, txn *walstream.Txn, record []byte) error {
	var records [][]byte
	if record != nil {
		records = [][]byte{record}
	}
	release, err := d.Gate.Enter(authority)
	if err != nil {
		return err
	}
	defer release()
	if err := d.TXLog.Append(txn, records); err != nil {
		return fmt.Errorf("log transaction %s: %w", txn.Post, err)
	}
	return d.ApplyLogged(ctx, txn)
}

// Heard takes the primary's position from a tip. One that was told a whole tip
// ago and is not reached with nothing on its way was lost.
func (f *Follower) Heard(pos walstream.Position, now time.Time) {
	f.Database.Progress.ObservePrimary(pos, now)
	last := f.Database.TXLog.Last(f.Database.Name)
	told := f.told.Swap(&pos)
	if told != nil && last.Compare(*told) < 0 {
		f.Nudge()
	}
}
