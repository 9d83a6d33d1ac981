package archivevoter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// Store is the part of the archive's store that the voter uses. Its methods must be safe for concurrent use
// and must return when ctx is done.
type Store interface {
	// Read returns an object and its version, or [ErrAbsent] if it does not exist. Reads must be strongly
	// consistent.
	Read(ctx context.Context, key string) (content []byte, version string, err error)
	// Replace durably writes an object if its version still equals version, and returns the new version. An
	// empty version requires that the object does not exist. [ErrChanged] means that the version differed,
	// possibly because this same write succeeded and its response was lost. After other errors the write may
	// also have taken effect. If the store is rate limited, Replace must return a [BusyError] instead of
	// retrying, because the caller may have newer content by then.
	Replace(ctx context.Context, key, version string, content []byte) (string, error)
	// Delete removes objects. Missing objects are not an error.
	Delete(ctx context.Context, keys ...string) error
}

// Errors returned by a [Store].
var (
	ErrAbsent  = errors.New("object does not exist")
	ErrChanged = errors.New("object was modified concurrently")
)

// ErrLost means that the record is missing or older than one seen before. Like any voter whose disk was
// rolled back, this voter must never vote again and has to be replaced.
var ErrLost = errors.New("the archive voter record was deleted or replaced with an older version")

// ErrCopy means that the two hosts see different objects as the record, for example because one uses a copy
// of the store.
var ErrCopy = errors.New("the other host sees a different archive voter record, so it uses a different store, " +
	"possibly a copy of this one")

// register caches the record on this host and updates it by compare-and-swap. Only one goroutine may use it
// at a time.
type register struct {
	store  Store
	id     string
	key    []byte
	now    func() time.Duration
	timing Timing

	record      *Record // last record read or written, or nil
	version     string
	cacheValid  bool          // the cached record is believed to be current
	confirmedAt time.Duration // when the cached record was last confirmed to be current
	seen        Record        // the newest record seen, for detecting a rollback; only Number and Write are set
	claimSeenAt time.Duration // when this host first saw the record's lease claim with its current value
	rival       Rival         // tracks the other host's elections, so that this host does not disrupt them
	lastWriteID string        // write ID of this host's last attempt to write the record
	lost        error
	throttle    throttle
}

const (
	// maxAttempts limits the attempts at one update, whether they fail by conflict or by error.
	maxAttempts = 8
	// retryDelay is the wait after a failed request.
	retryDelay = 50 * time.Millisecond
	// maxRereads is how many times a missing or outdated record is read again before it is declared lost.
	maxRereads = 3
)

// update runs a read-modify-write cycle on the voter's record. It reads the record unless the cache is
// valid, and calls decide. If the verdict is Write, it writes the new record by compare-and-swap. It makes
// up to maxAttempts attempts. It returns the record on which the decision was based and, if it wrote, the
// time at which the write was sent.
func (r *register) update(ctx context.Context,
	decide func(*Record) (*Record, Verdict)) (old *Record, sent time.Duration, _ Verdict, err error) {
	var writeID string // ID of the last write, if its outcome is unknown
	var failed error
	for range maxAttempts {
		if !r.cacheValid {
			if err := r.read(ctx); errors.Is(err, ErrLost) || errors.Is(err, ErrRecord) || errors.Is(err, ErrVersion) ||
				ctx.Err() != nil {
				return nil, 0, 0, errors.Join(err, failed)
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
		// The rate limit delayed the write. Call decide again, so that the write includes changes made meanwhile.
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

// write stores next as the voter's record, provided that the store still has the version that this host
// cached. After an error the outcome may be unknown; the caller finds out by reading the record and
// comparing its Write field with writeID.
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

// read refreshes the cached record. If the record stays missing or outdated, this call and all later ones
// return ErrLost.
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

// follows reports whether the given record is the newest one seen so far or a later one. For a record seen
// before this process started, only the number can be compared.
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

// observe caches a record and tracks when its lease claim last changed. The own flag means that this host
// wrote the record.
func (r *register) observe(record *Record, version string, own bool) {
	now := r.now()
	r.rival.See(record, own, now, r.timing)
	if r.record == nil || r.record.Lease != record.Lease {
		r.claimSeenAt = now
	}
	r.record, r.version, r.cacheValid, r.confirmedAt = record, version, true, now
	r.seen = Record{Number: record.Number, Write: record.Write}
}
