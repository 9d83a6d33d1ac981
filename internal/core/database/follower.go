package database

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/stream"
)

// errGap indicates that the local log may be missing transactions, so the follower must pull them. For
// example, a received transaction does not continue the log, or a message was dropped.
var errGap = errors.New("a transaction is missing")

// errAnnounced indicates that a transaction was too large to be sent over NATS. The primary only announced
// it, so the follower must pull it.
var errAnnounced = errors.New("a transaction must be pulled")

// Upstream describes the primary that a follower replicates from during one term. All databases on the
// follower share it.
type Upstream struct {
	Epoch    walstream.Epoch
	Timeline state.Timeline
	// Now is a callback that returns the cluster's current timeline, which records the position at which each
	// epoch starts. The Timeline field holds the timeline from the start of this term, and lacks databases added
	// since. Timeline is used if the callback is nil.
	Now     func() state.Timeline
	Primary string                        // ID of the primary
	Dial    func(node string) pull.Dialer // returns a dialer for pulling from the given node
	// Sources returns the IDs of the nodes that a database can be copied from, in the order in which to try
	// them.
	Sources func() []string
	// Archive returns a database's newest restore point in the archive, from which a new replica can be
	// created. The field is nil if the cluster has no archive.
	Archive func(ctx context.Context, name string) (*restore.Point, error)
	// Archived reports whether the cluster has recorded an upload of the database. It is required with Archive.
	Archived func(name string) bool
	// Restores, if not nil, limits how many replicas are created from the archive concurrently. Copies from other nodes
	// have their own limit, so that a store that hangs does not delay them.
	Restores dbfile.Limiter
	// SmallRestores, if not nil, replaces Restores once the archive is known to have only little data of a database.
	SmallRestores dbfile.Limiter
	// Seeds, if not nil, queues the new replicas that are not known to be in the archive.
	Seeds dbfile.Limiter
	// Examine, if not nil, verifies a replica that another program has written to, and repairs any damage.
	Examine func(context.Context, *Database)
	// Last is an optional callback that returns the primary's newest position for a database and the time at
	// which it was requested, or false if the position is unknown. The time is zero if the node may no longer be primary.
	//
	// The primary may commit again right after responding. The follower does not miss those commits, because it
	// subscribes to new commits before it calls Last.
	Last func(ctx context.Context, db string) (walstream.Position, time.Time, bool)
	// LookupChecksum, if not nil, returns the position in the primary's log at which a database had the given
	// checksum, or zero if there is none.
	LookupChecksum func(ctx context.Context, db string, sum walstream.Checksum) (walstream.Position, error)
	// Lost, if not nil, reports whether every host confirms that it has no replica of a database, and returns the
	// position at which the primary's log of it ends.
	Lost func(ctx context.Context, db string) (walstream.Position, bool)
	// Pulls, if not nil, limits how many databases catch up from other nodes concurrently, so that a few
	// connections suffice. A slow database gives up its slot after a while.
	Pulls dbfile.Limiter
	// MayMerge, if not nil, reports whether this node can do without the intermediate commits of a database.
	MayMerge func(db string) bool
	Deltas   bool // pull missed transactions as deltas where possible
	Live     LiveStream

	clients sync.Map // Maps a node ID to its *pull.Client.
	meter   sourceMeter
	// archiveFailed is when a search of the archive last failed, or nil.
	archiveFailed atomic.Pointer[time.Time]
}

// Follower replicates one database from the primary for one term. It receives the transactions that the primary
// pushes over NATS and pulls any that are missing. It appends them to the local log and applies them to the
// replica. [Follower.Run] does this work in a single goroutine.
type Follower struct {
	Database *Database
	Upstream *Upstream
	inbox    *inbox
	// replayUntil is the end of the last backlog that was not worth merging. Only [Follower.Run] uses it.
	replayUntil     walstream.Position
	repairRequested chan struct{} // signaled when a request is added to pendingRepairs
	// lookedUp is set once the follower has checked whether an unknown file at its replica's path is an old
	// version of the database. The check is expensive, so the flag keeps it from being repeated. Only
	// [Follower.Run] uses the flag.
	lookedUp bool
	lastHold apply.Stats // the replica's WAL after letWALRestart last stopped applying
	// seedAttempts counts the seeds that have tried the nodes first. Only [Follower.Run] uses it.
	seedAttempts int
	unknown      int  // the seeds that have failed because the sources lack the database; only [Follower.Run] uses it
	cannotUndo   bool // undoFromLog, which reads the whole file, has found that the log lacks pages

	repairMu       sync.Mutex
	pendingRepairs []repairRequest // repair requests not yet started; guarded by repairMu
	// activeRepairs has one channel per repair request in progress. Guarded by repairMu.
	activeRepairs []chan error
	// repairErr is the outcome of the latest repair or seed. Catching up does not imply success, because replication
	// resumes after a failed comparison. Only [Follower.Run] uses it.
	repairErr error
	stopped   chan struct{} // closed when Run returns
}

