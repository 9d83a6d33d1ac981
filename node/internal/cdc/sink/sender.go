package sink

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/aligned"
	"github.com/lsnode/lsnode/node/internal/cdc/changelog"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/walstream/stream"
)

// Pair is a receiver and a database whose changes it gets, by their names.
type Pair struct{ Receiver, Database string }

// Node is the node that sends, in one term as primary. Its methods may be called at once.
type Node interface {
	// Databases returns those of which the node keeps a list of changes.
	Databases() map[string]bool
	// Follow is [feed.Feed.Follow] of a database.
	Follow(ctx context.Context, db, since string, tables []string, each func(changelog.Event) error) error
	// Place returns what was noted last; "": nothing.
	Place(Pair) string
	// Note has the cluster know how far receivers are, on return also the next primary. With none it tells whether it
	// could.
	Note(ctx context.Context, places map[Pair]string) error
}

// Config is what a [Sender] is made of.
type Config struct {
	Receivers []Receiver
	Node      Node          // required
	Logger    *slog.Logger  // required
	Wait      time.Duration // after a first attempt that has failed; default 1 s
}

// Sender sends changed rows to all receivers in one term. [Sender.Run] does it, once.
type Sender struct {
	cfg    Config
	noting sync.Mutex // held while places are noted, so that none is put back

	mu    sync.Mutex
	all   map[Pair]*delivery // guarded by mu
	ready bool               // the cluster can know places; guarded by mu
	err   error              // why it can't; guarded by mu
	since time.Time          // since when; guarded by mu
}

// target is a receiver as deliveries use it.
type target struct {
	*Receiver
	carrier
	atOnce int             // how many messages it gets at once at most
	ctx    context.Context // ends with the term, or when the receiver wants nothing any more
	end    context.CancelCauseFunc
}

const (
	// noteEvery is how often places are noted: what was taken since is sent again after the death of the node.
	noteEvery = time.Second
	// noteAtOnce is how many places are noted at once.
	noteAtOnce = 1000
)

// New returns a sender.
func New(cfg Config) *Sender {
	cfg.Wait = cmp.Or(cfg.Wait, time.Second)
	return &Sender{cfg: cfg, all: map[Pair]*delivery{}}
}

// Run sends until ctx ends.
func (s *Sender) Run(ctx context.Context) {
	var targets []*target
	for i := range s.cfg.Receivers {
		t := &target{Receiver: &s.cfg.Receivers[i]}
		t.ctx, t.end = context.WithCancelCause(ctx)
		defer t.end(nil)
		if t.prefix == "" {
			t.carrier, t.atOnce = newWebhook(t.Receiver), 100
		} else { // one that was not stored must not come after the next
			t.carrier, t.atOnce = &natsStream{t.Receiver, stream.NewKeeper(t.ctx, t.url.String(), t.login)}, 1
		}
		targets = append(targets, t)
	}
	var deliveries sync.WaitGroup
	for ctx.Err() == nil {
		if s.note(ctx) == nil {
			s.look(targets, &deliveries)
		}
		backoff.Wait(ctx, aligned.Later(noteEvery))
	}
	deliveries.Wait()
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), noteEvery)
	defer cancel()
	_ = s.note(last) // else the next primary sends a little twice
}

// look begins deliveries from new lists, and ends those from lists that are no more.
func (s *Sender) look(targets []*target, deliveries *sync.WaitGroup) {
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
			d := &delivery{to: t, database: db, sender: s, stop: stop, place: parsePlace(s.cfg.Node.Place(pair))}
			s.all[pair] = d
			deliveries.Go(func() { d.run(ctx) })
		}
	}
}

// note has the cluster know what has been taken.
func (s *Sender) note(ctx context.Context) error {
	s.noting.Lock()
	defer s.noting.Unlock()
	moved := map[Pair]string{}
	s.mu.Lock()
	ready := s.ready
	for pair, d := range s.all {
		if at := d.at().String(); at != s.cfg.Node.Place(pair) && len(moved) < noteAtOnce {
			moved[pair] = at
		}
	}
	s.mu.Unlock()
	if ready && len(moved) == 0 {
		return nil
	}
	err := s.cfg.Node.Note(ctx, moved)
	if ctx.Err() != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil && s.err == nil {
		s.since = time.Now()
		s.cfg.Logger.Warn("how far changed rows were sent can't be noted", "error", err)
	}
	s.ready, s.err = s.ready || err == nil, err
	return err
}

// Standing is how a receiver does with the changes of a database.
type Standing struct {
	Receiver string
	URL      string // without what may be secret
	Place    string // the ID of the last event that was taken; "": none; [feed.Start]: it needs all rows
	Err      error
	Since    time.Time // of Err
}

// Standing returns how all receivers of a database's changes do.
func (s *Sender) Standing(db string) (all []Standing) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.cfg.Receivers {
		if !r.Wants(db) {
			continue
		}
		pair := Pair{r.Name, db}
		is := Standing{Receiver: r.Name, URL: r.URL(), Place: parsePlace(s.cfg.Node.Place(pair)).id, Err: s.err,
			Since: s.since}
		if d := s.all[pair]; d != nil {
			d.mu.Lock()
			if is.Place = d.place.id; d.err != nil {
				is.Err, is.Since = d.err, d.since
			}
			d.mu.Unlock()
		}
		all = append(all, is)
	}
	return all
}
