package stream

import (
	"cmp"
	"context"

	"github.com/nats-io/nats.go"
)

// Selection is the part of the live stream that a subscriber wants. The NATS server sends nothing else.
type Selection struct {
	// Databases lists the databases that the subscriber replicates.
	Databases []string
	// All is set if those are all the databases of the cluster. One wildcard subscription may then replace the
	// subscriptions for each database.
	All bool
	// Deltas asks for deltas instead of whole pages. Nothing arrives unless the primary sends deltas: it may be
	// too old, or its [ExternalConfig.Deltas] may return false.
	Deltas bool
}

// subjects returns the NATS subjects that deliver the selection.
func (s Selection) subjects(cluster string, external bool) map[string]bool {
	switch {
	case s.All && !s.Deltas:
		return map[string]bool{subjectAll(cluster): true}
	case s.All && !external:
		return map[string]bool{embeddedDeltaRoot + "*": true}
	}
	subjects := make(map[string]bool, len(s.Databases))
	for _, db := range s.Databases {
		if s.Deltas {
			subjects[deltaSubject(cluster, db, external)] = true
		} else {
			subjects[subject(cluster, db)] = true
		}
	}
	return subjects
}

// arrivalSlots is the capacity of the channel that merges a subscriber's subscriptions. The channel is drained
// immediately, so it only has to absorb one burst from the socket.
const arrivalSlots = 16 << 10

// subscriptions keeps the NATS subscriptions of one connection equal to a changing [Selection].
type subscriptions struct {
	nc       *nats.Conn
	cfg      *SubscriberConfig
	arrivals chan *nats.Msg
	current  map[string]*nats.Subscription // by subject
}

// update subscribes and unsubscribes as the selection requires. It returns a channel that is closed when the
// selection may have changed again.
func (s *subscriptions) update() (changed <-chan struct{}, err error) {
	selection, changed := s.cfg.Select()
	wanted := selection.subjects(s.cfg.Cluster, s.cfg.URL != "")
	for subj := range wanted {
		if s.current[subj] == nil {
			if s.current[subj], err = s.nc.ChanSubscribe(subj, s.arrivals); err != nil {
				return nil, err
			}
		}
	}
	for subj, sub := range s.current {
		if !wanted[subj] {
			delete(s.current, subj)
			if err := sub.Unsubscribe(); err != nil {
				return nil, err
			}
		}
	}
	return changed, nil
}

// receiveSelected is [Subscriber.receive] for a subscriber with a [Selection]. The NATS client limits the
// pending bytes only of each subscription, so the messages of all subscriptions wait for Handle in one queue.
func (s *Subscriber) receiveSelected(ctx context.Context, nc *nats.Conn) error {
	closed := nc.StatusChanged(nats.CLOSED)
	subs := &subscriptions{nc: nc, cfg: &s.cfg, arrivals: make(chan *nats.Msg, arrivalSlots),
		current: map[string]*nats.Subscription{}}
	changed, err := subs.update()
	if err := s.confirm(ctx, nc, err); err != nil {
		return err
	}
	pending := newQueue(s.cfg.Pending)
	defer pending.close()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-closed:
			return s.lostError(ctx, "receive live stream", cmp.Or(nc.LastError(), nats.ErrConnectionClosed))
		case <-changed:
			if changed, err = subs.update(); err != nil {
				return s.lostError(ctx, "subscribe", cmp.Or(nc.LastError(), err))
			}
		case msg := <-subs.arrivals:
			queued := pending.put(noticeBytes+len(msg.Data), func() {
				if ctx.Err() != nil {
					return
				}
				if err := s.handle(ctx, msg); err != nil {
					stop(err)
				}
			})
			if !queued {
				if n := s.dropped.Add(1); n&(n-1) == 0 {
					s.cfg.Logger.Warn(cannotKeepUp, "dropped", n)
				}
			}
		}
	}
}
