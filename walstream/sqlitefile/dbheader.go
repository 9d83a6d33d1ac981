package sqlitefile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// DBHeaderSize is the length of the header at the start of page 1.
const DBHeaderSize = 100

// Values of the write version (byte 18 of page 1) in a replicated database. SQLite treats a database as
// read-only if its write version is above 2 and its read version is supported.
const (
	MarkWAL    byte = 2  // an ordinary database in WAL mode
	MarkFenced byte = 76 // a database that lsnode has made read-only; 76 is ASCII 'L'
)

const (
	dbMagic         = "SQLite format 3\x00"
	offPageSize     = 16
	offWriteVersion = 18
	offReadVersion  = 19
	pendingByte     = 0x40000000 // offset of SQLite's lock bytes in the database file
)

// MinPageSize and MaxPageSize are the limits of the page size, which must be a power of two.
const (
	MinPageSize = 512
	MaxPageSize = 65536
)

// ErrNotDatabase is wrapped by errors from [ParseDBHeader] when the bytes are not a valid SQLite header. The
// file is then of another kind, encrypted or damaged.
var ErrNotDatabase = errors.New("not a SQLite database, or an encrypted one")

// DBHeader holds selected fields of the database header on page 1.
type DBHeader struct {
	PageSize      uint32 // bytes; a power of two, 512..65536
	WriteVersion  byte   // 1: rollback journal, 2: WAL, higher: read-only
	ReadVersion   byte   // 1: rollback journal, 2: WAL, higher: unreadable
	Reserved      byte   // bytes reserved for extensions at the end of each page
	ChangeCounter uint32
	PageCount     uint32 // valid only if ChangeCounter == VersionValid
	SchemaCookie  uint32
	VersionValid  uint32 // the change counter when PageCount was written
	ApplicationID uint32
	UserVersion   uint32
}

// ParseDBHeader reads the header of a database from the first bytes of page 1,
// at least [DBHeaderSize] of them. Errors wrap [ErrNotDatabase].
func ParseDBHeader(page1 []byte) (DBHeader, error) {
	if len(page1) < DBHeaderSize {
		return DBHeader{}, fmt.Errorf("read database header: %d bytes: %w", len(page1), ErrNotDatabase)
	}
	if string(page1[:len(dbMagic)]) != dbMagic {
		return DBHeader{}, fmt.Errorf("read database header: wrong magic: %w", ErrNotDatabase)
	}
	size := uint32(binary.BigEndian.Uint16(page1[offPageSize:]))
	if size == 1 {
		size = MaxPageSize
	}
	if !ValidPageSize(size) {
		return DBHeader{}, fmt.Errorf("read database header: page size %d: %w", size, ErrNotDatabase)
	}
	return DBHeader{
		PageSize:      size,
		WriteVersion:  page1[offWriteVersion],
		ReadVersion:   page1[offReadVersion],
		Reserved:      page1[20],
		ChangeCounter: binary.BigEndian.Uint32(page1[24:]),
		PageCount:     binary.BigEndian.Uint32(page1[28:]),
		SchemaCookie:  binary.BigEndian.Uint32(page1[40:]),
		UserVersion:   binary.BigEndian.Uint32(page1[60:]),
		ApplicationID: binary.BigEndian.Uint32(page1[68:]),
		VersionValid:  binary.BigEndian.Uint32(page1[92:]),
	}, nil
}

// ValidPageSize reports whether size is a legal SQLite page size.
func ValidPageSize(size uint32) bool {
	return size >= MinPageSize && size <= MaxPageSize && size&(size-1) == 0
}

// Mark returns the write version in byte 18 of page 1. It is normally [MarkWAL] for a writable database in WAL
// mode, or [MarkFenced] for one that lsnode has made read-only. Mark returns 0 if page1 is too short.
func Mark(page1 []byte) byte {
	if len(page1) <= offWriteVersion {
		return 0
	}
	return page1[offWriteVersion]
}

// SetMark sets the write version (byte 18) of page 1 in place. If the page ends in a valid checksum of SQLite's
// cksumvfs extension, SetMark updates that checksum. It does nothing if page1 is too short.
func SetMark(page1 []byte, mark byte) {
	if len(page1) > offWriteVersion && page1[offWriteVersion] != mark {
		editPage1(page1, func() { page1[offWriteVersion] = mark })
	}
}

// WriteMark makes a database file read-only or writable, by setting the write version in page 1. It does not
// notify open SQLite connections, so the file must be unused or its clients must be locked out.
//
// SQLite's cksumvfs extension stores a checksum in each page. If w is also an io.ReaderAt, WriteMark updates
// that checksum. Otherwise it writes just the one byte, and any such checksum becomes stale.
func WriteMark(w io.WriterAt, mark byte) error {
	r, ok := w.(io.ReaderAt)
	if !ok {
		_, err := w.WriteAt([]byte{mark}, offWriteVersion)
		return err
	}
	page1 := make([]byte, MaxPageSize)
	n, err := r.ReadAt(page1, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	h, err := ParseDBHeader(page1[:n])
	if err != nil {
		return err
	}
	page1 = page1[:min(n, int(h.PageSize))]
	SetMark(page1, mark)
	_, err = w.WriteAt(page1, 0)
	return err
}

// Normalise clears the read-only flag in a copy of page 1, by setting the write version (byte 18) to the value
// of an ordinary WAL database. Page 1 is hashed, logged and replicated in this form, so that a read-only
// replica and its primary have the same page.
func Normalise(page1 []byte) { SetMark(page1, MarkWAL) }

// LockBytePage returns the number of the page that contains SQLite's lock bytes, at offset 1 GiB. That page
// never holds data and is excluded from transactions and checksums. pageSize must be valid.
func LockBytePage(pageSize uint32) uint32 { return pendingByte/pageSize + 1 }

// ReadonlyPage returns the smallest possible database: one page with no tables, marked read-only. It is not
// in WAL mode, so SQLite does not create a WAL for it.
func ReadonlyPage() []byte {
	page := make([]byte, MinPageSize)
	copy(page, dbMagic)
	binary.BigEndian.PutUint16(page[offPageSize:], MinPageSize)
	page[offWriteVersion], page[offReadVersion] = MarkFenced, 1
	page[21], page[22], page[23] = 64, 32, 32        // payload fractions, fixed by the file format
	binary.BigEndian.PutUint32(page[24:], 1)         // change counter
	binary.BigEndian.PutUint32(page[28:], 1)         // size in pages
	binary.BigEndian.PutUint32(page[92:], 1)         // version-valid-for number
	binary.BigEndian.PutUint32(page[96:], 3_051_003) // SQLite library version
	const leafOfTable = 13
	page[DBHeaderSize] = leafOfTable
	binary.BigEndian.PutUint16(page[DBHeaderSize+5:], MinPageSize) // start of the cell content area
	return page
}
