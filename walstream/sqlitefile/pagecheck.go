package sqlitefile

import "encoding/binary"

// offReserved is the offset in page 1 of the number of reserved bytes at the end of each page. If that
// number is 8, the bytes may be a page checksum, which SQLite's cksumvfs extension and compatible drivers
// verify on every read.
const (
	offReserved      = 20
	pageChecksumSize = 8
)

// Checked reports whether page 1 ends in a valid page checksum of SQLite's cksumvfs extension.
func Checked(page1 []byte) bool {
	if len(page1) < MinPageSize || page1[offReserved] != pageChecksumSize {
		return false
	}
	end := len(page1) - pageChecksumSize
	return Checksum(false, Cksum{}, page1[:end]) == parsePageChecksum(page1[end:])
}

func parsePageChecksum(b []byte) Cksum {
	return Cksum{binary.LittleEndian.Uint32(b), binary.LittleEndian.Uint32(b[4:])}
}

// editPage1 runs the change callback, which modifies page1. If the page ended in a valid checksum of SQLite's
// cksumvfs extension, editPage1 then updates that checksum.
func editPage1(page1 []byte, change func()) {
	checked := Checked(page1)
	change()
	if checked {
		end := len(page1) - pageChecksumSize
		c := Checksum(false, Cksum{}, page1[:end])
		binary.LittleEndian.PutUint32(page1[end:], c[0])
		binary.LittleEndian.PutUint32(page1[end+4:], c[1])
	}
}
