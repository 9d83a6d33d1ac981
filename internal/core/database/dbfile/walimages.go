package dbfile

// This file verifies the pages of a WAL whose last commits are not logged.

import (
	"iter"

	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// loggedFrames returns how many frames of the WAL that h describes are logged.
func (in *inspector) loggedFrames(h sqlitefile.IndexHeader) uint32 {
	if last, _ := in.log.LastHeader(in.name); last.WAL.Salt == h.Salt {
		return last.WAL.Frame
	}
	return 0
}

// imagesValid checks logged pages against their page checksums, and later ones against their WAL checksums.
func (in *inspector) imagesValid(h sqlitefile.IndexHeader, offsets iter.Seq2[uint32, int64]) bool {
	loggedEnd := sqlitefile.FrameOffset(in.loggedFrames(h)+1, h.PageSize)
	page := make([]byte, h.PageSize)
	for no, offset := range offsets {
		if _, err := in.file.Wal().ReadAt(page, offset); err != nil {
			return false
		}
		if pagesum.Page(no, page) != in.table.Get(no) && (offset < loggedEnd || !in.checksumValid(h, page, offset)) {
			return false
		}
	}
	return true
}

// checksumValid reports whether the frame of the page at an offset continues the WAL's running checksum.
func (in *inspector) checksumValid(h sqlitefile.IndexHeader, page []byte, offset int64) bool {
	const size = sqlitefile.FrameHeaderSize
	var own, previous [size]byte
	_, ownErr := in.file.Wal().ReadAt(own[:], offset-size)
	// The WAL's header ends with a checksum, just as a frame's header does.
	_, err := in.file.Wal().ReadAt(previous[:], max(offset-size-int64(len(page)), sqlitefile.WALHeaderSize)-size)
	f := sqlitefile.ParseFrameHeader(own[:])
	return ownErr == nil && err == nil && f.Cksum == f.Next(h.BigEndian, sqlitefile.ParseFrameHeader(previous[:]).Cksum, page)
}
