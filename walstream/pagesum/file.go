package pagesum

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream"
)

// File layout. All integers are big-endian, and numbers in parentheses are sizes in bytes.
//
//	offset 0     header slot 0 (4096, of which 60 are used)
//	offset 4096  header slot 1 (4096)
//	offset 8192  entries: one checksum (8) per page, starting with page 1
//
//	slot: magic (8) | version (2) | zeros (2) | page size (4) | page count (4) | sequence (8) |
//	      epoch (8) | TXID (8) | checksum (8) | zeros (4) | CRC-32C of the preceding 56 bytes (4)
//
// The valid slot with the highest sequence number is the current one. Entries beyond its page count are
// ignored. Entries have no CRC of their own: their XOR is the database checksum, which can be compared with
// the checksum in the transaction log.
const (
	magic        = "LSNSUMS\x00"
	version      = 1
	slotSize     = 4096
	slotUsed     = 60
	entriesAt    = 2 * slotSize
	entrySize    = 8
	blockSize    = 4096
	blockEntries = blockSize / entrySize
)

// Errors that [Open] can wrap. Both mean that the table of page checksums must be rebuilt by scanning the
// database.
var (
	ErrCorrupt = errors.New("page checksum table is damaged")
	ErrVersion = errors.New("page checksum table has an unknown version")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// slot is one of the file's two headers. Flushes overwrite them alternately, so that a torn write leaves
// one intact.
type slot struct {
	pageSize  uint32
	pageCount uint32
	sequence  uint64
	position  walstream.Position
}

func (s *slot) append(b []byte) []byte {
	start := len(b)
	b = append(b, magic...)
	b = binary.BigEndian.AppendUint16(b, version)
	b = binary.BigEndian.AppendUint16(b, 0)
	b = binary.BigEndian.AppendUint32(b, s.pageSize)
	b = binary.BigEndian.AppendUint32(b, s.pageCount)
	b = binary.BigEndian.AppendUint64(b, s.sequence)
	b = walstream.AppendPosition(b, s.position)
	b = binary.BigEndian.AppendUint32(b, 0)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b[start:], castagnoli))
}

// parseSlot decodes one of the two headers of a page checksum file. Its error wraps ErrCorrupt or ErrVersion.
func parseSlot(b []byte) (slot, error) {
	if len(b) < slotUsed || string(b[:8]) != magic {
		return slot{}, fmt.Errorf("%w: invalid magic number", ErrCorrupt)
	}
	if v := binary.BigEndian.Uint16(b[8:]); v != version {
		return slot{}, fmt.Errorf("%w: %d (supported up to %d)", ErrVersion, v, version)
	}
	if crc32.Checksum(b[:slotUsed-4], castagnoli) != binary.BigEndian.Uint32(b[slotUsed-4:]) {
		return slot{}, fmt.Errorf("%w: slot CRC mismatch", ErrCorrupt)
	}
	return slot{
		pageSize:  binary.BigEndian.Uint32(b[12:]),
		pageCount: binary.BigEndian.Uint32(b[16:]),
		sequence:  binary.BigEndian.Uint64(b[20:]),
		position:  walstream.DecodePosition(b[28:]),
	}, nil
}

// file is the file that stores a database's page checksums. The caller serializes access to it. It is open only
// during a read or flush, to save descriptors when there are many mostly idle databases.
type file struct {
	path   string
	f      *os.File // nil while the file is not open
	last   slot     // the header read by openFile or last written and synced; zero if there is none
	closed bool     // set by Table.Close; makes the open method fail
}

