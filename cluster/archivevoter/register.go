package archivevoter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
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

// ErrLost means that the archive voter's [Record], which holds its past votes, was deleted or rolled back. The
// voter could now vote twice in one term, so it must be replaced by a voter with a new ID.
var ErrLost = errors.New("the archive voter record was deleted or replaced with an older version")

// ErrCopy means that the two hosts do not see each other's writes to the archive, for example because one of
// them uses a copy of it.
var ErrCopy = errors.New("the other host sees a different archive voter record, so it uses a different store, " +
	"possibly a copy of this one")

// A register provides cached access to a [Record], the object in the archive that holds the emulated Raft
// voter's state. Updates use compare-and-swap. Only one goroutine may use a register at a time.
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
	// The seen field holds the sequence number and write ID of the newest [Record] that this host has seen.
	// They let the host detect that the stored object was replaced with an older version.
	seen Record
	// claimSeenAt is when this host first saw the primary's latest claim, that is, its latest lease renewal.
	// This host considers the lease expired one lease duration after that time.
	claimSeenAt time.Duration
	// The rival field tracks whether the cluster's other host was just elected Raft leader. If so, this host
	// cannot get the archive voter's vote for a while. Another election could depose the winner before it
	// becomes primary.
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
	// maxRereads is how many times a read is retried if the store returns no [Record], or an older one than
	// this host has already seen. After that, the Record counts as lost.
	maxRereads = 3
)

// update runs a read-modify-write cycle on the stored [Record]. It reads the record unless the cache is valid,
// and passes the record to the decide callback. If the callback's verdict is Write, update stores the
// callback's result by compare-and-swap. It makes up to maxAttempts attempts.
//
// It returns the record on which the decision was based. If it wrote, it also returns the write's send time,
// from which a lease renewal counts.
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
				backoff.Sleep(ctx, retryDelay)
				continue
			}
			if writeID != "" && r.record.Write == writeID {
				return old, sent, Write, nil
			}
		}
		next, verdict := decide(r.record)
		// Wait if the store's rate limit requires it. After a wait, call decide again, so that the record to be
		// written includes any changes that arrived meanwhile.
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
			failed = writeError{err}
			backoff.Sleep(ctx, retryDelay)
		}
	}
	failed = cmp.Or(failed, errors.New("too many concurrent updates"))
	return nil, 0, 0, fmt.Errorf("update archive voter record: %w", failed)
}

// A writeError is the failure of a write, as opposed to a read or a conflict.
type writeError struct{ error }

func (e writeError) Unwrap() error { return e.error }

// probe writes and deletes an object beside the [Record]. Unlike the other methods, it is safe for concurrent use.
func (r *register) probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.timing.Request)
	defer cancel()
	key := r.newContentKey()
	_, err := r.store.Replace(ctx, key, "", []byte("probe"))
	if err == nil {
		_ = r.store.Delete(ctx, key) // as in deleteOverflow
	}
	return err
}

// write replaces the [Record] in the object store by compare-and-swap. It fails if the object has changed since
// this register last read or wrote it.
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
		backoff.Sleep(ctx, retryDelay)
	}
}

// The follows method reports whether a freshly read [Record] is at least as new as every version that this host
// has seen. If not, the store was rolled back.
//
// Each write gives the Record a sequence number and a random ID. Equal numbers must have equal IDs. A restart
// loses the remembered ID, so the first check after a restart compares only the numbers.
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

// The observe method caches a [Record] that this host has just read or written. If the primary's lease in the
// Record has changed, the countdown to its expiry restarts.
//
// Pass own=true if this host wrote the Record. Otherwise a new vote in the Record is taken for the other host's
// election win.
func (r *register) observe(record *Record, version string, own bool) {
	now := r.now()
	r.rival.See(record, own, now, r.timing)
	if r.record == nil || r.record.Lease != record.Lease {
		r.claimSeenAt = now
	}
	r.record, r.version, r.cacheValid, r.confirmedAt = record, version, true, now
	r.seen = Record{Number: record.Number, Write: record.Write}
}