// NewFollower returns a Follower that replicates d from upstream t.
func NewFollower(d *Database, t *Upstream) *Follower {
	return &Follower{Database: d, Upstream: t, inbox: newInbox(d.Name, &t.Live),
		repairRequested: make(chan struct{}, 1), stopped: make(chan struct{})}
}

// Offer queues a message that the primary pushed over NATS, without blocking. If the queue is full, the message
// is dropped and its transaction is pulled later. A Follower serves only one epoch, and ignores other messages.
func (f *Follower) Offer(m *stream.Message) {
	h, now := &m.Header, time.Now()
	if h.Post.Epoch != f.Upstream.Epoch {
		return
	}
	// The message may have been queued for long, so its arrival says nothing about the primary's present position.
	// Its commit time does. That time is not needed if a heartbeat has overtaken the message.
	var at time.Time
	if f.inbox.put(arrival{m, now}) && !h.Time.IsZero() {
		at = f.Upstream.Live.localTime(h.Time, now)
	}
	f.Database.Progress.ObservePrimary(h.Post, at)
}

// Nudge asks the follower to pull the transactions that the primary has announced, or all if it has announced none.
// It does not block.
func (f *Follower) Nudge() { f.inbox.missAll() }

// Run follows the primary until ctx is done. It reports errors and retries with backoff, while readers see the
// last good state.
//
// Once this node takes part in electing a new primary, it must reject the old primary's transactions. Run then
// stops retrying and just waits until ctx is done.
func (f *Follower) Run(ctx context.Context) {
	defer close(f.stopped)
	defer f.inbox.close()
	defer f.Database.failures.Store(0)
	defer f.Database.lost.Store(false)
	var retry backoff.Backoff
	for ctx.Err() == nil {
		started := time.Now()
		err := f.runOnce(ctx)
		if ctx.Err() != nil {
			return
		}
		if sqlitedb.Refused(err) != "" || errors.Is(err, dbfile.ErrForeign) {
			f.Database.Progress.SetState(api.StateRefused, err)
		} else {
			f.Database.Progress.SetState(api.StateCatchingUp, err)
		}
		if time.Since(started) > backoff.MaxDelay {
			retry.Reset()
		}
		if f.Database.Gate.Refuses(f.Upstream.Epoch) {
			// This node has taken part in electing a newer primary, so it must accept nothing more from this
			// one.
			<-ctx.Done()
			return
		}
		if errors.Is(err, errRepairRequested) {
			f.Database.Logger.Info("comparing the replica with the primary page by page", "database", f.Database.Name,
				"primary", f.Upstream.Primary)
			continue
		}
		if !errors.Is(err, pull.ErrUnknownDatabase) { // A database that its source lacks is not this node's fault.
			f.Database.failures.Add(1)
		}
		f.Database.Logger.Warn("replication was interrupted", "database", f.Database.Name, "primary", f.Upstream.Primary,
			"error", err, "retry_in", retry.Peek())
		retry.Wait(ctx)
	}
}

