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
// thousands of databases. The content is a version 1 record split into several objects, to which a version
// 2 record refers. These objects are written first, so the write of the record is still the commit point.
type beside struct {
	objects []string // keys, in order
	text    sum      // of the concatenated objects
	content sum      // see Record.contentSum; a lease renewal does not change it
}

type sum [sha256.Size]byte

// contentSum returns a hash of the record's Raft state and database content.
func (r *Record) said() (sum, error) {
	h := sha256.New()
	e := json.NewEncoder(h) // sorts map keys, so the hash is deterministic
	err := e.Encode(content{Raft: r.Raft, Held: r.Held})
	return sum(h.Sum(nil)), errors.Join(err, e.Encode(r.tails()))
}

// encodeOverflow is like [Record.encode] for a record whose content is in overflow objects.
func (r *Record) encodeBeside(id string, key []byte) (text []byte, err error) {
	f := r.file(besideVersion)
	f.Beside = r.beside.objects
	if f.Sealed, err = Seal(key, f.bound(id), r.beside.text[:]); err != nil {
		return nil, fmt.Errorf("encode record: %w", err)
	}
	return json.Marshal(f)
}

// putOverflow stores text, the version 1 encoding of next, in overflow objects, unless next already refers
// to the same content. It returns the version 2 encoding that refers to those objects.
func (r *register) putBeside(ctx context.Context, next *Record, text []byte) ([]byte, error) {
	said, err := next.said()
	if err != nil {
		return nil, err
	}
	if next.beside == nil || next.beside.content != said {
		next.beside = &beside{text: sha256.Sum256(text), content: said}
		pieces := slices.Collect(slices.Chunk(text, maxRecord))
		errs := make([]error, len(pieces))
		var all sync.WaitGroup
		for i, piece := range pieces {
			key := Folder(r.id) + contentPrefix + newMark()
			next.beside.objects = append(next.beside.objects, key)
			all.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, r.timing.Request)
				defer cancel()
				if _, errs[i] = r.store.Replace(ctx, key, "", piece); errors.Is(errs[i], ErrChanged) {
					errs[i] = nil // the key is random, so this is our own write whose response was lost
				}
			})
		}
		all.Wait()
		if err := errors.Join(errs...); err != nil {
			return nil, fmt.Errorf("write what the voter's record names: %w", err)
		}
	}
	return next.encodeBeside(r.id, r.key)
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
func (r *register) dropBeside(ctx context.Context, old, now *Record) {
	if old == nil || old.beside == nil || old.beside == now.beside {
		return
	}
	_ = r.store.Delete(ctx, old.beside.objects...) // leftovers are deleted when the voter is removed
}

// loadOverflow reads and verifies a record's overflow objects and fills in its Raft and Held fields.
func (r *register) getBeside(ctx context.Context, record *Record) error {
	text, err := joined(ctx, r.store, record.beside.objects)
	if err != nil {
		return err
	}
	if record.beside.text != sha256.Sum256(text) {
		return fmt.Errorf("%w: its content is another one", ErrRecord)
	}
	inner, err := decode(text, r.id, r.key)
	if err != nil {
		return err
	}
	if inner.beside != nil {
		return fmt.Errorf("%w: its content names another one", ErrRecord)
	}
	record.Raft, record.Held = inner.Raft, inner.Held
	record.beside.content, err = record.said()
	return err
}

// readConcatenated reads the given objects and concatenates their content.
func joined(ctx context.Context, st Store, keys []string) (text []byte, err error) {
	for _, key := range keys {
		piece, _, err := st.Read(ctx, key)
		if errors.Is(err, ErrAbsent) { // do not wrap ErrAbsent: it would mean that the record itself is lost
			return nil, fmt.Errorf("%s is gone: somebody else has written the record meanwhile", key)
		}
		if err != nil {
			return nil, err
		}
		text = append(text, piece...)
	}
	return text, nil
}

// Tails reads the record at key and returns [Tail.Open] for each database. It does not need the voter's
// encryption key.
func Tails(ctx context.Context, st Store, key string) (map[string][]byte, error) {
	text, _, err := st.Read(ctx, key)
	var f file
	if err == nil {
		f, err = parse(text)
	}
	if err == nil && len(f.Beside) > 0 {
		if text, err = joined(ctx, st, f.Beside); err == nil {
			f, err = parse(text)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("read the voter's record: %w", err)
	}
	return f.Tails, nil
}
