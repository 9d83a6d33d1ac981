package dbfile

import (
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// aheadOfLog reports whether a replica's WAL has pages that differ from the log, and that replaying the log from the
// recorded position would not overwrite.
//
// The log can shrink without a reboot, if a write has failed and Linux has evicted the unwritten pages. The log cannot
// tell that from a tail that was never used. But it is synced before each checkpoint, so the WAL still has those commits.
func (in *inspector) aheadOfLog(recorded walstream.Position) bool {
	header, ok := in.file.Index().Header()
	if !ok || in.tableAt(in.log.Last(in.name)) == nil { // without page checksums, the whole file is read anyway
		return false
	}
	differing, page := map[uint32]bool{}, make([]byte, in.file.PageSize())
	for no, offset := range in.newestImages(header, in.file.Index().Backfill()) {
		if _, err := in.file.Wal().ReadAt(page, offset); err != nil || pagesum.Page(no, page) != in.table.Get(no) {
			differing[no] = true
		}
	}
	if len(differing) == 0 {
		return false
	}
	for txn, err := range in.log.Since(in.name, recorded) {
		if err != nil {
			return true
		}
		for p, err := range txn.Pages {
			if err != nil {
				return true
			}
			delete(differing, p.No)
		}
	}
	return len(differing) > 0
}
