package archivevoter

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
)

// overflow locates the content of a record that is too large for one compare-and-swap, as happens with
// thousands of databases. The ordinary (version 1) encoding of such a record is split into overflow
// objects, and a small version 2 record lists their keys. The overflow objects are written first, so a
// change still takes effect only when the record is written.
type overflow struct {
	objects    []string // keys of the overflow objects, in the order in which they are concatenated
	textSum    sum      // SHA-256 of the concatenated objects
	contentSum sum      // SHA-256 of the Raft state and database content; unchanged by a lease renewal
}

type sum [sha256.Size]byte

// contentSum returns a hash of the record's Raft state and database content.
func (r *Record) contentSum() (sum, error) {
	h := sha256.New()
	e := json.NewEncoder(h) // sorts map keys, so the hash is deterministic
	err := e.Encode(content{Raft: r.Raft, Held: r.Held})
	return sum(h.Sum(nil)), errors.Join(err, e.Encode(r.tails()))
}

// encodeOverflow is like [Record.encode] for a record whose content is in overflow objects.
func (r *Record) encodeOverflow(id string, key []byte) (text []byte, err error) {
	f := r.file(overflowVersion)
	f.Beside = r.overflow.objects
	if f.Sealed, err = Seal(key, f.associatedData(id), r.overflow.textSum[:]); err != nil {
		return nil, fmt.Errorf("encode record: %w", err)
	}
	return json.Marshal(f)
}

// putOverflow stores text, the oversized encoding of the record next, in new overflow objects. It reuses
// the existing objects if the Raft state and database content are unchanged. It returns a small record that
// refers to the objects, for the caller to write.
func (r *register) putOverflow(ctx context.Context, next *Record, text []byte) ([]byte, error) {
	contentSum, err := next.contentSum()
	if err != nil {
		return nil, err
	}
	if next.overflow == nil || next.overflow.contentSum != contentSum {
		next.overflow = &overflow{textSum: sha256.Sum256(text), contentSum: contentSum}
		pieces := slices.Collect(slices.Chunk(text, maxRecord))
		errs := make([]error, len(pieces))
		var all sync.WaitGroup
		for i, piece := range pieces {
			key := Folder(r.id) + contentPrefix + newWriteID()
			next.overflow.objects = append(next.overflow.objects, key)
			all.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, r.timing.Request)
				defer cancel()
				if _, errs[i] = r.store.Replace(ctx, key, "", piece); errors.Is(errs[i], ErrChanged) {
					// The key is random, so the object can exist only because an earlier attempt of this write
					// succeeded and its response was lost.
					errs[i] = nil
				}
			})
		}
		all.Wait()
		if err := errors.Join(errs...); err != nil {
			return nil, fmt.Errorf("write overflow object of the archive voter record: %w", err)
		}
	}
	return next.encodeOverflow(r.id, r.key)
}

// contentPrefix is the name prefix of overflow objects within [Folder].
const contentPrefix = "content-"

// IsContent reports whether key names an overflow object. These hold the content of a large record and are
// deleted when that content is replaced.
func IsContent(id, key string) bool {
	name, ok := strings.CutPrefix(key, Folder(id)+contentPrefix)
	return ok && !strings.Contains(name, "/")
}

// deleteOverflow deletes the overflow objects of a replaced record, unless the current record still uses
// them.
func (r *register) deleteOverflow(ctx context.Context, old, now *Record) {
	if old == nil || old.overflow == nil || old.overflow == now.overflow {
		return
	}
	_ = r.store.Delete(ctx, old.overflow.objects...) // leftovers are deleted when the voter is removed
}

// loadOverflow reads and verifies a record's overflow objects and fills in its Raft and Held fields.
func (r *register) loadOverflow(ctx context.Context, record *Record) error {
	text, err := readConcatenated(ctx, r.store, record.overflow.objects)
	if err != nil {
		return err
	}
	if record.overflow.textSum != sha256.Sum256(text) {
		return fmt.Errorf("%w: overflow checksum mismatch", ErrRecord)
	}
	inner, err := decode(text, r.id, r.key)
	if err != nil {
		return err
	}
	if inner.overflow != nil {
		return fmt.Errorf("%w: overflow object refers to another overflow object", ErrRecord)
	}
	record.Raft, record.Held = inner.Raft, inner.Held
	record.overflow.contentSum, err = record.contentSum()
	return err
}

// readConcatenated reads the given objects and concatenates their content.
func readConcatenated(ctx context.Context, st Store, keys []string) (text []byte, err error) {
	for _, key := range keys {
		piece, _, err := st.Read(ctx, key)
		// Do not wrap ErrAbsent: the caller would conclude that the voter's record is missing, not just an overflow
		// object.
		if errors.Is(err, ErrAbsent) {
			return nil, fmt.Errorf("overflow object %s is missing because the record was updated concurrently", key)
		}
		if err != nil {
			return nil, err
		}
		text = append(text, piece...)
	}
	return text, nil
}

// Tails reads the voter's record at the given object key and returns, by database, the unarchived commits
// that it stores for a restore ([Tail.Open]). It does not need the voter's encryption key.
func Tails(ctx context.Context, st Store, key string) (map[string][]byte, error) {
	text, _, err := st.Read(ctx, key)
	var f file
	if err == nil {
		f, err = parse(text)
	}
	if err == nil && len(f.Beside) > 0 {
		if text, err = readConcatenated(ctx, st, f.Beside); err == nil {
			f, err = parse(text)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("read archive voter record: %w", err)
	}
	return f.Tails, nil
}
