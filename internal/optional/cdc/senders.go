package cdc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
	"github.com/lsnode/lsnode/internal/optional/cdc/sink"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/node/api"
)

// senders delivers row changes to the sinks while this node is primary.
type senders struct {
	feeds *Feeds

	primary primaryCheck

	mu           sync.Mutex
	specs        []string      // sink specifications from the configuration; guarded by mu
	sender       *sink.Sender  // The running sender, or an idle one that only reports status; guarded by mu.
	reconfigured chan struct{} // closed when the sinks are reconfigured; guarded by mu
}

// primaryPollInterval is how often to check whether this node has become primary.
const primaryPollInterval = 200 * time.Millisecond

// SetReceivers replaces the sink specifications, which must already be validated. Sinks that responded 410
// Gone are tried again.
func (s *senders) SetReceivers(texts []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reconfigured != nil {
		close(s.reconfigured)
	}
	s.specs, s.reconfigured = texts, make(chan struct{})
	s.sender = s.newSender(0)
}

// Receivers returns the current sink specifications.
func (s *senders) Receivers() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.specs
}

// newSender returns a sender for this node's term as primary in the given epoch. If epoch is zero, the
// sender is used only to report status.
func (s *senders) newSender(epoch uint64) *sink.Sender {
	receivers, _ := sink.ParseReceivers(s.specs) // already validated with the configuration
	n := senderNode{Feeds: s.feeds, epoch: epoch}
	now, startAtEnd := (*state.State)(nil), map[sink.Pair]bool{}
	if epoch != 0 {
		now = s.feeds.Cluster.State()
	}
	for _, r := range receivers {
		n.receivers = append(n.receivers, r.Name)
		if now != nil && now.IsNewSink(r.Name) {
			for _, db := range s.existing(now) {
				startAtEnd[sink.Pair{Receiver: r.Name, Database: db}] = true
			}
		}
	}
	return sink.New(sink.Config{Receivers: receivers, Node: n, Logger: s.feeds.Shared.Logger, Epoch: epoch,
		StartAtEnd: startAtEnd})
}

// existing returns the databases that predate a sink which is new in this term. They include the files that this
// primary is about to adopt, so that the result does not depend on whether it has adopted them yet.
func (s *senders) existing(now *state.State) []string {
	missing := s.feeds.Databases.Missing()
	local := slices.DeleteFunc(s.feeds.Databases.Names(), func(db string) bool {
		_, found := slices.BinarySearch(missing, db)
		return found
	})
	return append(local, now.Databases...)
}

// Send delivers changes to the sinks whenever this node is primary, until ctx is canceled.
func (s *senders) Send(ctx context.Context) error {
	s.feeds.Cluster.Server.Handle(methodSinks, s.handleSinks)
	var checker sync.WaitGroup
	defer checker.Wait()
	checker.Go(func() { s.checkPrimary(ctx) })
	for ctx.Err() == nil {
		s.mu.Lock()
		wanted, reconfigured := len(s.specs) > 0, s.reconfigured
		s.mu.Unlock()
		if t := s.feeds.Session(); wanted && t != nil && t.Ctx.Err() == nil {
			s.runTerm(ctx, t, reconfigured)
			continue
		}
		var poll <-chan time.Time
		if wanted {
			poll = coalesce.After(primaryPollInterval)
		}
		select {
		case <-ctx.Done():
		case <-reconfigured:
		case <-poll:
		}
	}
	return nil
}

// runTerm delivers changes until ctx is canceled, this node stops being primary, or the sinks are
// reconfigured.
func (s *senders) runTerm(ctx context.Context, t *role.Session, reconfigured <-chan struct{}) {
	ctx, end := t.Within(ctx)
	defer end()
	s.mu.Lock()
	if s.reconfigured != reconfigured {
		s.mu.Unlock()
		return
	}
	sender := s.newSender(uint64(t.Epoch))
	s.sender = sender
	s.mu.Unlock()
	var running sync.WaitGroup
	running.Go(func() { sender.Run(ctx) })
	select {
	case <-ctx.Done():
	case <-reconfigured:
		end()
	}
	running.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sender == sender {
		// This sender never runs. It only reports the delivery progress saved in the cluster state.
		s.sender = s.newSender(0)
	}
}

