//go:build linux && cgo

package sqlitefile

import (
	"bytes"
	"fmt"
)

// The Cover method repairs pages that another process has overwritten in the database file, and returns how
// many it repaired.
//
// The WAL may still hold intact copies of those pages, but a checkpoint skips frames that are already
// checkpointed. Cover therefore adds the copies to w's current transaction as new frames. After the commit, the
// next checkpoint corrects the file.
//
// Call Cover before the WAL restarts, because a restart discards the copies.
func (w *Writer) Cover() (pages int, err error) {
	count, err := w.PageCount()
	if err != nil {
		return 0, err
	}
	seen, size := map[uint32]bool{}, w.f.PageSize
	buf, file, copied := make([]byte, size), make([]byte, size), w.f.Index.Backfill()
	for frame := w.hdr.MaxFrame; frame > 0; frame-- { // visit the newest frame of each page first
		no := w.f.Index.PageNo(frame)
		if seen[no] || no == 0 || no > count {
			continue
		}
		seen[no] = true
		if frame > copied {
			// This page needs no repair, because a later checkpoint will copy it from the WAL.
			continue
		}
		// Compare the frame with the page in the database file.
		if _, err := w.f.Wal.ReadAt(buf, FrameOffset(frame, size)+FrameHeaderSize); err != nil {
			return pages, fmt.Errorf("read frame %d: %w", frame, err)
		}
		if n, err := w.f.Main.ReadAt(file, int64(no-1)*int64(size)); err == nil && n == len(file) && bytes.Equal(file, buf) {
			continue
		}
		if err := w.Page(no, buf); err != nil {
			return pages, err
		}
		pages++
	}
	return pages, nil
}
