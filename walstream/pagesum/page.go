package pagesum

import (
	"encoding/binary"
	"slices"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// markOffset is the offset of SQLite's write version byte in page 1. lsnode changes that byte to make a
// replica read-only, so it differs between otherwise identical databases.
const markOffset = 18

// Page returns the checksum of one page, compatible with ChecksumPage of the LTX library. The page size is
// len(data).
//
// lsnode makes a replica read-only by changing byte 18 of page 1. That must not change the checksum, so the
// byte is hashed with the value that it has in an ordinary WAL database; data is not modified. Page returns
// 0 for SQLite's lock-byte page, which is excluded from the database checksum.
func Page(no uint32, data []byte) walstream.Checksum {
	if sqlitefile.ValidPageSize(uint32(len(data))) && no == sqlitefile.LockBytePage(uint32(len(data))) {
		return 0
	}
	var head [4]byte
	binary.BigEndian.PutUint32(head[:], no)
	crc := ISO(0, head[:])
	if no == 1 && sqlitefile.Mark(data) > sqlitefile.MarkWAL && sqlitefile.Checked(data) {
		data = slices.Clone(data)
		// This database uses SQLite's cksumvfs extension, which stores its own checksum at the end of each
		// page. On page 1, that checksum depends on the read-only flag in byte 18. Reset the flag and recompute
		// the stored checksum, so that a replica's page 1 hashes like the primary's.
		sqlitefile.Normalise(data)
	}
	if no == 1 && len(data) > markOffset {
		crc = ISO(crc, data[:markOffset])
		crc = ISO(crc, []byte{sqlitefile.MarkWAL})
		data = data[markOffset+1:]
	}
	return walstream.ChecksumFlag | walstream.Checksum(ISO(crc, data))
}
