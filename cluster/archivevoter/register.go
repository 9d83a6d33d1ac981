package archivevoter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// Store is the object storage that holds the archive voter's state, a [Record]. Its methods must be safe for
// concurrent use and must return when ctx is done.
type Store interface {
	// Read returns an object and its version, or [ErrAbsent] if it does not exist. Reads must be strongly
	// consistent.
	Read(ctx context.Context, key string) (content []byte, version string, err error)
	// Replace durably writes an object if its current version equals the version argument, and returns the new
	// version. An empty version requires that the object does not exist.
	//
	// [ErrChanged] means that the version differed, possibly because this same write succeeded and its response
	// was lost. After other errors the write may also have taken effect. If the store is rate limited, Replace
	// must return a [BusyError] instead of retrying, because the caller may have newer content by then.
	Replace(ctx context.Context, key, version string, content []byte) (string, error)
	// Delete removes objects. Missing objects are not an error.
	Delete(ctx context.Context, keys ...string) error
}

// Errors returned by a [Store].
var (
	ErrAbsent  = errors.New("object does not exist")
	ErrChanged = errors.New("object was modified concurrently")
)

// ErrLost means that the archive voter's stored state, its [Record], was deleted or rolled back. The voter
// could now vote twice in one term, so it must be replaced by a voter with a new ID.
var ErrLost = errors.New("the archive voter record was deleted or replaced with an older version")

// ErrCopy means that the two hosts do not see each other's writes to the archive, for example because one of
// them uses a copy of it.
var ErrCopy = errors.New("the other host sees a different archive voter record, so it uses a different store, " +
	"possibly a copy of this one")

// register reads, caches and updates the archive voter's state (a [Record]), which is one object in the
// archive. Updates use compare-and-swap. Only one goroutine may use a register at a time.
type register struct {
	store  Store
	id     string
	key    []byte
	now    func() time.Duration
	timing Timing

	record      *Record // voter state last read or written, or nil
	version     string
	cacheValid  bool          // false if the voter's state must be read from the store again
	confirmedAt time.Duration // when a read or write last showed that the cached state is current
	// seen identifies the newest version of the voter's [Record] that this host has seen, so that a rollback
	// can be detected. Only its Number and Write fields are set.
	seen Record
	// claimSeenAt is when this host first saw the primary's latest lease renewal. This host counts the lease
	// duration from that time.
	claimSeenAt time.Duration
	// The rival field tracks whether the other host has just won an election and needs time to become primary.
	rival       Rival
	lastWriteID string // random ID of this host's last attempt to write the voter's state
	lost        error
	throttle    throttle
}

const (
	// maxAttempts limits the attempts at one update, whether they fail by conflict or by error.
	maxAttempts = 8
	// retryDelay is the wait before a failed store request is retried. It does not apply to a write that fails
	// because of a version conflict or a rate limit.
	retryDelay = 50 * time.Millisecond
	// maxRereads is how many times a read is retried if the voter's [Record] is missing or has gone back to an
	// older version. After that, the Record counts as lost.
	maxRereads = 3
)

// update runs a read-modify-write cycle on the archive voter's [Record]. It reads the record from the store
// unless the cache is valid, and passes the record to the decide callback. If the callback's verdict is Write,
// update stores the callback's result by compare-and-swap. It makes up to maxAttempts attempts.
//
// It returns the record on which the decision was based and, if it wrote, the time at which the write was sent.
func (r *register) update(ctx context.Context,
	decide func(*Record) (*Record, Verdict)) (old *Record, sent time.Duration, _ Verdict, err error) {
	var writeID string // ID of the last failed write, which may have taken effect anyway
	var failed error
	for range maxAttempts {
		if !r.cacheValid {
			if err := r.read(ctx); errors.Is(err, ErrLost) || errors.Is(err, ErrRecord) || errors.Is(err, ErrVersion) ||
				ctx.Err() != nil {
				return nil, 0, 0, errors.Join(cmp.Or(err, ctx.Err()), failed)
			} else if err != nil {
				failed = err
				sleep(ctx, retryDelay)
				continue
			}
			if writeID != "" && r.record.Write == writeID {
				return old, sent, Write, nil
			}
		}
		next, verdict := decide(r.record)
		// The store's rate limit may force this write to wait. If it did wait, compute the new state again, so
		// that the write includes any log entries and commits that arrived meanwhile.
		if verdict == Write && r.throttle.Await(ctx, r.now) {
			next, verdict = decide(r.record)
		}
		if verdict != Write {
			return r.record, 0, verdict, nil
		}
		old, sent = r.record, r.now()
		if writeID, err = r.write(ctx, next); err == nil {
			return old, sent, Write, nil
		}
		if busy, ok := errors.AsType[*BusyError](err); ok {
			if ctx.Err() != nil {
				return nil, 0, 0, err
			}
			r.throttle.Rejected(r.now(), busy.After, r.timing.Request)
			failed = err
			continue
		}
		if !errors.Is(err, ErrChanged) {
			failed = err
			sleep(ctx, retryDelay)
		}
	}
	failed = cmp.Or(failed, errors.New("too many concurrent updates"))
	return nil, 0, 0, fmt.Errorf("update archive voter record: %w", failed)
}

