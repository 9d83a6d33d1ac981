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

// The emulated voter's state, a [Record], includes recent commits and can outgrow one object when there are
// thousands of databases. An overflow describes the pieces into which the Record is then split. The main object
// holds little more than the primary's lease and a list of the pieces.
//
// The pieces are written first, so a change takes effect atomically when the list is written.
type overflow struct {
	objects []string // keys of the objects that hold the pieces of the encoded state, in order
	textSum sum      // SHA-256 of the whole encoded state, before it is split into pieces
	// contentSum is a SHA-256 of a [Record]'s Raft state and commits. A large Record is uploaded in pieces. A
	// write that only renews the primary's lease leaves the sum unchanged, so those pieces need not be uploaded
	// again.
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

// encodeOverflow is like [Record.encode] for data that was too large for one object and has been uploaded in
// pieces. The result lists the names of the pieces, with a checksum, in place of the data.
func (r *Record) encodeOverflow(id string, key []byte) (text []byte, err error) {
	f := r.file(overflowVersion)
	f.Beside = r.overflow.objects
	if f.Sealed, err = Seal(key, f.associatedData(id), r.overflow.textSum[:]); err != nil {
		return nil, fmt.Errorf("encode record: %w", err)
	}
	return json.Marshal(f)
}

// putOverflow splits an oversized [Record] into pieces and uploads them. It returns a small encoded record that
// lists the pieces, for the caller to store. If the Raft state and the commits are unchanged, as after a mere
// lease renewal, it reuses the existing pieces.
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
			key := r.newContentKey()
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

// If the archive voter's [Record] is too large for one object, it is split into pieces under [Folder].
// contentPrefix starts the name of each piece.
const contentPrefix = "content-"

// newContentKey returns an unused key that [IsContent] recognizes.
func (r *register) newContentKey() string { return Folder(r.id) + contentPrefix + newWriteID() }

// IsContent reports whether an object key names a piece of the given archive voter's [Record]. A Record is
// stored in pieces if it is too large for one object. This package deletes obsolete pieces itself, so other
// packages must leave them alone.
func IsContent(id, key string) bool {
	name, ok := strings.CutPrefix(key, Folder(id)+contentPrefix)
	return ok && !strings.Contains(name, "/")
}

// A [Record] that is too large for one object is stored in extra objects. deleteOverflow deletes the extra
// objects of the old Record, unless the new Record still uses them.
func (r *register) deleteOverflow(ctx context.Context, old, now *Record) {
	if old == nil || old.overflow == nil || old.overflow == now.overflow {
		return
	}
	// Ignore the error. Leftover objects only waste space until their whole folder is deleted.
	_ = r.store.Delete(ctx, old.overflow.objects...)
}

// loadOverflow downloads the pieces of a state that was too large for one object, verifies their checksum, and
// decodes them into the given Record.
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
		// Do not wrap ErrAbsent. Only one piece of the voter's state is missing, but the caller would conclude
		// that the whole state was deleted.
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

// The Tails function returns, by database, the newest commits that a primary saved in the archive voter's
// [Record] but had not archived yet. A restore uses them. The key argument names the object that holds the
// Record.
//
// The function needs no encryption key, because it returns the commits still encrypted. Package voterlog
// decrypts them; see [Tail.Open].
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
