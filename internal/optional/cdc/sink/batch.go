package sink

import (
	"context"
	"errors"

	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
)

// batchBytes is the size at which a batch is sent. The batch includes the event that crosses the limit.
const batchBytes = 256 << 10

// A batch holds the messages that a delivery has read, but that the receiver has not acknowledged.
//
// A webhook's batch never spans two transactions, so changes that are resent after a failover form the same batches.
// A receiver that deduplicates each event needs no such rule. Its batch grows for as long as the change log has more
// events, so that small transactions share a round trip.
type batch struct {
	*delivery
	messages []message
	size     int // total length of the messages' data
}

// add appends a message. The delivery's offset was at when it read the message's event.
func (b *batch) add(m message, at offset) {
	// Other events may change more of the offset than its ID, which is left to [delivery.eventHandler].
	if b.to.perEvent && (m.Event == changelog.Change || m.Event == changelog.Transaction) {
		resume := at
		resume.id, resume.complete = m.ID, false
		m.resume = &resume
	}
	b.messages, b.size = append(b.messages, m), b.size+len(m.Data)
}

// continuesAfter reports whether the batch can wait for more messages after an event of the given type.
func (b *batch) continuesAfter(event string) bool {
	spansTransactions := event == changelog.Transaction && b.to.perEvent
	hasRoom := len(b.messages) < b.to.maxBatch() && b.size < batchBytes
	return hasRoom && (event == changelog.Change || spansTransactions)
}

func (b *batch) discard() { b.messages, b.size = nil, 0 }

// flushEarly is like flush, but leaves a webhook's batch alone, whose end must not depend on timing.
func (b *batch) flushEarly(ctx context.Context) error {
	if !b.to.perEvent {
		return nil
	}
	return b.flush(ctx)
}

// flush publishes the messages, retrying until the receiver acknowledges them or ctx is canceled. A 410 Gone response
// cancels all deliveries to the receiver.
func (b *batch) flush(ctx context.Context) error {
	defer b.discard()
	for failed := 0; len(b.messages) > 0; failed++ {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		err := b.to.publish(ctx, b.messages, func(count int) {
			b.acknowledge(count)
			failed = 0
		})
		if errors.Is(err, errGone) {
			b.to.cancel(errGone)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err == nil {
			b.acknowledge(len(b.messages))
			return nil
		}
		b.recordResult(err)
		b.waitToRetry(ctx, failed, err)
	}
	return nil
}

// acknowledge removes the first count messages, which the receiver has acknowledged.
func (b *batch) acknowledge(count int) {
	for _, m := range b.messages[:count] {
		if m.resume != nil {
			b.setOffset(*m.resume)
		}
	}
	b.messages, b.blocked = b.messages[count:], false
	b.recordResult(nil)
}