// sleep waits for d. It returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// write replaces the voter's stored [Record] by compare-and-swap. It fails if the Record has changed since this
// host last read or wrote it.
//
// A failed write may still have taken effect. To find out, reread the Record and compare its Write field with
// the returned ID.
func (r *register) write(ctx context.Context, next *Record) (writeID string, err error) {
	next.Number, next.Write = 1, newWriteID()
	r.lastWriteID = next.Write
	if r.record != nil {
		next.Number = r.record.Number + 1
	}
	text, err := next.encode(r.id, r.key)
	if err == nil && len(text) > maxRecord {
		text, err = r.putOverflow(ctx, next, text)
	} else {
		next.overflow = nil
	}
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, r.timing.Request)
	defer cancel()
	r.cacheValid = false
	version, err := r.store.Replace(ctx, Key(r.id), r.version, text)
	if err != nil {
		return next.Write, err
	}
	old := r.record
	r.observe(next, version, true)
	r.throttle.Accepted(r.confirmedAt)
	r.deleteOverflow(ctx, old, next)
	return next.Write, nil
}

// read refreshes the cache from the object store. If the object is missing or has been rolled back, read
// retries a few times to be sure. After that, this call and all later ones return ErrLost.
func (r *register) read(ctx context.Context) error {
	if r.lost != nil {
		return r.lost
	}
	for rereads := 0; ; rereads++ {
		record, version, err := r.get(ctx)
		gone := errors.Is(err, ErrAbsent)
		if err != nil && !gone {
			return fmt.Errorf("read archive voter record: %w", err)
		}
		if !gone && r.follows(record) {
			r.observe(record, version, record.Write == r.lastWriteID)
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("read archive voter record: %w", ctx.Err())
		}
		if rereads == maxRereads {
			r.lost = ErrLost
			return r.lost
		}
		sleep(ctx, retryDelay)
	}
}

// follows reports whether a freshly read [Record] is at least as new as every version that this host has seen.
// If not, the store was rolled back.
//
// Versions with the same sequence number must also have the same random write ID. After a restart, this host
// remembers only the number.
func (r *register) follows(record *Record) bool {
	return record.Number > r.seen.Number || record.Number == r.seen.Number &&
		(r.seen.Write == "" || record.Write == r.seen.Write)
}

func (r *register) get(ctx context.Context) (_ *Record, version string, err error) {
	ctx, cancel := context.WithTimeout(ctx, r.timing.Request)
	defer cancel()
	text, version, err := r.store.Read(ctx, Key(r.id))
	if err != nil {
		return nil, "", err
	}
	record, err := decode(text, r.id, r.key)
	if err == nil && record.overflow != nil {
		err = r.loadOverflow(ctx, record)
	}
	return record, version, err
}

// observe caches a [Record] that this host has just read or written. If the Record shows a lease renewal, the
// countdown to the lease's expiry restarts. The boolean argument is true if this host wrote the Record.
func (r *register) observe(record *Record, version string, own bool) {
	now := r.now()
	r.rival.See(record, own, now, r.timing)
	if r.record == nil || r.record.Lease != record.Lease {
		r.claimSeenAt = now
	}
	r.record, r.version, r.cacheValid, r.confirmedAt = record, version, true, now
	r.seen = Record{Number: record.Number, Write: record.Write}
}
