package sink

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/internal/cdc/changelog"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
)

const (
	// batchBytes is the size at which a batch is sent. The batch includes the event that crosses the limit.
	batchBytes = 256 << 10
	// maxOffsetLen is the maximum length of an offset in the cluster state.
	maxOffsetLen = 1024
	// maxBackoff limits the exponential backoff between attempts. maxRetryAfter limits the delay that a
	// receiver can request.
	maxBackoff    = 5 * time.Minute
	maxRetryAfter = 24 * time.Hour
)

// offset records a receiver's progress in a change log.
type offset struct {
	id       string // last acknowledged event ID; empty if none; [changelog.Start] if the receiver needs all rows
	begins   int    // number of begin events sent
	complete bool   // all rows were delivered, but the complete event is still due
}

// String encodes the offset for storage in the cluster state.
func (p offset) String() string {
	switch {
	case p.complete:
		return p.id + "/" + strconv.Itoa(p.begins) + "/" + changelog.Complete
	case p.begins > 0:
		return p.id + "/" + strconv.Itoa(p.begins)
	}
	return p.id
}

func parseOffset(s string) offset {
	s, complete := strings.CutSuffix(s, "/"+changelog.Complete)
	id, begins, _ := strings.Cut(s, "/")
	n, _ := strconv.Atoi(begins) // a missing count means 0
	return offset{id, n, complete}
}

// delivery sends the changes of one database to one receiver.
type delivery struct {
	to       *target
	database string
	sender   *Sender
	stop     context.CancelFunc

	mu     sync.Mutex
	offset offset    // guarded by mu
	err    error     // why delivery is stalled, or nil; guarded by mu
	since  time.Time // when the stall started; guarded by mu
}

// run delivers events, retrying after errors, until ctx is canceled.
func (d *delivery) run(ctx context.Context) {
	defer func() {
		if errors.Is(context.Cause(ctx), errGone) {
			d.recordResult(errGone)
		}
	}()
	for failed := 0; ctx.Err() == nil; failed++ {
		began := time.Now()
		err := d.follow(ctx, d.currentOffset())
		if ctx.Err() != nil {
			return
		}
		if time.Since(began) > maxBackoff {
			failed = 0
		}
		d.recordResult(err)
		d.waitToRetry(ctx, failed, err)
	}
}

// follow delivers the events after the offset at.
func (d *delivery) follow(ctx context.Context, at offset) error {
	handle := d.eventHandler(ctx, at.begins)
	if at.complete {
		if err := handle(changelog.Completed(at.id)); err != nil {
			return err
		}
	}
	if at.id == "" && d.to.start {
		at.id = changelog.Start
	}
	return d.sender.cfg.Node.Follow(ctx, d.database, at.id, d.to.tables, handle)
}

// eventHandler returns the callback that receives events from the change log and batches them. A batch is
// one transaction, or part of a large one, so that a new primary resends identical batches and not merely
// identical events.
//
// During an initial snapshot, three facts must be saved in the cluster state before the receiver acts on
// them:
//   - The receiver needs all rows. It discards its data on a begin event, so another node must not resume
//     with changes only.
//   - A table has started. Changes to later tables are suppressed during a snapshot, so a row deleted in
//     the meantime could otherwise remain at the receiver forever.
//   - All rows were sent. Changes have different IDs after the snapshot, so a node that resumed the
//     snapshot would resend them as if they were new.
func (d *delivery) eventHandler(ctx context.Context, begins int) func(changelog.Event) error {
	var batch []message
	size, names := 0, keyGenerator{database: d.database, begins: begins}
	flush := func() error {
		messages := batch
		batch, size = nil, 0
		return d.deliver(ctx, messages)
	}
	return func(e changelog.Event) (err error) {
		key := names.next(e)
		switch e.Type {
		case changelog.Begin:
			err = d.persistOffset(ctx, offset{id: changelog.Start, begins: names.begins - 1})
		case changelog.Complete:
			if err = flush(); err == nil {
				err = d.persistOffset(ctx, offset{e.ID, names.begins, true})
			}
		}
		if err != nil {
			return err
		}
		if e.Type != "" {
			batch = append(batch, message{d.database, key, e.ID, e.Type, bytes.Clone(e.Data)})
			size += len(e.Data)
		}
		if e.Type == changelog.Change && len(batch) < d.to.maxBatch && size < batchBytes {
			return nil
		}
		if err := flush(); err != nil {
			return err
		}
		d.recordResult(nil)
		at := offset{id: e.ID, begins: names.begins}
		if e.Type == changelog.Begin || e.Type == changelog.Schema {
			return d.persistOffset(ctx, at)
		}
		d.setOffset(at)
		return nil
	}
}

// persistOffset advances to at and blocks until that offset is saved in the cluster state.
func (d *delivery) persistOffset(ctx context.Context, at offset) error {
	if len(at.String()) > maxOffsetLen {
		return errors.New("a table's name is too long to keep how far its rows were sent: leave it out, by naming the others with table=NAME behind the URL")
	}
	d.setOffset(at)
	for failed := 0; d.sender.cfg.Node.Offset(Pair{d.to.Name, d.database}) != at.String(); failed++ {
		if err := d.sender.saveOffsets(ctx); err != nil {
			d.waitToRetry(ctx, failed, err)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// deliver retries until the receiver acknowledges messages or ctx is canceled.
func (d *delivery) deliver(ctx context.Context, messages []message) error {
	if len(messages) == 0 {
		return nil
	}
	for failed := 0; ; failed++ {
		err := d.to.publish(ctx, messages)
		if errors.Is(err, errGone) {
			d.to.cancel(errGone)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err == nil {
			return nil
		}
		d.recordResult(err)
		d.waitToRetry(ctx, failed, err)
	}
}

// waitToRetry sleeps after an attempt that failed with err. failed counts the earlier failures.
func (d *delivery) waitToRetry(ctx context.Context, failed int, err error) {
	backoff.Wait(ctx, retryDelay(d.sender.cfg.Wait, failed, err))
}

// retryDelay returns an exponential backoff with jitter, or the delay that the receiver requested if that
// is longer.
func retryDelay(first time.Duration, failed int, err error) time.Duration {
	wait := min(first<<min(failed, 20), maxBackoff)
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

// recordResult stores the result of the last attempt and logs when delivery stalls or resumes.
func (d *delivery) recordResult(err error) {
	d.mu.Lock()
	was := d.err
	if d.err = err; was == nil {
		d.since = time.Now()
	}
	d.mu.Unlock()
	log := d.sender.cfg.Logger.With("receiver", d.to.Name, "database", d.database)
	switch {
	case was == nil && err != nil:
		log.Warn("changed rows can't be sent, and wait", "error", err)
	case was != nil && err == nil:
		log.Info("changed rows are sent again")
	}
}
