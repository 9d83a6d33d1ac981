package archivevoter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// Store is what the voter needs of the archive's store. Its methods may be called at once,
// and return when ctx ends.
type Store interface {
	// Read returns an object and its version. Reads are strong: what was written before is
	// there. [ErrAbsent] says that there is none.
	Read(ctx context.Context, key string) (content []byte, version string, err error)
	// Replace writes an object if its version is still the given one, "": if there is none,
	// and returns the new version; durable on return. [ErrChanged] says that it was another
	// one, which may be this one's content if an answer was lost; after any other error too it
	// may be there. A [BusyError] says that the store wants to be asked later: it is not to be
	// repeated by the store, since there may be more to write by then.
	Replace(ctx context.Context, key, version string, content []byte) (string, error)
	// Delete removes objects; one that does not exist is not an error.
	Delete(ctx context.Context, keys ...string) error
}

// What a [Store] says.
var (
	ErrAbsent  = errors.New("object does not exist")
	ErrChanged = errors.New("object was changed meanwhile")
)

// ErrLost: the record is not there, or is older than one that was seen. As a voter whose
// disk was set back it must not vote any more: another one has to take its place.
var ErrLost = errors.New("the voter's record in the archive was deleted, or an old one was put back")

// ErrCopy: two hosts have a record each, of which one is a copy.
var ErrCopy = errors.New("the other host has another record of this voter: its archive is another store, perhaps a copy of this one")

// register is the record as this host knows it, and how it is changed. It is used by one
// goroutine at a time.
type register struct {
	store  Store
	id     string
	key    []byte
	now    func() time.Duration
	timing Timing

	record  *Record // read or confirmed last; nil: none was
	version string
	known   bool          // nobody else has written since, as far as it is known
	looked  time.Duration // when it was known to be so
	seen    Record        // the one with the highest number: Number and Write
	claimed time.Duration // since when the claim is seen as it is
	rival   Rival         // what was seen of the other host's elections
	sent    string        // mark of the last write that was tried
	lost    error
	pace    pace
}

const (
	// tries bounds how often a change is begun anew because somebody else has written.
	tries = 8
	// pause is how long a request that failed waits before the next.
	pause = 50 * time.Millisecond
	// doubts is how often a record that is older than it can be is read again, before
	// it is taken for lost.
	doubts = 3
)

// change reads the record unless it is known, has decide say what is to be written, and
// writes that if nobody else has written meanwhile. It returns the record that was
// replaced, or that was left as it is, and when the write was sent.
func (r *register) change(ctx context.Context,
	decide func(*Record) (*Record, Verdict)) (old *Record, sent time.Duration, _ Verdict, err error) {
	var mark string // of a write whose answer is not known
	var failed error
	for range tries {
		if !r.known {
			if err := r.read(ctx); errors.Is(err, ErrLost) || errors.Is(err, ErrRecord) || errors.Is(err, ErrVersion) ||
				ctx.Err() != nil {
				return nil, 0, 0, errors.Join(err, failed)
			} else if err != nil {
				failed = err
				sleep(ctx, pause)
				continue
			}
			if mark != "" && r.record.Write == mark {
				return old, sent, Write, nil
			}
		}
		next, verdict := decide(r.record)
		if verdict == Write && r.pace.Await(ctx, r.now) { // more may have come meanwhile
			next, verdict = decide(r.record)
		}
		if verdict != Write {
			return r.record, 0, verdict, nil
		}
		old, sent = r.record, r.now()
		if mark, err = r.write(ctx, next); err == nil {
			return old, sent, Write, nil
		}
		if busy, ok := errors.AsType[*BusyError](err); ok {
			if ctx.Err() != nil {
				return nil, 0, 0, err
			}
			r.pace.Refused(r.now(), busy.After, r.timing.Request)
			failed = err
			continue
		}
		if !errors.Is(err, ErrChanged) {
			failed = err
			sleep(ctx, pause)
		}
	}
	failed = cmp.Or(failed, errors.New("somebody else writes it all the time"))
	return nil, 0, 0, fmt.Errorf("change the voter's record: %w", failed)
}

// sleep waits for d. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// write replaces the record as it is known. After an error it is not known what is there,
// and mark tells whether it is this.
func (r *register) write(ctx context.Context, next *Record) (mark string, err error) {
	next.Number, next.Write = 1, newMark()
	r.sent = next.Write
	if r.record != nil {
		next.Number = r.record.Number + 1
	}
	text, err := next.encode(r.id, r.key)
	if err == nil && len(text) > maxRecord {
		text, err = r.putBeside(ctx, next, text)
	} else {
		next.beside = nil
	}
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, r.timing.Request)
	defer cancel()
	r.known = false
	version, err := r.store.Replace(ctx, Key(r.id), r.version, text)
	if err != nil {
		return next.Write, err
	}
	old := r.record
	r.take(next, version, true)
	r.pace.Taken(r.looked)
	r.dropBeside(ctx, old, next)
	return next.Write, nil
}

// read reads the record.
func (r *register) read(ctx context.Context) error {
	if r.lost != nil {
		return r.lost
	}
	for doubt := 0; ; doubt++ {
		record, version, err := r.get(ctx)
		gone := errors.Is(err, ErrAbsent)
		if err != nil && !gone {
			return fmt.Errorf("read the voter's record: %w", err)
		}
		if !gone && r.follows(record) {
			r.take(record, version, record.Write == r.sent)
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("read the voter's record: %w", ctx.Err())
		}
		if doubt == doubts {
			r.lost = ErrLost
			return r.lost
		}
		sleep(ctx, pause)
	}
}

// follows tells whether a record can have come after all that were seen. Of those before
// this host's start only the number is known.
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
	if err == nil && record.beside != nil {
		err = r.getBeside(ctx, record)
	}
	return record, version, err
}

// take notes what is there, and since when a claim stands as it does.
func (r *register) take(record *Record, version string, own bool) {
	now := r.now()
	r.rival.See(record, own, now, r.timing)
	if r.record == nil || r.record.Lease != record.Lease {
		r.claimed = now
	}
	r.record, r.version, r.known, r.looked = record, version, true, now
	r.seen = Record{Number: record.Number, Write: record.Write}
}
