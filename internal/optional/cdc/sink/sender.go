package sink

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/walstream/stream"
)

// Pair names a receiver and a database whose changes it receives.
type Pair struct{ Receiver, Database string }

// Node is the sender's view of the node during one term as primary. It must be safe for concurrent use.
type Node interface {
	// Databases returns the set of databases that have a change log on this node.
	Databases() map[string]bool
	// Follow calls [changelog.Feed.FollowFilter] on the change log of db.
	Follow(ctx context.Context, db, since string, filter changelog.Filter, each func(changelog.Event) error) error
	// Columns calls [changelog.Feed.Columns] on the change log of db.
	Columns(db string) (map[string][]string, error)
	// Stalled calls [changelog.Feed.Stalled] on the change log of db.
	Stalled(db string) (since time.Time, err error)
	// Offset returns the last saved offset, or "" if there is none.
	Offset(Pair) string
	// SaveOffsets records in the cluster state how far row changes have been delivered. Once it returns nil,
	// any later primary sees that progress.
	//
	// Pass an empty map to test whether saving works.
	SaveOffsets(ctx context.Context, places map[Pair]string) error
}

// Config configures a [Sender].
type Config struct {
	Receivers []Receiver
	Node      Node          // required
	Logger    *slog.Logger  // required
	Wait      time.Duration // delay before the first retry; default 1s
	Epoch     uint64        // epoch in which this node is primary
	// StartAtEnd lists the pairs of receiver and database for which delivery skips the existing rows and sends
	// only new changes. The receiver's from=start option overrides it. The Sender deletes a pair from the map
	// when its delivery starts.
	StartAtEnd map[Pair]bool
}

// Sender delivers row changes to a fixed set of receivers while this node is primary. Each term needs a new
// Sender. Call [Sender.Run] at most once.
type Sender struct {
	cfg    Config
	saveMu vtime.Mutex // serializes saves, so that an older offset never overwrites a newer one

	mu    sync.Mutex
	all   map[Pair]*delivery // guarded by mu
	ready bool               // offsets have been saved successfully at least once; guarded by mu
	err   error              // error from the last save; guarded by mu
	since time.Time          // when saves started failing; guarded by mu
	began time.Time          // when the save in progress began, or zero; guarded by mu
}

// target is the run-time state of one receiver. If the receiver subscribes to several databases, they all share
// one target.
type target struct {
	*Receiver
	publisher
	// perEvent is true if the receiver acknowledges and deduplicates each event rather than each batch. The limits
	// of a batch then do not matter to it.
	perEvent bool
	ctx      context.Context // canceled when the Sender stops or the receiver responds 410 Gone
	cancel   context.CancelCauseFunc
}

const (
	// saveInterval is how often the receivers' offsets are saved in the cluster state. If the node dies, the
	// events acknowledged since the last save are sent again.
	saveInterval = time.Second
	// maxOffsetsPerSave limits the number of offsets in one save.
	maxOffsetsPerSave = 1000
	// stallTime is how long a delivery may wait for the cluster state before its status reports an error.
	stallTime = 30 * time.Second
)

var errUnrecorded = errors.New("delivery waits until the cluster has recorded its progress; " +
	"check that the database is replicated and that a majority of the voters respond")

// New returns a Sender, which is idle until Run is called.
func New(cfg Config) *Sender {
	cfg.Wait = cmp.Or(cfg.Wait, time.Second)
	return &Sender{cfg: cfg, all: map[Pair]*delivery{}}
}

// Run delivers changes until ctx is canceled.
func (s *Sender) Run(ctx context.Context) {
	var targets []*target
	for i := range s.cfg.Receivers {
		t := &target{Receiver: &s.cfg.Receivers[i]}
		t.ctx, t.cancel = context.WithCancelCause(ctx)
		defer t.cancel(nil)
		if t.prefix == "" {
			t.publisher = newWebhook(t.Receiver)
		} else {
			t.publisher = &natsStream{t.Receiver, stream.NewJetStream(t.ctx, t.url.String(), t.login)}
			t.perEvent = true
		}
		targets = append(targets, t)
	}
	var deliveries sync.WaitGroup
	for ctx.Err() == nil {
		if s.saveOffsets(ctx) == nil {
			s.syncDeliveries(targets, &deliveries)
		}
		backoff.Sleep(ctx, coalesce.Later(saveInterval))
	}
	deliveries.Wait()
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), saveInterval)
	defer cancel()
	_ = s.saveOffsets(last) // on failure the next primary merely resends a few events
}

