package pagesum

import (
	"encoding/binary"
	"slices"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// markOffset is the offset of the write version in page 1, which differs between a writable database and
// its fenced replicas.
const markOffset = 18

// Page returns the checksum of one page, compatible with LTX's ChecksumPage. The page size is len(data).
// Page 1 is hashed as if byte 18, which holds the fence mark, had the value of an ordinary WAL database;
// data is not modified. Page returns 0 for the lock-byte page, which is excluded from the database
// checksum.
func Page(no uint32, data []byte) walstream.Checksum {
	if sqlitefile.ValidPageSize(uint32(len(data))) && no == sqlitefile.LockBytePage(uint32(len(data))) {
		return 0
	}
	var head [4]byte
	binary.BigEndian.PutUint32(head[:], no)
	crc := ISO(0, head[:])
	if no == 1 && sqlitefile.Mark(data) > sqlitefile.MarkWAL && sqlitefile.Checked(data) {
		data = slices.Clone(data)
		sqlitefile.Normalise(data) // also updates the page's embedded checksum
	}
	if no == 1 && len(data) > markOffset {
		crc = ISO(crc, data[:markOffset])
		crc = ISO(crc, []byte{sqlitefile.MarkWAL})
		data = data[markOffset+1:]
	}
	return walstream.ChecksumFlag | walstream.Checksum(ISO(crc, data))
}
