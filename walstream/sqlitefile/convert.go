package sqlitefile

import "encoding/binary"

// CountChange increments the change counter in page 1, as a commit in rollback-journal mode does. Connections discard
// their cached pages when they see a new value.
func CountChange(page1 []byte) {
	editPage1(page1, func() {
		counter := binary.BigEndian.Uint32(page1[24:])
		// The header's page count is valid only while the number at offset 92 equals the change counter, so advance
		// both.
		if binary.BigEndian.Uint32(page1[92:]) == counter {
			binary.BigEndian.PutUint32(page1[92:], counter+1)
		}
		binary.BigEndian.PutUint32(page1[24:], counter+1)
	})
}

// ConvertToWAL changes page 1 of a rollback-journal database in place, as "PRAGMA journal_mode=WAL" would in the given
// version of SQLite.
func ConvertToWAL(page1 []byte, libraryVersion uint32) {
	CountChange(page1)
	editPage1(page1, func() {
		page1[offWriteVersion], page1[offReadVersion] = MarkWAL, MarkWAL
		binary.BigEndian.PutUint32(page1[96:], libraryVersion)
	})
}
