package archiver

import (
	"container/heap"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/archive/internal/ltxstream"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/walstream"
)

// laneConcurrency limits how many jobs run concurrently in each lane, across all databases. The lanes are
// uploads, maintenance and test restores.
var laneConcurrency = [lanes]int{laneUpload: 4, laneMaintenance: 2, laneTest: 1}

// Archiver archives a node's databases for as long as the node is primary, that is, for one Raft term. It
// is safe for concurrent use. Create one with [New] and start it with [Archiver.Run].
type Archiver struct {
	cfg  Config
	wake chan struct{}
	// opening estimates how long this primary takes to open its databases. Work that can wait does so for that long.
	opening time.Duration
	// maxStaged is the size above which a snapshot or a merged segment is streamed. Tests lower it.
	maxStaged int64
	// weights decide when a snapshot is worthwhile. Tests scale them down with the database.
	weights weights
	// sending is a semaphore that keeps the uploads within their lane's limit after they have lent their places.
	sending chan struct{}

	mu        sync.Mutex
	databases map[string]*Database // guarded by mu
	marks     map[string]*marked   // guarded by mu
	queue     queue                // tasks with a due time; guarded by mu
	// Tasks that are due but have not started yet. Each kind of work (uploads, maintenance, test restores) has
	// its own list. Guarded by mu.
	starved [lanes][]*task
	running [lanes]int // guarded by mu
	lent    int        // running jobs that have lent their place in the upload lane; guarded by mu
	// pauses counts the calls to Reset that are currently pausing the archiver. No job starts while it is above
	// zero. Guarded by mu.
	pauses int
	newest string // see [Archiver.Newest]; guarded by mu
	// shortened is when the retention was last shortened or a hold was last lifted. Guarded by mu.
	shortened time.Time
	evidence  storeEvidence // guarded by mu
}

// Database holds the archiver's state for one database.
type Database struct {
	a    *Archiver
	name string
	// touched is true if transactions may have been committed since the last upload began.
	touched atomic.Bool
	// logged is a running total, in bytes, of the new transactions that the archiver has been notified of.
	logged    atomic.Int64
	reporting chan struct{} // A semaphore that is held while archive progress is being reported to the cluster.
	reviewing vtime.Mutex   // serializes [Archiver.reviewAbandoned]
	tasks     [lanes]*task

	abandonments abandonments // guarded by reviewing

	// Guarded by a.mu:
	plan      *planner
	forgotten bool // the database was removed by Forget
	// Commits can arrive while an upload is running. The seen field records when the archiver first learned of
	// such a commit, so that the next upload can be scheduled from that time. Each upload resets the field to
	// zero when it starts.
	seen time.Time
	// Database.logged counts the bytes of new transactions. Database.written is the value that this counter had
	// when the last successful upload started. The difference is roughly the number of bytes left to archive.
	written         int64
	testErr         error   // the damage or cold storage that a test restore found, until another one passes
	snapshotWaiters waiters // callers waiting for a snapshot
	flushWaiters    waiters // callers waiting for an upload to finish
	testWaiters     waiters // callers waiting for a test restore to finish
	// uploadedSizes holds the sizes, by key, of the objects uploaded since the last periodic check of the
	// archive. The next check trusts these objects if their sizes still match.
	uploadedSizes map[string]int64
	// The result of the last successful restorability check. [Archiver.FlushVerified] builds on it instead of
	// checking the whole archive again.
	checked checked
	// snapshotDamage is the damage that a check found in a snapshot which another program had overwritten, or nil.
	snapshotDamage *restore.Hole

	recent recentUploads

	// Only this database's running upload job uses the next two fields, so they need no lock.
	retryEnd walstream.TXID // last TXID of a segment whose upload must be retried; 0 if none
	pageSize uint32         // at the last archived position; 0 if unknown
	// If the heal field is true, the archive is damaged. The next snapshot must then come from the live
	// database, not from archived objects.
	//
	// This field and the next eight need no lock, because a database runs only one maintenance job at a time.
	heal bool
	// The size, by key, of each object that passed the last periodic check of the archive. The next check skips
	// reading an object whose size is unchanged. The map is cleared if a check or a test restore finds damage
	// that requires a new snapshot.
	proven map[string]int64
	// outline remembers which objects were needed for a restore when the archive was last checked. The next
	// check can then skip older objects when it lists the store. If outline is nil, the next check lists
	// everything.
	outline    *restore.Outline
	fullListAt time.Time // when a periodic check last started to list all objects
	anchors    anchors   // as of the last periodic check; nil if the next check must be a full one
	// recheckAnchors is true from a failed spot check until a check has compared the snapshot with its tag.
	recheckAnchors bool
	snapshotSize   snapshotSize // of the snapshot that was last compared with the database
	// The encryption keys have changed, and a snapshot with the new keys has already been requested.
	rekeyRequested bool
	// metaRefreshed is set once [Archiver.refreshManifestMeta] needs no further attempt.
	metaRefreshed bool
	// renewed is the snapshot of this epoch that was last uploaded again, with the time of its first upload.
	renewed layout.Listed

	folder folder
}

