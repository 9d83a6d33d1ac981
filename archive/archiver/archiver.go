package archiver

import (
	"container/heap"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// atOnce is how many jobs of each lane are done at a time, of all databases.
var atOnce = [lanes]int{laneUpload: 4, laneUpkeep: 2, laneTest: 1}

// Archiver archives the databases of a node during one term. It is safe for
// concurrent use. New makes one, Run does the work.
type Archiver struct {
	cfg  Config
	wake chan struct{}

	mu        sync.Mutex
	databases map[string]*Database // guarded by mu
	queue     queue                // tasks that are due some time; guarded by mu
	starved   [lanes][]*task       // due, and no room for them; guarded by mu
	running   [lanes]int           // guarded by mu
}

// Database is one database's part in it.
type Database struct {
	a       *Archiver
	name    string
	touched atomic.Bool   // a commit was seen since the last upload began
	logged  atomic.Int64  // bytes of all commits that were seen
	telling chan struct{} // full while the cluster is told
	tasks   [lanes]*task

	// Guarded by a.mu:
	plan    *planner
	gone    bool      // it is archived no more
	seen    time.Time // when touched was set
	written int64     // of logged, what is archived
	errs    [lanes]error
	waiting waiters          // who wants a snapshot
	flushes waiters          // who waits for an upload to end
	testers waiters          // who waits for a test to end
	sent    map[string]int64 // sizes by key of what was put since it was last looked whether all can be restored

	// Of the upload lane's job:
	until walstream.TXID // the end of a segment that was tried to write; 0: none
	// Of the upkeep lane's job:
	heal    bool             // the next snapshot is made from the database: the archive is damaged
	proven  map[string]int64 // sizes by key of objects that were found good
	outline *restore.Outline // of the plan that was proven last; nil: everything is looked at
	whole   time.Time        // when everything was
	renewed bool             // a snapshot was wished for whom the archive is encrypted now

	folder folder
}

// task is one lane of a database.
type task struct {
	d       *Database
	lane    lane
	at      time.Time
	index   int // in the queue; -1: not there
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
	return &Archiver{cfg: cfg, wake: make(chan struct{}, 1), databases: map[string]*Database{}}
}

// Database takes a database in, or returns it if it was. If the cluster was not
// told that all of it is archived, it is looked after at once.
func (a *Archiver) Database(name string) *Database {
	a.mu.Lock()
	defer a.mu.Unlock()
	if d := a.databases[name]; d != nil {
		return d
	}
	now, told := time.Now(), a.cfg.Node.Report(name)
	d := &Database{a: a, name: name, telling: make(chan struct{}, 1), plan: newPlanner(a.cfg.Policy, told, now)}
	for l := range lanes {
		d.tasks[l] = &task{d: d, lane: l, index: -1}
	}
	a.databases[name] = d
	if last := a.cfg.Log.Last(name); last.TXID != told.TXID || last.Checksum != told.Checksum {
		d.touchLocked(now)
	}
	if a.cfg.Encrypted && told.TXID != 0 {
		d.plan.proveBy(now.Add(proveAfter)) // also of a database that rests
	}
	a.scheduleLocked(d, now)
	return d
}

// Forget lets a database go that is replicated no more. What is under way for it
// ends by itself. Of a nil archiver it does nothing.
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
	d.gone = true
	for l, t := range d.tasks {
		a.queue.remove(t)
		a.starved[l] = slices.DeleteFunc(a.starved[l], func(s *task) bool { return s == t })
		t.starved = false
	}
	d.waiting.answer(ErrUnknown)
}

// Touch says that a transaction of that many bytes was logged. It costs next to
// nothing and never blocks for long. Of a nil database it does nothing.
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

// Run archives until ctx ends. It returns with nothing under way.
func (a *Archiver) Run(ctx context.Context) error {
	var jobs sync.WaitGroup
	defer jobs.Wait()
	for {
		select {
		case <-time.After(a.startDue(ctx, &jobs)):
		case <-a.wake:
		case <-ctx.Done():
			return nil
		}
	}
}

// longWait is how long Run sleeps where nothing is due ever: it is woken.
const longWait = 1000 * time.Hour