// syncDeliveries starts sending the row changes of newly available databases to their subscribers. It stops
// sending for databases that are gone.
func (s *Sender) syncDeliveries(targets []*target, deliveries *sync.WaitGroup) {
	lists := s.cfg.Node.Databases()
	s.mu.Lock()
	defer s.mu.Unlock()
	for pair, d := range s.all {
		if !lists[pair.Database] {
			d.stop()
			delete(s.all, pair)
		}
	}
	for _, t := range targets {
		for db := range lists {
			pair := Pair{t.Name, db}
			if s.all[pair] != nil || !t.Wants(db) {
				continue
			}
			ctx, stop := context.WithCancel(t.ctx)
			d := &delivery{to: t, database: db, sender: s, stop: stop, done: ctx.Done(),
				backfills: make(chan backfillRequest), offset: t.firstOffset(s.resumeFacts(pair))}
			// A StartAtEnd entry makes a delivery skip the database's existing rows, and must apply only once.
			// If the entry stayed, rows would also be skipped after the database is removed and added again.
			delete(s.cfg.StartAtEnd, pair)
			s.all[pair] = d
			deliveries.Go(func() { d.run(ctx) })
		}
	}
}

// resumeFacts collects what is needed to decide where to start sending one database's changes to one receiver.
func (s *Sender) resumeFacts(pair Pair) resumeFacts {
	saved := func(receiver string) offset { return parseOffset(s.cfg.Node.Offset(Pair{receiver, pair.Database})) }
	return resumeFacts{saved: saved(pair.Receiver), startAtEnd: s.cfg.StartAtEnd[pair], epoch: s.cfg.Epoch, tag: newTag(),
		shared: slices.ContainsFunc(s.cfg.Receivers, func(other Receiver) bool {
			return other.Name != pair.Receiver && other.Wants(pair.Database) && saved(other.Name).untagged()
		})}
}

// saveOffsets stores changed offsets in the cluster state, at most maxOffsetsPerSave per call.
func (s *Sender) saveOffsets(ctx context.Context) error {
	return s.saveOffsetsUnless(ctx, func() bool { return false })
}

// saveOffsetsUnless stores delivery progress in the cluster state, unless the callback reports that it is
// already saved. The callback runs after any save in progress has finished.
func (s *Sender) saveOffsetsUnless(ctx context.Context, saved func() bool) error {
	s.saveMu.Lock()
	defer s.saveMu.Unlock()
	if saved() {
		return nil
	}
	moved := map[Pair]string{}
	s.mu.Lock()
	ready := s.ready
	for pair, d := range s.all {
		if at := d.currentOffset().String(); at != s.cfg.Node.Offset(pair) && len(moved) < maxOffsetsPerSave {
			moved[pair] = at
		}
	}
	s.mu.Unlock()
	if ready && len(moved) == 0 {
		return nil
	}
	s.mu.Lock()
	s.began = time.Now()
	s.mu.Unlock()
	err := s.cfg.Node.SaveOffsets(ctx, moved)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.began = (time.Time{}); ctx.Err() != nil {
		return err
	}
	if err != nil && s.err == nil {
		s.since = time.Now()
		s.cfg.Logger.Warn("cannot record delivery progress", "error", err)
	}
	s.ready, s.err = s.ready || err == nil, err
	return err
}

// Status describes the delivery of one database's changes to one receiver.
type Status struct {
	Receiver string
	URL      string // the receiver's address, without the parts that may be secret
	// Offset is normally the ID of the last change event that the receiver acknowledged. It may be ahead of the
	// progress saved in the cluster state. There are two special values:
	//   - [changelog.Start]: all existing rows are about to be sent.
	//   - "": delivery has no position yet.
	Offset  string
	Err     error
	Since   time.Time // when the failures started, if Err is set
	Warning string    // a likely mistake in the options that does not stop delivery
}

// Status returns the status of each receiver that subscribes to db.
func (s *Sender) Status(db string) (all []Status) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.cfg.Receivers {
		if !r.Wants(db) {
			continue
		}
		pair := Pair{r.Name, db}
		is := Status{Receiver: r.Name, URL: r.URL(), Offset: parseOffset(s.cfg.Node.Offset(pair)).id, Err: s.err,
			Since: s.since}
		waiting := s.began // A save that hangs also keeps deliveries from starting.
		if d := s.all[pair]; d != nil {
			d.mu.Lock()
			waiting = cmp.Or(d.waiting, waiting)
			if is.Offset = d.offset.id; d.err != nil {
				is.Err, is.Since = d.err, d.since
			}
			is.Warning = d.warning
			d.mu.Unlock()
			// A delivery waits for a stalled change log without failing.
			if since, err := s.cfg.Node.Stalled(db); err != nil && (is.Err == nil || since.Before(is.Since)) {
				is.Err, is.Since = err, since
			}
		}
		if is.Err == nil && !waiting.IsZero() && time.Since(waiting) >= stallTime {
			is.Err, is.Since = errUnrecorded, waiting
		}
		all = append(all, is)
	}
	return all
}