// task schedules one database's jobs in one lane: uploads, maintenance or test restores. It runs one job at a
// time.
type task struct {
	d       *Database
	lane    lane
	at      time.Time
	index   int // Index in Archiver.queue; -1 if not queued.
	running bool
	starved bool
}

// New returns an archiver that has no databases yet.
func New(cfg Config) *Archiver {
	if cfg.Observe == nil {
		cfg.Observe = func(Event) {}
	}
	if cfg.File == nil {
		cfg.File = func(string) string { return "" }
	}
	if cfg.Agree == nil {
		cfg.Agree = func(string, time.Time) error { return nil }
	}
	if cfg.DeleteStore == nil {
		cfg.DeleteStore = func(ctx context.Context) (store.Store, error) { return cfg.Node.Store(ctx) }
	}
	a := &Archiver{cfg: cfg, wake: make(chan struct{}, 1), databases: map[string]*Database{}, marks: map[string]*marked{},
		maxStaged: ltxstream.MaxStaged, weights: defaultWeights, sending: make(chan struct{}, laneConcurrency[laneUpload])}
	if cfg.Registry != nil {
		names, _ := cfg.Registry.Names()
		a.opening = min(time.Duration(len(names))*openEach, maxOpening)
	}
	return a
}

const (
	openEach   = 5 * time.Millisecond // generous estimate of the time that a new primary needs to open one database
	maxOpening = 25 * time.Second     // the registry also lists deleted databases
	// openingRecheck is how long a due job is postponed if the opening has outlasted the estimate; see Config.Opening.
	openingRecheck = 5 * time.Second
)

// A failover renews the schema version of every database. If an archive lacks nothing else, the upload for the nth
// database waits for n*renewalEach, so that thousands of idle databases delay neither the failover nor the uploads of
// real commits. A commit or a flush ends the wait. With at most promptRenewals databases, none waits.
const (
	renewalEach    = 50 * time.Millisecond
	promptRenewals = 20
)