// runOnce makes the database file consistent with the local transaction log and the cluster's history. It
// creates or repairs the replica if necessary. It then applies the primary's transactions until an error
// occurs.
func (f *Follower) runOnce(ctx context.Context) error {
	if err := f.Database.CheckVolume(); err != nil {
		return err
	}
	if err := f.Database.CompleteMove(ctx); err != nil {
		return err
	}
	if err := f.Database.Unadopted.ResolveComparison(ctx, f.lookupChecksum); err != nil {
		return err
	}
	f.Database.Unadopted.InitializeEmpty()
	release := f.Database.OpenLimiter.AcquireBriefly(ctx)
	line, outdated, err := f.settlingTimeline(ctx)
	if err != nil {
		release()
		return err
	}
	found, forceRepair := f.startRepairs()
	repair, err := f.Database.Settle(ctx, line)
	repair = repair || outdated
	if errors.Is(err, dbfile.ErrForeign) && f.recognise(ctx) {
		// Only the database's checksum has identified the file, and equal changes to two pages cancel out in it. So
		// compare the pages. Forgetting the position makes a later attempt do so too, if this one is interrupted.
		if _, err = f.Database.Settle(ctx, f.Upstream.timeline()); err == nil {
			repair, err = true, f.Database.Replica().Forget(ctx)
		}
	} else if errors.Is(err, dbfile.ErrForeign) && f.lookedUp {
		err = f.evictUnrecognised(ctx, err)
	}
	release()
	if repair {
		// Settle has compared the file itself, and may have removed a stray WAL. An earlier report can miss pages.
		found = nil
	}
	if forceRepair {
		// A caller has requested a repair, so run one even if no damage was found. Overwriting the file loses
		// nothing, because any unreplicated commits were quarantined above. If the file is unusable, rename it
		// and download a new replica.
		repair, err = true, f.Database.replaceUnopenable(ctx, err)
	}
	absent := errors.Is(err, dbfile.ErrAbsent)
	switch {
	case absent:
		f.Database.Progress.SetState(api.StateSeeding, nil)
		if err = f.Database.CreatePlaceholder(); err == nil {
			err = f.seed(ctx)
		}
		if errors.Is(err, pull.ErrUnknownDatabase) {
			if err = errors.Join(err, f.noteLoss(ctx)); f.Database.Lost() {
				err = fmt.Errorf("open %s: %w (%w)", f.Database.Path, ErrLost, err)
			}
		}
	case err == nil && repair:
		f.Database.Progress.SetState(api.StateRepairing, nil)
		err = f.Database.repair(ctx, f.Upstream.Epoch, f.Upstream.Dial(f.Upstream.Primary), f.Upstream.timeline(), found)
		if errors.Is(err, pull.ErrUnknownDatabase) && f.Database.LacksReplica() {
			err = errors.Join(err, f.undoFromLog(ctx))
		}
	case err == nil:
		err = f.Database.finishMerge(ctx)
	}
	if err == nil {
		err = f.Database.CheckSeeded(ctx)
	}
	if repair || absent {
		f.repairErr = err
	}
	if err != nil {
		return err
	}
	return f.stream(ctx)
}

// evictUnrecognised handles a file that matches no state of the database. It returns [dbfile.ErrAbsent] once that file is
// in the quarantine, and an error that wraps refusal if the file must stay.
func (f *Follower) evictUnrecognised(ctx context.Context, refusal error) error {
	d := f.Database
	if d.Supersedes == nil || !d.Supersedes(d.Name) {
		return fmt.Errorf("%w (%w)", refusal, dbfile.ErrUnrecognised)
	}
	if err := d.Unadopted.QuarantineForeign(ctx); err != nil {
		return fmt.Errorf("quarantine %s, which is not the replica: %w", d.Path, err)
	}
	return dbfile.ErrAbsent
}

// undoFromLog removes quarantined commits from the replica without help from the primary, which has lost its file and
// can then copy the result.
func (f *Follower) undoFromLog(ctx context.Context) error {
	if !f.cannotUndo {
		err := f.Database.RepairFromLog(ctx)
		if f.cannotUndo = errors.Is(err, dbfile.ErrNotInLog); !f.cannotUndo {
			return err
		}
	}
	return errors.New("the primary has no file to repair this replica from; run lsnode status there for the next step")
}

