package sink

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// ErrBackfill means that a request to resend tables to a receiver (a backfill) was rejected.
var ErrBackfill = errors.New("cannot backfill")

// backfillRequest is a request to send all rows of some tables to a receiver again.
type backfillRequest struct {
	tables []string
	saved  chan error // buffered; receives the result of saving the new offset
}

// Backfill resends all rows of the given tables to a webhook or NATS stream, interleaved with ongoing changes.
// If the request is rejected, the error wraps [ErrBackfill].
//
// It returns once the request is saved in the cluster state, so that the backfill survives a failover.
func (s *Sender) Backfill(ctx context.Context, pair Pair, tables []string) error {
	i := slices.IndexFunc(s.cfg.Receivers, func(r Receiver) bool { return r.Name == pair.Receiver })
	if i < 0 || !s.cfg.Receivers[i].Wants(pair.Database) {
		return fmt.Errorf("%w: the primary has no sink %q for this database; see lsnode status", ErrBackfill, pair.Receiver)
	}
	filter := s.cfg.Receivers[i].selection.filter()
	for _, table := range tables {
		if !filter.Wants(table) {
			return fmt.Errorf("%w: sink %s does not receive table %q; change its options first", ErrBackfill,
				pair.Receiver, table)
		}
	}
	s.mu.Lock()
	d := s.all[pair]
	s.mu.Unlock()
	if d == nil || d.currentOffset().id == "" {
		return fmt.Errorf("%w: delivery to sink %s has not started; see lsnode status", ErrBackfill, pair.Receiver)
	}
	d.mu.Lock()
	held := d.err
	d.mu.Unlock()
	// A backfill cannot proceed while delivery is paused to protect excluded values.
	if errors.Is(held, errExclusion) {
		return fmt.Errorf("%w: %w", ErrBackfill, held)
	}
	request := backfillRequest{tables, make(chan error, 1)}
	select {
	case d.backfills <- request:
	case <-d.done:
		return fmt.Errorf("%w: delivery to sink %s has stopped; see lsnode status", ErrBackfill, pair.Receiver)
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case err := <-request.saved:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// startBackfill schedules all rows of the given tables to be sent again. It saves the request in the cluster
// state, as part of the receiver's progress. The caller must first stop the goroutine that sends events to this
// receiver.
func (d *delivery) startBackfill(ctx context.Context, tables []string) error {
	at, err := d.currentOffset().withBackfill(tables, nil)
	if err != nil {
		return fmt.Errorf("%w: %w; nothing was requested", ErrBackfill, err)
	}
	return d.persistOffset(ctx, at)
}