// Database returns the archiver's state for the named database. The first call registers the database, and
// schedules an upload unless the archive is recorded as up to date.
func (a *Archiver) Database(name string) *Database {
	a.mu.Lock()
	known := a.databases[name]
	many := len(a.databases) >= promptRenewals || a.opening > promptRenewals*openEach // the others may not be open yet
	a.mu.Unlock()
	if known != nil {
		return known
	}
	var renewal walstream.Header
	if a.cfg.SchemaRenewal != nil {
		renewal = a.cfg.SchemaRenewal(name)
	}
	inherited := a.cfg.Log.Last(name)
	onlyRenewals := many && a.inheritsOnlyRenewals(name, renewal)
	a.mu.Lock()
	defer a.mu.Unlock()
	if d := a.databases[name]; d != nil {
		return d
	}
	now, lastReport := time.Now(), a.cfg.Node.Report(name)
	d := &Database{a: a, name: name, reporting: make(chan struct{}, 1), plan: newPlanner(a.cfg.Policy, lastReport, now)}
	for l := range lanes {
		d.tasks[l] = &task{d: d, lane: l, index: -1}
	}
	a.databases[name], d.plan.hold = d, a.cfg.Hold
	recorded := func(p walstream.Position) bool { return p.TXID == lastReport.TXID && p.Checksum == lastReport.Checksum }
	switch last := a.cfg.Log.Last(name); {
	case recorded(last):
	case last == renewal.Post && recorded(renewal.Pre) && many:
		d.plan.deferred = now.Add(a.opening + a.cfg.Policy.Segment + time.Duration(len(a.databases))*renewalEach)
	case onlyRenewals && last == inherited: // they have waited before, so they now wait only for the opening
		d.plan.deferred = now.Add(min(a.cfg.Policy.Segment, time.Second))
	default:
		// The backlog can be as old as the last archived commit. If each term started a new interval, repeated
		// failovers could postpone the upload indefinitely.
		d.plan.waited = max(0, now.Sub(lastReport.Time))
		d.touchLocked(now)
	}
	d.plan.firstCheck = now.Add(max(a.opening, proveFirst) + time.Duration(len(a.databases))*proveFirstEach)
	if lastReport.TXID != 0 {
		// The Raft state says that this database was archived before. Objects may have been deleted since then,
		// or the encryption keys may have changed. Check the archive soon, even if the database stays idle.
		// Also search for expired objects, or a host that restarts often would never get to it.
		d.plan.proveBy(d.plan.firstCheck)
		d.plan.sweepBy(d.plan.firstCheck)
	}
	a.scheduleLocked(d, now)
	return d
}

// Forget unregisters a database that is no longer replicated. Its running jobs continue, but callers that are
// waiting for a job's result get [ErrUnknown]. Forget does nothing on a nil Archiver.
func (a *Archiver) Forget(name string) {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	d := a.databases[name]
	if d == nil {
		return
	}
	delete(a.databases, name)
	d.forgotten = true
	a.forgetNewestLocked(d)
	for l, t := range d.tasks {
		a.queue.remove(t)
		a.starved[l] = slices.DeleteFunc(a.starved[l], func(s *task) bool { return s == t })
		t.starved = false
	}
	d.snapshotWaiters.notify(ErrUnknown)
	d.flushWaiters.notify(ErrUnknown)
	d.testWaiters.notify(ErrUnknown)
}

// Touch notifies the archiver that a transaction of the given size was logged. It is cheap and blocks only
// briefly. It does nothing if d is nil.
func (d *Database) Touch(bytes int64) {
	if d == nil {
		return
	}
	d.logged.Add(bytes)
	if d.touched.Load() {
		return
	}
	d.a.mu.Lock()
	defer d.a.mu.Unlock()
	now := time.Now()
	d.touchLocked(now)
	d.a.scheduleLocked(d, now)
}

func (d *Database) touchLocked(now time.Time) {
	if d.touched.CompareAndSwap(false, true) {
		d.seen = now
		d.plan.sawCommit(now)
	}
}

// Run archives until ctx is done. It waits for running jobs before it returns.
func (a *Archiver) Run(ctx context.Context) error {
	var jobs sync.WaitGroup
	defer jobs.Wait()
	if a.cfg.Registry != nil {
		jobs.Go(func() { a.runMarks(ctx) })
	}
	for {
		select {
		case <-time.After(a.startDue(ctx, &jobs)):
		case <-a.wake:
		case <-ctx.Done():
			return nil
		}
	}
}

// longWait is how long Run sleeps when nothing is scheduled. New work wakes it earlier.
const longWait = 1000 * time.Hour

// isOpening reports whether work that can wait should wait; see [Config.Opening].
func (a *Archiver) isOpening() bool { return a.cfg.Opening != nil && a.cfg.Opening() }

