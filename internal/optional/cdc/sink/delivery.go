package sink

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

const (
	// maxOffsetLen limits the length in bytes of an encoded offset, which is stored in the cluster state.
	maxOffsetLen = 1024
	// maxScanLen is the room that an offset needs for a backfill's position within a table.
	maxScanLen = 220
	// maxBackoff limits the exponential backoff between attempts, before jitter is added. maxRetryAfter limits
	// the delay that a receiver can request.
	maxBackoff    = 5 * time.Minute
	maxRetryAfter = 24 * time.Hour
)

// delivery sends the changes of one database to one receiver.
type delivery struct {
	to       *target
	database string
	sender   *Sender
	stop     context.CancelFunc
	done     <-chan struct{} // closed when the delivery is stopped

	backfills chan backfillRequest
	// blocked is set when reading or checking an event fails, which a retry is likely to repeat. It is cleared once
	// delivery makes progress. Only [delivery.follow] and its callback use it.
	blocked bool

	mu      sync.Mutex
	offset  offset    // guarded by mu
	err     error     // Why delivery is stalled or has stopped, or nil. Guarded by mu.
	since   time.Time // when the stall started; guarded by mu
	waiting time.Time // since when the delivery has waited for its offset to be saved, or zero; guarded by mu
	warning string    // a likely mistake in the sink's options that does not stop delivery; guarded by mu
}

// run delivers events until ctx is canceled. It also handles user requests to resend tables. Each such request
// changes the delivery's position, so run restarts sending from there.
func (d *delivery) run(ctx context.Context) {
	for ctx.Err() == nil {
		following, interrupt := context.WithCancel(ctx)
		var follower sync.WaitGroup
		follower.Go(func() { d.followWithRetries(following) })
		var request backfillRequest
		select {
		case <-ctx.Done():
		case request = <-d.backfills:
		}
		interrupt()
		follower.Wait()
		if request.saved != nil {
			request.saved <- d.startBackfill(ctx, request.tables)
		}
	}
	if errors.Is(context.Cause(ctx), errGone) {
		d.recordResult(errGone)
	}
}

// followWithRetries delivers events, retrying after errors, until ctx is canceled.
func (d *delivery) followWithRetries(ctx context.Context) {
	for failed := 0; ctx.Err() == nil; failed++ {
		began := time.Now()
		err := d.follow(ctx, d.currentOffset())
		if ctx.Err() != nil {
			return
		}
		if errors.Is(err, errMoved) {
			failed = -1
			continue
		}
		if time.Since(began) > maxBackoff {
			failed = 0
		}
		// Deleting a database can close its change log just before the delivery is stopped.
		if failed > 0 || !errors.Is(err, context.Canceled) {
			d.recordResult(err)
		}
		d.waitToRetry(ctx, failed, err)
	}
}

// The follow method sends change events to the receiver, starting after the given offset in the change log.
//
// The offset also holds values that go into message IDs, such as a random tag. The method first saves the
// offset in the cluster state, so that the next primary resends messages with the same IDs after a failover.
func (d *delivery) follow(ctx context.Context, at offset) error {
	// Stay paused even if the event that caused the pause has expired, and its source table is gone.
	if err := d.to.selection.checkCopy(at.held); err != nil {
		return err
	}
	if err := d.persistOffset(ctx, at); err != nil {
		return err
	}
	pending := &batch{delivery: d}
	handle := d.eventHandler(ctx, at, pending)
	if at.complete {
		if err := handle(changelog.Completed(at.id)); err != nil {
			return err
		}
	}
	filter := d.to.selection.filter()
	filter.Idle = func() error { return pending.flushEarly(ctx) }
	filter.CheckCopy = func(c changelog.Copy, columns, source []string) error {
		c.Column = d.to.selection.renamedColumn(c, columns, source)
		if len(source) > 0 && !d.to.selection.mayCopy(c, columns, source) {
			return nil
		}
		if err := pending.flushEarly(ctx); err != nil {
			return err
		}
		return d.holdCopy(ctx, c)
	}
	started := false
	err := d.sender.cfg.Node.Follow(ctx, d.database, at.id, filter, func(e changelog.Event) error {
		err := handle(e)
		// Every attempt starts with a heartbeat, which has no Type. While delivery is blocked, that heartbeat must
		// not clear the error in the status, or each retry would reset the waiting time.
		if err == nil && e.Type == "" && (started || !d.blocked) {
			d.blocked = false
			d.recordResult(nil)
		}
		started = true
		return err
	})
	// The events before the one that failed are still due. Sending them fails only if ctx is canceled.
	_ = pending.flushEarly(ctx)
	d.blocked = d.blocked || started && ctx.Err() == nil
	return err
}

