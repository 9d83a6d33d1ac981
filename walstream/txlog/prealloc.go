package txlog

import (
	"sync/atomic"

	"github.com/lsnode/lsnode/walstream/txlog/internal/format"
)

const (
	// preallocSize is how many bytes of a segment are filled with zeros at a time.
	preallocSize = 256 << 10
	// smallSyncLimit decides whether to preallocate. After an fsync of fewer bytes than this, the log expects
	// more small, individually synced appends, and preallocates space for them.
	smallSyncLimit = 64 << 10
)

// preallocator writes zeros after the log's last record, for later records to overwrite. An fsync then has no
// new file size or block allocation to persist, which halves its duration on a shared disk. Bulk appends skip
// preallocation because it would write every byte twice. The zeros field is guarded like segment.preallocEnd.
type preallocator struct {
	// The "small" field is true if recent appends were small enough to benefit from preallocated log space.
	// Each fsync updates the field. It becomes true if the fsync covered fewer than smallSyncLimit bytes, all
	// in one segment file.
	small atomic.Bool
	zeros []byte
}

// synced records that an fsync covered the range [from, to) of the log. It enables the preallocation of file
// space if that range is small, and disables preallocation otherwise. For bulk appends, preallocating would
// write every byte twice.
func (r *preallocator) synced(from, to format.Location) {
	r.small.Store(from.Seg == to.Seg && to.Off-from.Off < smallSyncLimit)
}

// extend preallocates space in the segment s by writing zeros at the given offset, where its records stop. It
// does nothing if preallocation is disabled or the records still fit in the space preallocated earlier.
//
// A failed write, for example on a full disk, is not an error: extend truncates the file back to that offset.
// It returns an error only if the truncation fails.
func (r *preallocator) extend(s *segment, end int64) error {
	if end <= s.preallocEnd || !r.small.Load() {
		return nil
	}
	if r.zeros == nil {
		r.zeros = make([]byte, preallocSize)
	}
	if _, err := s.file.WriteAt(r.zeros, end); err != nil {
		r.small.Store(false)
		return s.file.Truncate(end)
	}
	s.preallocEnd = end + preallocSize
	return nil
}