// startDue starts the jobs that are due, as far as the concurrency limits allow. It returns how long to sleep
// until more work is due.
func (a *Archiver) startDue(ctx context.Context, jobs *sync.WaitGroup) time.Duration {
	opening := a.isOpening()
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	for len(a.queue) > 0 && !a.queue[0].at.After(now) {
		t := a.queue[0]
		a.queue.remove(t)
		t.starved = true
		a.starved[t.lane] = append(a.starved[t.lane], t)
	}
	for l := range lanes {
		for a.pauses == 0 && a.hasRoomLocked(l) && len(a.starved[l]) > 0 {
			t := a.starved[l][0]
			a.starved[l] = a.starved[l][1:]
			t.starved = false
			job, at := t.d.plan.next(l, now)
			if job == jobNone {
				a.queue.set(t, at)
				continue
			}
			if opening && t.d.plan.canWait(job) {
				a.queue.set(t, now.Add(openingRecheck))
				continue
			}
			t.d.plan.started(l, job, now)
			t.running = true
			a.running[l]++
			jobs.Go(func() { a.run(ctx, t, job) })
		}
	}
	if len(a.queue) == 0 {
		return longWait
	}
	return max(0, a.queue[0].at.Sub(now))
}

// run executes one job and records its result.
func (a *Archiver) run(ctx context.Context, t *task, j job) {
	err := a.do(ctx, t.d, j)
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	t.running = false
	a.running[t.lane]--
	failedCheck := j == jobProve && err != nil
	if failedCheck || t.d.testErr != nil {
		a.evidence.checkFailed = true
	}
	switch {
	// A test restore, which verifies the archive by restoring it, has already recorded its result. Just pass
	// the result on to the waiting callers.
	case t.lane == laneTest:
		t.d.testWaiters.notify(err)
	case err == nil:
		t.d.plan.succeeded(t.lane, j, now)
		if !t.d.plan.wanted {
			t.d.snapshotWaiters.notify(nil)
		}
	case ctx.Err() == nil:
		t.d.plan.failed(t.lane, j, err, now)
		if !j.expires() {
			t.d.snapshotWaiters.notify(err)
		}
		a.cfg.Observe(Event{Database: t.d.name, Kind: KindError, Time: now})
		level := slog.LevelWarn
		if errors.Is(err, errNoQuorum) { // The archive is not at fault, and a host that stays down has its own warning.
			level = slog.LevelInfo
		}
		a.cfg.Logger.Log(ctx, level, "archiving failed; retrying", "database", t.d.name, "error", err,
			"retry_in", t.d.plan.failures[j].retry.Sub(now))
	}
	if j == jobUpload {
		t.d.flushWaiters.notify(err)
	}
	a.scheduleLocked(t.d, now)
	a.wakeUp()
}

func (a *Archiver) do(ctx context.Context, d *Database, j job) error {
	switch j {
	case jobUpload:
		return a.upload(ctx, d)
	case jobReport:
		a.lend(1) // only concurrent reports can share Raft's fsyncs
		defer a.lend(-1)
		return a.publishReport(ctx, d)
	case jobSpotCheck:
		a.spotCheck(ctx, d)
		return nil
	case jobSnapshot:
		return a.snapshot(ctx, d)
	case jobCompact, jobProve:
		return a.maintain(ctx, d, j)
	case jobSweep, jobRemove:
		return a.expire(ctx, d, j)
	case jobTest:
		return a.test(ctx, d)
	}
	return fmt.Errorf("archive %s: unknown job %d", d.name, j)
}

// maintain compacts or checks a database's archive.
func (a *Archiver) maintain(ctx context.Context, d *Database, j job) error {
	s, err := a.cfg.Node.Store(ctx)
	if err != nil {
		return err
	}
	if j == jobCompact {
		return a.compact(ctx, s, d)
	}
	return a.prove(ctx, s, d)
}

