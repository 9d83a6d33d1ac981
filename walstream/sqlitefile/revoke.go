//go:build linux && cgo

package sqlitefile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
)

// revokedVersion is a wal-index version that no SQLite release knows.
const revokedVersion = 0x4c534e00 // "LSN\0"

// ErrRevoked means that [RevokeIndex] has made the wal-index unusable for SQLite clients. It is usually
// wrapped, so test for it with errors.Is.
var ErrRevoked = errors.New("the wal-index is revoked: SQLite clients can neither read nor write through it")

// RevokeIndex makes a wal-index unusable for SQLite by giving its header an unknown version. Every connection
// that uses this -shm file then fails with SQLITE_CANTOPEN when it starts a transaction or a checkpoint, and
// an open read transaction cannot be upgraded to a write.
//
// Unlike marking page 1 read-only, this needs no readable database, no intact WAL and no free disk space. It
// is not durable: SQLite resets the index once no process holds its [LockDMS] byte. The rest of a valid
// header is preserved, so committed frames can still be read through an [Index]. The caller holds the write
// lock.
func RevokeIndex(shm *os.File, x *Index) error {
	h, _ := x.Header()
	w := encodeIndexHeader(h, revokedVersion)
	b, err := binary.Append(nil, binary.NativeEndian, [2][headerWords]uint32{w, w})
	if err == nil {
		// Use a write system call, because accessing the memory mapping faults if the file was truncated.
		_, err = shm.WriteAt(b, 0)
	}
	if err != nil {
		return fmt.Errorf("revoke wal-index %s: %w", shm.Name(), err)
	}
	return nil
}

// Revoked reports whether [RevokeIndex] has made the wal-index unusable for SQLite clients.
func (x *Index) Revoked() bool {
	h, ok := x.Header()
	return ok && h.Version == revokedVersion
}

// CheckWAL spot-checks that the -wal file matches the wal-index, and returns an error that wraps
// [ErrWALDiffers] if not. A nil wal stands for a missing file.
//
// It returns [ErrRevoked] if the wal-index was deliberately invalidated. It takes no lock and is safe while
// others write.
func CheckWAL(wal *os.File, x *Index) error {
	h, ok := x.Header()
	if ok && h.Version == revokedVersion {
		return ErrRevoked
	}
	copied := x.Backfill()
	if !ok || copied >= h.MaxFrame {
		return nil
	}
	for _, frame := range []uint32{copied + 1, h.MaxFrame} {
		var b [FrameHeaderSize]byte
		if wal != nil {
			if _, err := wal.ReadAt(b[:], FrameOffset(frame, h.PageSize)); err != nil && err != io.EOF {
				return fmt.Errorf("read WAL frame %d: %w", frame, err)
			}
		}
		f := ParseFrameHeader(b[:])
		if f.PageNo != 0 && f.PageNo == x.PageNo(frame) && (f.Salt == h.Salt || f.Unsealed()) {
			continue
		}
		// The frame does not match the index. That is an error unless the WAL has restarted meanwhile. A
		// restart shows as a new salt, which is published before any frame is truncated or overwritten.
		if now, ok := x.Header(); ok && now.Salt == h.Salt {
			return fmt.Errorf("frame %d: %w", frame, ErrWALDiffers)
		}
	}
	return nil
}