// startDue starts what is due, as far as there is room, and returns how long it
// is until something else is.
func (a *Archiver) startDue(ctx context.Context, jobs *sync.WaitGroup) time.Duration {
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
		for a.running[l] < atOnce[l] && len(a.starved[l]) > 0 {
			t := a.starved[l][0]
			a.starved[l] = a.starved[l][1:]
			t.starved = false
			job, at := t.d.plan.next(l, now)
			if job == jobNone {
				a.queue.set(t, at)
				continue
			}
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

// run does one job and takes in how it went.
func (a *Archiver) run(ctx context.Context, t *task, j job) {
	err := a.do(ctx, t.d, j)
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	t.running = false
	a.running[t.lane]--
	switch {
	case t.lane == laneTest: // has taken it in itself
		t.d.testers.answer(err)
	case err == nil:
		if t.d.plan.succeeded(t.lane, j) {
			t.d.errs[t.lane] = nil
		}
		if !t.d.plan.wanted {
			t.d.waiting.answer(nil)
		}
	case ctx.Err() == nil:
		t.d.plan.failed(t.lane, j, now)
		t.d.errs[t.lane] = err
		t.d.waiting.answer(err)
		a.cfg.Observe(Event{Database: t.d.name, Kind: KindError, Time: now})
		a.cfg.Logger.Warn("archiving goes on later", "database", t.d.name, "error", err,
			"retry_in", t.d.plan.retry[t.lane].Sub(now))
	}
	if t.lane == laneUpload {
		t.d.flushes.answer(err)
	}
	a.scheduleLocked(t.d, now)
	a.wakeUp()
}

func (a *Archiver) do(ctx context.Context, d *Database, j job) error {
	switch j {
	case jobUpload:
		return a.upload(ctx, d)
	case jobReport:
		return a.tell(ctx, d)
	case jobSnapshot:
		return a.snapshot(ctx, d)
	case jobCompact, jobProve, jobSweep, jobRemove:
		return a.upkeep(ctx, d, j)
	case jobTest:
		return a.test(ctx, d)
	}
	return fmt.Errorf("archive %s: there is no job %d", d.name, j)
}

// upkeep does a job that is about what the archive has.
func (a *Archiver) upkeep(ctx context.Context, d *Database, j job) error {
	s, err := a.cfg.Node.Store(ctx)
	if err != nil {
		return err
	}
	switch j {
	case jobCompact:
		return a.compact(ctx, s, d)
	case jobProve:
		return a.prove(ctx, s, d)
	}
	now, err := a.storeTime(ctx, s)
	if errors.Is(err, errClocks) {
		a.putOff(d, err)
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

// scheduleLocked puts a database where it belongs in the queue.
func (a *Archiver) scheduleLocked(d *Database, now time.Time) {
	if d.gone {
		return
	}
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

// tell tells the cluster what is archived.
func (a *Archiver) tell(ctx context.Context, d *Database) error {
	select {
	case d.telling <- struct{}{}:
		defer func() { <-d.telling }()
	case <-ctx.Done():
		return fmt.Errorf("tell the cluster what is archived of %s: %w", d.name, ctx.Err())
	}
	a.mu.Lock()
	r := d.plan.report()
	a.mu.Unlock()
	if err := a.cfg.Node.Tell(ctx, d.name, r); err != nil {
		return fmt.Errorf("tell the cluster what is archived of %s: %w", d.name, err)
	}
	a.update(d, func(p *planner, now time.Time) { p.reported(r, now) })
	return nil
}

// update makes a transition of a database's plan.
func (a *Archiver) update(d *Database, change func(p *planner, now time.Time)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change(d.plan, time.Now())
}

// place is where this term's objects of a database go.
func (a *Archiver) place(d *Database, s store.Store) layout.Folder {
	return layout.EpochFolder(d.name, a.cfg.Epoch, s.Directory())
}

// Status is how the archive of a database stands.
type Status struct {
	TXID         walstream.TXID     // up to which all is archived; 0: nothing, or not known yet
	Checksum     walstream.Checksum // of the database there
	Time         time.Time          // of the newest commit there
	Transactions uint64             // that are not archived
	Bytes        int64              // of them, as they were logged
	Since        time.Time          // when the oldest of them was seen; zero: none
	Proven       walstream.TXID     // up to which it could be restored when that was looked at last; 0: never
	ProvenAt     time.Time          // when that was
	Tested       Proof              // the last real restore that went well
	Err          error              // of the last try, if it failed
	// Found means that this archiver has found or written TXID in the store. Otherwise TXID is only what an
	// earlier term has reported.
	Found bool
}

// Status returns how the archive of a database stands; the zero value for one
// that was not taken in.
func (a *Archiver) Status(name string) Status {
	a.mu.Lock()
	defer a.mu.Unlock()
	d := a.databases[name]
	if d == nil {
		return Status{}
	}
	s := Status{TXID: d.plan.archived.TXID, Checksum: d.plan.archived.Checksum, Time: d.plan.at, Since: d.plan.dirty,
		Proven: d.plan.proven.TXID, ProvenAt: d.plan.proven.At, Tested: d.plan.tests.last,
		Found: !d.plan.archived.IsZero(), Err: errors.Join(append(d.errs[:], d.plan.expired(time.Now()))...)}
	if s.TXID == 0 {
		s.TXID, s.Checksum, s.Time = d.plan.told.TXID, d.plan.told.Checksum, d.plan.told.Time
	}
	if last := a.cfg.Log.Last(name).TXID; last > s.TXID {
		s.Transactions = uint64(last - s.TXID)
		s.Bytes = d.logged.Load() - d.written
	}
	return s
}

// Snapshot writes the whole database now, and returns where it is. The archive
// has everything that was logged before the call.
func (a *Archiver) Snapshot(ctx context.Context, name string) (walstream.Position, error) {
	a.mu.Lock()
	d := a.databases[name]
	if d == nil {
		a.mu.Unlock()
		return walstream.Position{}, fmt.Errorf("archive a snapshot of %s: %w", name, ErrUnknown)
	}
	done := make(chan error, 1)
	d.waiting = append(d.waiting, done)
	now := time.Now()
	d.plan.wantSnapshot(a.cfg.Log.Last(name).TXID, now)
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
	d.waiting = slices.DeleteFunc(d.waiting, func(c chan error) bool { return c == done })
	if err != nil {
		return walstream.Position{}, fmt.Errorf("archive a snapshot of %s: %w", name,
			errors.Join(err, d.errs[laneUpload], d.errs[laneUpkeep]))
	}
	return d.plan.snapshotPos, nil
}

// waiters wait for a job to end. Each channel has room for its answer.
type waiters []chan error

// answer tells all of them how it has ended.
func (w *waiters) answer(err error) {
	for _, c := range *w {
		c <- err
	}
	*w = nil
}

// ErrUnknown: the database is not one that is archived here.
var ErrUnknown = errors.New("it is not archived by this node")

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

// set puts a task where a time belongs; the zero time takes it out.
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
