package txlog

import (
	"sync/atomic"

	"github.com/lsnode/lsnode/walstream/txlog/format"
)

const (
	// preallocSize is how many bytes of a segment are filled with zeros at a time.
	preallocSize = 256 << 10
	// smallSyncLimit is the threshold for preallocation: if an fsync covered fewer bytes, the following appends
	// are assumed to be small and synced too.
	smallSyncLimit = 64 << 10
)

// preallocator writes zeros after the last record, for later records to overwrite. An fsync then has no
// file size or block allocation to persist, which halves its duration on a shared disk. Bulk appends skip
// preallocation because it would write every byte twice. All fields except small are guarded by Log.write.
type preallocator struct {
	small atomic.Bool // the last fsync covered less than smallSyncLimit
	zeros []byte
}

// synced notes whether the fsync that covered the range between from and to was small.
func (r *preallocator) synced(from, to format.Location) {
	r.small.Store(from.Seg == to.Seg && to.Off-from.Off < smallSyncLimit)
}

// extend writes more zeros after end if the workload is small appends and the previous zeros are used up.
// If that write fails, for example on a full disk, extend undoes it and returns an error only if undoing
// fails.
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
