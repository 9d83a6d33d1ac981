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

// overflow locates the extra objects that hold the archive voter's state when it is too large for one object.
// Normally that state is a single object, the record, which is replaced by compare-and-swap. With thousands of
// databases, its ordinary (version 1) encoding is split into overflow objects, and a small version 2 record
// lists their keys. The overflow objects are written first, so a change takes effect only when the record is
// written.
type overflow struct {
	objects []string // keys of the objects that hold the pieces of the encoded state, in order
	textSum sum      // SHA-256 of the whole encoded state, before it is split into pieces
	// contentSum is the SHA-256 of the Raft state and database content. It excludes the lease, so renewing the
	// lease alone does not change it.
	contentSum sum
}

type sum [sha256.Size]byte

// contentSum returns a hash of the record's Raft state and database content.
func (r *Record) contentSum() (sum, error) {
	h := sha256.New()
	e := json.NewEncoder(h) // sorts map keys, so the hash is deterministic
	err := e.Encode(content{Raft: r.Raft, Held: r.Held})
	return sum(h.Sum(nil)), errors.Join(err, e.Encode(r.tails()))
}

// encodeOverflow is like [Record.encode] for a record that is too large for one object. Instead of the content,
// the result holds the keys of the separate objects that store it, and their checksum.
func (r *Record) encodeOverflow(id string, key []byte) (text []byte, err error) {
	f := r.file(overflowVersion)
	f.Beside = r.overflow.objects
	if f.Sealed, err = Seal(key, f.associatedData(id), r.overflow.textSum[:]); err != nil {
		return nil, fmt.Errorf("encode record: %w", err)
	}
	return json.Marshal(f)
}

// putOverflow stores a [Record] whose encoding is too large for one object. It uploads the encoding in pieces
// and returns a small index of those pieces, which the caller writes in place of the full Record. If a write
// only renews the lease, putOverflow reuses the pieces that are already stored.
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

// contentPrefix starts the name of each object that holds one piece of an oversized [Record]. These objects are
// stored under [Folder].
const contentPrefix = "content-"

// IsContent reports whether key names an object that holds a piece of the state of the archive voter with the
// given ID. Such objects are used when that state is too large for one object. This package deletes them when
// it replaces their content.
func IsContent(id, key string) bool {
	name, ok := strings.CutPrefix(key, Folder(id)+contentPrefix)
	return ok && !strings.Contains(name, "/")
}

// deleteOverflow cleans up after a [Record] has been overwritten. A large Record is stored in pieces, each in
// its own object. deleteOverflow deletes the old Record's pieces, unless the new Record reuses them.
func (r *register) deleteOverflow(ctx context.Context, old, now *Record) {
	if old == nil || old.overflow == nil || old.overflow == now.overflow {
		return
	}
	// Ignore the error. Objects that could not be deleted now are deleted when the archive voter is removed.
	_ = r.store.Delete(ctx, old.overflow.objects...)
}

// loadOverflow completes a large record whose content is stored in separate objects. It reads and verifies
// those objects, and fills in the record's Raft state and unarchived commits.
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
		// Do not wrap ErrAbsent. The caller would conclude that the archive voter's whole state was deleted,
		// when only one piece of a large state is missing.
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

// Tails lets a restore read the commits that are not archived yet. When the archive acts as a Raft voter, the
// primary stores such commits in the voter's state. Tails reads that state from the named object and returns
// the [Tail.Open] data of each database. It does not need the cluster members' encryption key.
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