// settlingTimeline returns the timeline against which the replica is checked for lost commits.
//
// With many databases, the cluster retains only a few terms, and cannot judge an older position. If the primary's
// database has passed through the same content, nothing was lost. The timeline then accepts the position, and outdated
// tells the caller to continue by comparing pages.
func (f *Follower) settlingTimeline(ctx context.Context) (line state.Timeline, outdated bool, err error) {
	line, name := f.Upstream.timeline(), f.Database.Name
	last, segments := f.Database.TXLog.Last(name), line.Segments(name)
	if last.IsZero() || len(segments) == 0 || last.Epoch >= segments[len(segments)-1].Epoch || line.IsDeleted(name, last) {
		return line, false, nil
	}
	at := segments[len(segments)-1].End
	if at.Checksum != last.Checksum {
		// A primary that responds with an error cannot tell, so the replica is quarantined.
		if at, err = f.lookupChecksum(ctx, last.Checksum); err != nil && !errors.As(err, new(*rpc.Error)) {
			return line, false, fmt.Errorf("check position %s with the primary: %w", last, err)
		}
	}
	if at.TXID < last.TXID {
		return line, false, nil
	}
	return state.Timeline{}, true, nil
}

// recognise asks the primary whether an unknown file at the replica's path is an earlier state of the database.
// If so, the file becomes the replica and recognise returns true.
//
// The check is expensive, so it is repeated only after an error. A skipped check returns false.
func (f *Follower) recognise(ctx context.Context) bool {
	if f.lookedUp || f.Upstream.LookupChecksum == nil {
		return false
	}
	known, err := f.Database.Unadopted.Recognise(ctx, f.lookupChecksum)
	// The check above reads the whole file, so later calls repeat it only if it failed.
	f.lookedUp = err == nil
	if err != nil && ctx.Err() == nil {
		f.Database.Logger.Warn("cannot determine whether the file at the replica's path is an earlier state of the database",
			"database", f.Database.Name, "error", err)
	}
	return known
}

// lookupChecksum asks the primary at which position the database had the given checksum.
func (f *Follower) lookupChecksum(ctx context.Context, sum walstream.Checksum) (walstream.Position, error) {
	if f.Upstream.LookupChecksum == nil {
		return walstream.Position{}, nil
	}
	return f.Upstream.LookupChecksum(ctx, f.Database.Name, sum)
}

// stream catches up and then applies the primary's transactions in order, until an error occurs.
func (f *Follower) stream(ctx context.Context) error {
	f.Database.Progress.SetState(api.StateCatchingUp, nil)
	if !f.caughtUp(ctx) {
		if err := f.pull(ctx, walstream.Position{}); err != nil {
			return err
		}
	}
	// The pull leaves out the transactions that have arrived meanwhile.
	for range f.inbox.len() {
		if err := cmp.Or(ctx.Err(), f.step(ctx)); err != nil {
			return err
		}
	}
	f.Database.removeSpools()
	f.Database.Progress.SetState(api.StateStreaming, nil)
	f.Database.failures.Store(0)
	f.Database.lost.Store(false)
	f.finishRepairs()
	checkDue, active := f.nextFileCheck(false), false
	for {
		var err error
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-f.inbox.work:
			active, err = true, f.step(ctx)
		case <-f.inbox.late:
			err = f.skipBacklog(ctx)
		case <-f.repairRequested:
			err = errRepairRequested
		case <-checkDue:
			if err = f.checkFile(ctx); err == nil {
				err = f.letWALRestart(ctx)
			}
			checkDue, active = f.nextFileCheck(active), false
		}
		if err != nil {
			return err
		}
	}
}

// step applies the oldest queued message, and pulls whatever is missing up to its end. If no message is queued, it
// pulls the transactions that the live stream has missed, if any.
func (f *Follower) step(ctx context.Context) error {
	m, ok := f.inbox.first()
	if !ok {
		if until, missed := f.inbox.takeMissed(); missed {
			return f.fillGap(ctx, until)
		}
		return nil
	}
	defer f.inbox.removeFirst()
	err := f.handleMessage(ctx, m)
	if errors.Is(err, errGap) && f.Database.TXLog.Last(f.Database.Name).Compare(m.Header.Pre) < 0 {
		if err = f.fillGap(ctx, m.Header.Pre); err == nil {
			err = f.handleMessage(ctx, m)
		}
	}
	switch {
	case errors.Is(err, errGap):
		return f.fillGap(ctx, m.Header.Post)
	case errors.Is(err, errAnnounced):
		return f.pull(ctx, m.Header.Post)
	}
	return err
}