// receiversOf returns the status of each sink that receives changes of db.
func (s *senders) receiversOf(db string) (all []api.ChangesReceiver) {
	s.mu.Lock()
	sender := s.sender
	s.mu.Unlock()
	for _, is := range sender.Status(db) {
		r := api.ChangesReceiver{Name: is.Receiver, URL: is.URL, ID: is.Offset, Warning: is.Warning}
		if at := sink.Position(is.Offset); !at.IsZero() {
			r.TXID = at.TXID.String()
		}
		if is.Err == nil {
			is.Since, is.Err = s.primary.problem(s.feeds.Cluster.State().Primary.Epoch, is.Receiver, db)
		}
		if is.Err != nil {
			r.Error, r.Since = is.Err.Error(), is.Since.UTC().Format(time.RFC3339)
		}
		all = append(all, r)
	}
	return all
}

// Backfill implements [httpapi.Changes].
func (s *senders) Backfill(ctx context.Context, db, receiver string, tables []string) error {
	if _, err := s.feeds.Serving(ctx); err != nil {
		return err
	}
	if !s.feeds.Databases.ClusterDatabases()[db] {
		return api.ErrUnknownDatabase
	}
	if k := s.feeds.lookup(db); k != nil {
		for _, table := range tables {
			if found, err := k.HasTable(table); err != nil {
				return fmt.Errorf("%w: %w", api.ErrNotServed, err)
			} else if !found {
				return fmt.Errorf("%w: the change log has no table %q; check the name", api.ErrRefused, table)
			}
		}
	}
	s.mu.Lock()
	sender := s.sender
	s.mu.Unlock()
	err := sender.Backfill(ctx, sink.Pair{Receiver: receiver, Database: db}, tables)
	if errors.Is(err, sink.ErrBackfill) {
		return fmt.Errorf("%w: %w", api.ErrRefused, err)
	}
	return err
}

// senderNode implements [sink.Node] for one term as primary.
type senderNode struct {
	*Feeds
	epoch     uint64
	receivers []string
}

// Databases implements [sink.Node].
func (s senderNode) Databases() map[string]bool { return s.names() }

// Follow implements [sink.Node].
func (s senderNode) Follow(ctx context.Context, db, since string, filter changelog.Filter,
	each func(changelog.Event) error) error {
	k := s.lookup(db)
	if k == nil {
		return changelog.ErrNoLog
	}
	return k.FollowFilter(ctx, since, filter, each)
}

// Columns implements [sink.Node].
func (s senderNode) Columns(db string) (map[string][]string, error) {
	k := s.lookup(db)
	if k == nil {
		return nil, changelog.ErrNoLog
	}
	return k.Columns()
}

// Stalled implements [sink.Node].
func (s senderNode) Stalled(db string) (time.Time, error) {
	if k := s.lookup(db); k != nil {
		return k.Stalled()
	}
	return time.Time{}, nil
}

// Offset implements [sink.Node].
func (s senderNode) Offset(p sink.Pair) string {
	return s.Cluster.State().Sent[state.SentKey(p.Receiver, p.Database)]
}

// SaveOffsets implements [sink.Node].
func (s senderNode) SaveOffsets(ctx context.Context, places map[sink.Pair]string) error {
	sent := state.Sent{Epoch: s.epoch, Receivers: s.receivers, Cursors: map[string]string{}}
	for p, place := range places {
		sent.Cursors[state.SentKey(p.Receiver, p.Database)] = place
	}
	return s.Cluster.NoteSent(ctx, sent)
}
