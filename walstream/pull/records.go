package pull

import (
	"iter"

	"github.com/lsnode/lsnode/walstream"
)

// bufferBytes is the maximum total size of the records that a RecordBuffer retains for one transaction.
const bufferBytes = 4 << 20

// RecordBuffer retains copies of a transaction's records, up to a size limit, while they are written to the
// log. Its memory is reused for the next transaction.
type RecordBuffer struct {
	records [][]byte
	// All is true if the buffer holds every record of the transaction so far. It becomes false when a record
	// does not fit or cannot be read.
	All   bool
	spare [][]byte
}

// While wraps the records iterator, so that the buffer keeps a copy of each record that is read. The buffer's
// previous content is discarded. Records beyond the buffer's size limit are still yielded, but are not copied,
// and k.All becomes false.
func (k *RecordBuffer) While(records iter.Seq2[[]byte, error]) iter.Seq2[[]byte, error] {
	k.spare, k.records, k.All = append(k.spare, k.records...), k.records[:0], true
	return func(yield func([]byte, error) bool) {
		size := 0
		for b, err := range records {
			if size += len(b); err == nil && size <= bufferBytes {
				k.records = append(k.records, append(k.spareBuffer(), b...))
			} else {
				k.All = false
			}
			if !yield(b, err) {
				return
			}
		}
	}
}

// Decoded iterates over the buffered records in decoded form.
func (k *RecordBuffer) Decoded(yield func(*walstream.Record, error) bool) {
	for _, b := range k.records {
		if !yield(walstream.DecodeRecord(b)) {
			return
		}
	}
}

// spareBuffer returns an empty buffer recycled from an earlier transaction, or nil.
func (k *RecordBuffer) spareBuffer() []byte {
	n := len(k.spare)
	if n == 0 {
		return nil
	}
	b := k.spare[n-1]
	k.spare = k.spare[:n-1]
	return b[:0]
}