// fileCheckInterval is how often a follower checks that its replica has not been replaced or overwritten. It
// checks at most filesPerInterval idle replicas in that time, so that they cost a bounded share of a core.
const (
	fileCheckInterval = 2 * time.Second
	filesPerInterval  = 1000
)

// fileCheckStagger is the spacing of the time slots within fileCheckInterval. Each replica's periodic file
// check runs in one slot, chosen by a hash of its name.
const fileCheckStagger = 200 * time.Millisecond

// nextFileCheck returns a channel that fires when this replica is due to be checked. Checks are staggered,
// because checking thousands of replicas at once would delay incoming commits.
func (f *Follower) nextFileCheck(active bool) <-chan time.Time {
	intervals := 1
	if !active {
		intervals += (f.Database.OpenCount() - 1) / filesPerInterval
	}
	return coalesce.AfterAmong(time.Duration(intervals)*fileCheckInterval, fileCheckStagger, f.Database.Name)
}

// checkFile returns an error if another program has replaced or overwritten the replica. To stay fast, it
// checks only a sample of a large file's pages. If such a file was written to but the sample is intact,
// checkFile starts a full verification in the background.
func (f *Follower) checkFile(ctx context.Context) error {
	many, err := f.Database.CheckTampering(ctx)
	if err == nil && many && f.Upstream.Examine != nil {
		go f.Upstream.Examine(ctx, f.Database)
	}
	return err
}

// caughtUp reports whether the local log ends where the primary's does, so that no pull is needed.
func (f *Follower) caughtUp(ctx context.Context) bool {
	if f.Upstream.Last == nil {
		return false
	}
	last, at, ok := f.Upstream.Last(ctx, f.Database.Name)
	if ok {
		f.Observe(last, at)
	}
	return ok && last == f.Database.TXLog.Last(f.Database.Name)
}

// fillGap pulls the transactions up to the given position, whose NATS messages did not arrive.
func (f *Follower) fillGap(ctx context.Context, until walstream.Position) error {
	before := f.Database.TXLog.Last(f.Database.Name)
	err := f.pull(ctx, until)
	if f.Database.TXLog.Last(f.Database.Name) != before {
		f.Database.Counts.Gaps.Inc()
	}
	return err
}

// handleMessage appends a transaction from the primary to the transaction log, and applies it. It ignores
// duplicates.
//
// It returns errGap if earlier transactions are missing, and errAnnounced if the message only announces a large
// transaction. In both cases the follower must pull the data.
func (f *Follower) handleMessage(ctx context.Context, m arrival) error {
	h, last := &m.Header, f.Database.TXLog.Last(f.Database.Name)
	switch {
	case h.Post.Compare(last) <= 0:
		return nil // The local log already has this transaction.
	case h.Pre != last:
		return errGap
	case m.Kind != stream.Whole && m.Kind != stream.Delta:
		return errAnnounced
	}
	txn, err := f.transaction(m.Message)
	if err != nil {
		return err
	}
	if err := f.Database.receive(ctx, f.Upstream.Epoch, txn, m.Record); err != nil {
		return err
	}
	f.Database.Counts.ApplyDelay.Observe(time.Since(m.at).Seconds())
	return nil
}

// receive appends a transaction to the log and then applies it to the replica. The transaction must start where
// the log ends. Pass its encoded form if that is available, and nil otherwise.
//
// The authority parameter is the current primary's epoch. receive fails if this node has since taken part in
// electing a newer primary.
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
	if txn.Kind == walstream.KindEpoch {
		d.NoteNewEpoch()
	}
	return markUnapplied(d.ApplyLogged(ctx, txn))
}

// Observe records that the primary was at pos at the given local time or later.
func (f *Follower) Observe(pos walstream.Position, at time.Time) {
	f.Database.Progress.ObservePrimary(pos, at)
	f.inbox.announce(pos)
}

// ObserveTip handles the primary's periodic announcement of its position. It makes the follower pull the commits
// that the live stream has lost, but not those that are still in transit.
func (f *Follower) ObserveTip(pos walstream.Position, beat Heartbeat) {
	f.Database.Progress.ObservePrimary(pos, beat.Sampled)
	f.inbox.heartbeat(pos, f.Database.TXLog.Last(f.Database.Name), beat)
}