// expire finds or deletes a database's expired objects, neither of which needs a successful write. Expiry depends
// on the time, so it is postponed if this host's or the store's clock may be wrong.
func (a *Archiver) expire(ctx context.Context, d *Database, j job) error {
	s, err := a.cfg.DeleteStore(ctx)
	if err != nil {
		return err
	}
	now, err := a.storeTime(ctx, s)
	if errors.Is(err, errClocks) {
		a.postponeDeletes(d, err)
		return nil
	}
	if err != nil {
		return err
	}
	if j == jobSweep {
		return a.sweep(ctx, s, d, now)
	}
	return a.remove(ctx, s, d, now)
}

// scheduleLocked updates the queue with the times at which the next jobs of database d are due. It leaves alone
// tasks that are running, or that are due and waiting to start. It does nothing if d was unregistered.
func (a *Archiver) scheduleLocked(d *Database, now time.Time) {
	if d.forgotten {
		return
	}
	d.plan.joinReportRound(now)
	for l, t := range d.tasks {
		if t.running || t.starved {
			continue
		}
		_, at := d.plan.next(lane(l), now)
		a.queue.set(t, at)
	}
	if len(a.queue) > 0 && a.queue[0].d == d {
		a.wakeUp()
	}
}

func (a *Archiver) wakeUp() {
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// publishReport reports the archive progress of d to the cluster.
func (a *Archiver) publishReport(ctx context.Context, d *Database) error {
	select {
	case d.reporting <- struct{}{}:
		defer func() { <-d.reporting }()
	case <-ctx.Done():
		return fmt.Errorf("report archive progress of %s to the cluster: %w", d.name, ctx.Err())
	}
	a.mu.Lock()
	r := d.plan.report()
	a.mu.Unlock()
	if err := a.cfg.Node.Tell(ctx, d.name, r); err != nil {
		return fmt.Errorf("report archive progress of %s to the cluster: %w", d.name, err)
	}
	a.update(d, func(p *planner, now time.Time) { p.reported(r, now) })
	return nil
}

// update calls the given function with d's planner and the current time, while holding a.mu.
func (a *Archiver) update(d *Database, change func(p *planner, now time.Time)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change(d.plan, time.Now())
}

// termFolder returns the archive folder of the current epoch, into which new segments and snapshots of d
// are uploaded.
func (a *Archiver) termFolder(d *Database, s store.Store) layout.Folder {
	return layout.EpochFolder(d.name, a.cfg.Epoch, s.Directory())
}

// Status describes the archive of one database.
type Status struct {
	TXID         walstream.TXID     // last archived transaction; 0 if none or not yet known
	Checksum     walstream.Checksum // database checksum at TXID
	Time         time.Time          // commit time of TXID
	Transactions uint64             // number of unarchived transactions
	// Bytes is the approximate size of the transactions that are not archived yet. It omits those from before
	// this node became primary.
	Bytes int64
	// when an upload first became necessary, normally because of a commit; zero if none is pending
	Since time.Time
	// Newest transaction that the last successful restorability check found restorable; 0 if none.
	Proven walstream.TXID
	// ProvenAt is when the periodic restorability check last confirmed that the archive can be restored.
	ProvenAt time.Time
	Tested   Proof // the last successful test restore
	// Err joins the archive's current problems, or is nil if there are none. A problem is a failing upload or
	// maintenance job, damage to the archive, or an overdue verification of the archive.
	Err error
	// Warning says why expired objects stay in the store, or is nil. Restores are unaffected.
	Warning error
	// The Found field is true once this archiver has seen the database in the object store. Until then,
	// Status.TXID is merely copied from the Raft state and has not been checked against the store.
	Found bool
	// Presumed is true if the database still awaits its first check, but its recorded progress is credible: this
	// archiver has found an earlier term's upload of another database, and none of its checks has failed.
	Presumed bool
}

// Status returns the archive status of a database, or the zero value if the database is not registered.
func (a *Archiver) Status(name string) Status {
	a.mu.Lock()
	defer a.mu.Unlock()
	d := a.databases[name]
	if d == nil {
		return Status{}
	}
	s := Status{TXID: d.plan.archived.TXID, Checksum: d.plan.archived.Checksum, Time: d.plan.at, Since: d.plan.dirty,
		Proven: d.plan.proven.TXID, ProvenAt: d.plan.proven.At, Tested: d.plan.tests.last,
		Found:   !d.plan.archived.IsZero() || d.checked.outline != nil,
		Err:     errors.Join(d.plan.err(), d.testErr, d.plan.expired(time.Now())),
		Warning: errors.Join(d.plan.unjudged, d.plan.undeleted)}
	s.Presumed = !s.Found && d.plan.recorded.txid != 0 && a.evidence.supportsRecords()
	if s.TXID == 0 {
		s.TXID, s.Checksum, s.Time = d.plan.lastReport.TXID, d.plan.lastReport.Checksum, d.plan.lastReport.Time
	}
	if last := a.cfg.Log.Last(name).TXID; last > s.TXID {
		s.Transactions = uint64(last - s.TXID)
		s.Bytes = d.logged.Load() - d.written
	}
	return s
}

// Snapshot archives a snapshot of the database now and returns its position. The snapshot includes
// everything that was logged before the call.
func (a *Archiver) Snapshot(ctx context.Context, name string) (walstream.Position, error) {
	a.mu.Lock()
	d := a.databases[name]
	if d == nil {
		a.mu.Unlock()
		return walstream.Position{}, fmt.Errorf("archive a snapshot of %s: %w", name, ErrUnknown)
	}
	done := make(chan error, 1)
	d.snapshotWaiters = append(d.snapshotWaiters, done)
	now := time.Now()
	last := a.cfg.Log.Last(name).TXID
	// The archiver may already be waiting to take a snapshot at the next commit, to repair a lost segment. On
	// an idle database that commit never comes, and the Snapshot method would hang. So lower the snapshot's
	// target to the last commit.
	d.plan.wantedTXID = min(d.plan.wantedTXID, last)
	d.plan.wantSnapshot(last, now)
	a.scheduleLocked(d, now)
	a.mu.Unlock()
	a.wakeUp()
	var err error
	select {
	case err = <-done:
	case <-ctx.Done():
		err = ctx.Err()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	d.snapshotWaiters = slices.DeleteFunc(d.snapshotWaiters, func(c chan error) bool { return c == done })
	if err != nil {
		return walstream.Position{}, fmt.Errorf("archive a snapshot of %s: %w", name,
			errors.Join(err, d.plan.err()))
	}
	return d.plan.snapshotPos, nil
}

// waiters holds the channels of callers that wait for a job. Each channel has a buffer for one result.
type waiters []chan error

// notify sends the job's result to all waiters and clears the list.
func (w *waiters) notify(err error) {
	for _, c := range *w {
		c <- err
	}
	*w = nil
}

// ErrUnknown is returned for a database that is not registered with the archiver.
var ErrUnknown = errors.New("this node does not archive the database")

// queue is a heap of tasks, the earliest first.
type queue []*task

func (q queue) Len() int           { return len(q) }
func (q queue) Less(i, j int) bool { return q[i].at.Before(q[j].at) }
func (q queue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].index, q[j].index = i, j
}
func (q *queue) Push(x any) {
	t := x.(*task)
	t.index = len(*q)
	*q = append(*q, t)
}
func (q *queue) Pop() any {
	old := *q
	t := old[len(old)-1]
	*q = old[:len(old)-1]
	t.index = -1
	return t
}

// set queues or reschedules t for the given time. The zero time removes t from the queue.
func (q *queue) set(t *task, at time.Time) {
	t.at = at
	switch {
	case at.IsZero():
		q.remove(t)
	case t.index < 0:
		heap.Push(q, t)
	default:
		heap.Fix(q, t.index)
	}
}

func (q *queue) remove(t *task) {
	if t.index >= 0 {
		heap.Remove(q, t.index)
	}
}