// eventHandler returns a callback that sends change events to the receiver in batches.
//
// Sometimes the receiver gets a copy of whole tables, between a "begin" and a "complete" event. After a
// failover, the next primary resumes from the last saved progress. The callback therefore saves its progress at
// three points:
//   - Before "begin", which makes the receiver discard its data. The next primary must know that the data needs
//     replacing.
//   - Before each table's first row. Otherwise the next primary would skip changes to that table, as it does
//     for tables not yet copied.
//   - Before "complete". Message IDs have a different form during a copy. If the next primary were still
//     copying, it would resend changes under new IDs, defeating deduplication.
func (d *delivery) eventHandler(ctx context.Context, at offset, pending *batch) func(changelog.Event) error {
	keys := keyGenerator{receiver: d.to.Name, database: d.database}
	exclusions, columns := exclusionCheck{delivery: d}, redactor{selection: d.to.selection}
	return func(e changelog.Event) (err error) {
		first := at.id == "" // A new receiver has no position yet. Its first position is saved immediately, below.
		known := at.known
		if e.Type == changelog.Begin { // It may pause delivery, and it moves the offset.
			if err := pending.flushEarly(ctx); err != nil {
				return err
			}
		}
		if at.known, err = d.trackTables(ctx, e, known); err != nil {
			return err
		}
		switch e.Type {
		case changelog.Begin:
			at.id, at.tagEpoch, at.complete = changelog.Start, 0, false
			err = d.persistOffset(ctx, at)
			at.begins++
			// A Begin event tells the client to discard all its data, so drop the events that are not sent yet.
			pending.discard()
		case changelog.Complete:
			if err = pending.flush(ctx); err == nil {
				at.id, at.complete = e.ID, true
				err = d.persistOffset(ctx, at)
			}
		}
		if err != nil {
			return err
		}
		if err := columns.decode(e); err != nil {
			return err
		}
		if err := exclusions.check(e, &columns.event); err != nil {
			return err
		}
		if key := keys.next(e, at); e.Type != "" {
			data, err := columns.redact(e)
			if err != nil {
				return err
			}
			pending.add(message{database: d.database, key: key, read: time.Now(), ID: e.ID, Event: e.Type, Data: data}, at)
		}
		if pending.continuesAfter(e.Type) {
			return nil
		}
		if err := pending.flush(ctx); err != nil {
			return err
		}
		at.id, at.complete = e.ID, false
		if table := d.to.selection.renamedIntoList(e); table != "" {
			return d.resend(ctx, at, table)
		}
		if first || at.known != known || e.Type == changelog.Begin || e.Type == changelog.Schema {
			return d.persistOffset(ctx, at)
		}
		d.setOffset(at)
		return nil
	}
}

// persistOffset sets the delivery's offset and blocks until it is saved in the cluster state. It fails if
// the offset is too long to store or ctx is canceled.
func (d *delivery) persistOffset(ctx context.Context, at offset) error {
	if len(at.String()) > maxOffsetLen {
		return errors.New("a table name is too long to store in the delivery cursor; " +
			"add exclude-table=NAME to the sink's options")
	}
	d.setOffset(at)
	want := at.String()
	saved := func() bool { return d.sender.cfg.Node.Offset(Pair{d.to.Name, d.database}) == want }
	d.setWaiting(time.Now())
	defer d.setWaiting(time.Time{})
	for attempts := 0; !saved(); attempts++ {
		// A save can succeed without storing this delivery's offset, because it covers at most maxOffsetsPerSave
		// deliveries, and omits a database that is not registered yet. Further attempts are left to [Sender.Run],
		// which makes one for all deliveries.
		if attempts >= 2 || d.sender.saveOffsetsUnless(ctx, saved) != nil {
			backoff.Sleep(ctx, d.sender.cfg.Wait)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// waitToRetry sleeps after an attempt that failed with err. The delay grows with the given number of earlier
// failures.
func (d *delivery) waitToRetry(ctx context.Context, failed int, err error) {
	backoff.Sleep(ctx, retryDelay(d.sender.cfg.Wait, failed, err))
}

// retryDelay returns how long to wait before the next attempt: an exponential backoff with jitter. If err
// carries a server's request to wait longer, retryDelay honors it, up to maxRetryAfter.
func retryDelay(first time.Duration, failed int, err error) time.Duration {
	wait := backoff.Delay(first, maxBackoff, failed)
	wait += rand.N(wait/5 + 1) // jitter, so that deliveries do not all retry together
	if later := (*retryAfterError)(nil); errors.As(err, &later) {
		wait = max(wait, min(later.after, maxRetryAfter))
	}
	return wait
}

// currentOffset returns the receiver's progress, which may not be saved yet.
func (d *delivery) currentOffset() offset {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.offset
}

func (d *delivery) setOffset(at offset) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.offset = at
}

func (d *delivery) setWaiting(since time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.waiting = since
}

// recordResult stores the result of the last attempt and logs when delivery stalls or resumes.
func (d *delivery) recordResult(err error) {
	d.mu.Lock()
	was := d.err
	if d.err = err; was == nil {
		d.since = time.Now()
	}
	d.mu.Unlock()
	switch log := d.sender.cfg.Logger; {
	case was == nil && err != nil:
		log.Warn("cannot deliver changes to a sink; retrying", "receiver", d.to.Name, "database", d.database, "error", err)
	case was != nil && err == nil:
		log.Info("delivery of changes resumed", "receiver", d.to.Name, "database", d.database)
	}
}