// openFile opens or creates a page checksum file. It returns the newest valid header and the page checksums.
func openFile(path string) (_ *file, _ slot, _ []walstream.Checksum, err error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, slot{}, nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	st, err := f.Stat()
	if err != nil {
		return nil, slot{}, nil, err
	}
	if st.Size() == 0 {
		return &file{path: path}, slot{}, nil, durable.SyncDir(filepath.Dir(path))
	}
	newest, err := readSlots(f)
	if err != nil {
		return nil, slot{}, nil, err
	}
	// Check the page count against the file's size before allocating. Skip the check if there are no pages,
	// because the file may then end right after a header.
	if newest.pageCount > 0 && st.Size() < entriesAt+int64(newest.pageCount)*entrySize {
		return nil, slot{}, nil, fmt.Errorf("%w: %d bytes are too few for %d pages", ErrCorrupt, st.Size(), newest.pageCount)
	}
	sums, err := readEntries(f, newest.pageCount)
	if err != nil {
		return nil, slot{}, nil, err
	}
	return &file{path: path, last: newest}, newest, sums, nil
}

// readSlots reads the file's two headers and returns the newest valid one. If no flush has ever completed,
// it returns the zero slot, which denotes an empty table.
func readSlots(f *os.File) (slot, error) {
	var newest slot
	var errs [2]error
	var blank int
	for i := range errs {
		var b [slotUsed]byte
		if _, err := f.ReadAt(b[:], int64(i)*slotSize); err != nil && err != io.EOF {
			return slot{}, fmt.Errorf("read slot %d: %w", i, err)
		}
		if b == [slotUsed]byte{} {
			blank++
			continue
		}
		s, err := parseSlot(b[:])
		if errs[i] = err; err == nil && s.sequence > newest.sequence {
			newest = s
		}
	}
	if newest.sequence == 0 && blank < 2 {
		// Neither header is valid. A crash during the very first flush leaves header 0 blank and header 1 torn;
		// treat that file as empty. Anything else is an error.
		if blank == 1 && errors.Is(errs[1], ErrCorrupt) {
			return slot{}, nil
		}
		return slot{}, errors.Join(errs[0], errs[1])
	}
	return newest, nil
}

func readEntries(f *os.File, n uint32) ([]walstream.Checksum, error) {
	sums := make([]walstream.Checksum, n)
	buf := make([]byte, min(64*blockSize, len(sums)*entrySize))
	for i := 0; i < len(sums); {
		part := buf[:min(len(buf), (len(sums)-i)*entrySize)]
		if _, err := f.ReadAt(part, entriesAt+int64(i)*entrySize); err != nil {
			return nil, fmt.Errorf("read entries: %w", err)
		}
		for ; len(part) > 0; part = part[entrySize:] {
			sums[i] = walstream.Checksum(binary.BigEndian.Uint64(part))
			i++
		}
	}
	return sums, nil
}

func (f *file) writeBlock(n uint32, sums []walstream.Checksum) error {
	var buf [blockSize]byte
	for i, sum := range sums {
		binary.BigEndian.PutUint64(buf[i*entrySize:], uint64(sum))
	}
	if _, err := f.f.WriteAt(buf[:], entriesAt+int64(n)*blockSize); err != nil {
		return fmt.Errorf("write entries: %w", err)
	}
	return nil
}

// commit completes a flush. It syncs the checksums if any were written, overwrites the older of the two headers
// with s, and syncs again.
func (f *file) commit(s slot, written bool) error {
	if written {
		if err := f.f.Sync(); err != nil {
			return fmt.Errorf("sync entries: %w", err)
		}
	}
	s.sequence = f.last.sequence + 1
	if _, err := f.f.WriteAt(s.append(make([]byte, 0, slotUsed)), int64(s.sequence%2)*slotSize); err != nil {
		return fmt.Errorf("write slot: %w", err)
	}
	if err := f.f.Sync(); err != nil {
		return fmt.Errorf("sync slot: %w", err)
	}
	f.last = s
	return nil
}

// open opens the file for a flush. The caller must call close afterwards.
func (f *file) open() (err error) {
	if f.closed {
		return os.ErrClosed
	}
	f.f, err = os.OpenFile(f.path, os.O_RDWR, 0)
	return err
}

func (f *file) close() error {
	defer func() { f.f = nil }()
	return f.f.Close()
}
