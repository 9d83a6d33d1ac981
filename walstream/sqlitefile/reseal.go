//go:build linux && cgo

package sqlitefile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// SQLite up to 3.49 can commit frames that have no salts or checksums, called unsealed frames here. This
// happens when a transaction has spilled pages into the WAL and then a statement fails or rolls back to a
// savepoint. Readers see these frames because they use the wal-index. Recovery validates the frames
// themselves, so it treats the WAL as ending before them.

// Unsealed reports whether the frame's salts are zero. SQLite up to 3.49 can commit such frames, which also
// lack their checksum.
func (f FrameHeader) Unsealed() bool { return f.Salt == Salt{} }

// HasUnsealed reports whether any WAL frame up to h.MaxFrame lacks its salts and checksum. SQLite up to 3.49
// can commit such frames, and crash recovery would discard them. The caller must prevent the WAL from
// restarting.
func HasUnsealed(f Files, h IndexHeader) (bool, error) {
	first, err := (&Writer{f: f, hdr: h}).firstUnsealed()
	if err != nil {
		return false, fmt.Errorf("look for frames without checksums in the WAL of %s: %w", f.Main.Name(), err)
	}
	return first != 0, nil
}

// Reseal repairs committed WAL frames that lack their salts and checksums, so that crash recovery does not
// discard them. SQLite up to 3.49 can write such frames after a partial rollback in a large transaction. Reseal
// also updates the checksums of all later frames. Readers are not affected. The caller holds the write lock
// through f.Shm, and Reseal does not release it.
func Reseal(f Files) error {
	h, ok := f.Index.Header()
	if !ok {
		return fmt.Errorf("reseal WAL of %s: %w", f.Main.Name(), ErrTornIndex)
	}
	w := &Writer{f: f, hdr: h}
	if _, err := w.reseal(); err != nil {
		return fmt.Errorf("reseal WAL of %s: %w", f.Main.Name(), err)
	}
	return nil
}

// RestoreUnsealed commits frames again that recovery has dropped because some of them lack their checksums. tail has the
// headers of the frames that follow the WAL's last commit in the file, and ends with a commit frame. Readers see all of
// them or none. The caller must have verified their pages, and holds the write lock through f.Shm.
func RestoreUnsealed(f Files, tail []FrameHeader) error {
	h, ok := f.Index.Header()
	if !ok {
		return ErrTornIndex
	}
	if !slices.ContainsFunc(tail, FrameHeader.Unsealed) || !tail[len(tail)-1].IsCommit() {
		return ErrWALDiffers
	}
	if err := errors.Join(f.Index.cleanup(h.MaxFrame), f.Index.grow(h.MaxFrame+uint32(len(tail)))); err != nil {
		return err
	}
	for _, frame := range tail {
		h.MaxFrame, h.PageCount = h.MaxFrame+1, frame.PageCount
		if err := f.Index.add(h.MaxFrame, frame.PageNo); err != nil {
			return err
		}
	}
	h.PageSize, h.Change = f.PageSize, h.Change+1
	_, err := (&Writer{f: f, hdr: h}).reseal()
	return err
}

func (w *Writer) reseal() (bool, error) {
	first, err := w.firstUnsealed()
	if first == 0 || err != nil {
		return false, err
	}
	sealed, err := w.checksumsFrom(first)
	if err != nil {
		return false, err
	}
	// A SQLite bug left these frames without checksums. Publish the final checksum in the wal-index header
	// first, and then repair the frames from last to first. If the process dies midway, the first frame is
	// still unrepaired, so the next attempt finds it and redoes all the work.
	h := w.hdr
	h.Cksum = sealed[len(sealed)-1]
	if err := w.f.Index.publish(h); err != nil {
		return false, err
	}
	w.hdr = h
	w.reset()
	var b [FrameHeaderSize - 8]byte
	for i := len(sealed) - 1; i >= 0; i-- {
		for j, v := range [...]uint32{h.Salt[0], h.Salt[1], sealed[i][0], sealed[i][1]} {
			binary.BigEndian.PutUint32(b[4*j:], v)
		}
		if _, err := w.f.Wal.WriteAt(b[:], FrameOffset(first+uint32(i), w.f.PageSize)+8); err != nil {
			return false, err
		}
	}
	return true, w.f.SyncWAL()
}

// firstUnsealed returns the first committed WAL frame whose header lacks its salts and checksum, or 0 if there
// is none. SQLite up to 3.49 can write such frames after a partial rollback.
func (w *Writer) firstUnsealed() (uint32, error) {
	for frame := uint32(1); frame <= w.hdr.MaxFrame; frame++ {
		f, err := w.readFrame(frame, nil)
		if err != nil || f.Unsealed() {
			return frame, err
		}
	}
	return 0, nil
}

// checksumsFrom computes the checksums of the committed WAL frames, from the given frame number to the last
// frame.
func (w *Writer) checksumsFrom(first uint32) (all []Cksum, err error) {
	var last Cksum
	if first > 1 {
		before, err := w.readFrame(first-1, nil)
		if err != nil {
			return nil, err
		}
		last = before.Cksum
	} else {
		var b [WALHeaderSize]byte
		if _, err := w.f.Wal.ReadAt(b[:], 0); err != nil {
			return nil, err
		}
		if h, err := ParseWALHeader(b[:]); err != nil || h.Salt != w.hdr.Salt {
			return nil, errors.Join(ErrWALDiffers, err)
		}
		last = Cksum(be32pair(b[24:]))
	}
	page := make([]byte, w.f.PageSize)
	for frame := first; frame <= w.hdr.MaxFrame; frame++ {
		f, err := w.readFrame(frame, page)
		if err != nil {
			return nil, err
		}
		last = f.Next(w.hdr.BigEndian, last, page)
		all = append(all, last)
	}
	return all, nil
}

// readFrame reads a frame's header and, if page is not nil, its page.
func (w *Writer) readFrame(no uint32, page []byte) (FrameHeader, error) {
	var b [FrameHeaderSize]byte
	off := FrameOffset(no, w.f.PageSize)
	_, err := w.f.Wal.ReadAt(b[:], off)
	if err == nil && page != nil {
		_, err = w.f.Wal.ReadAt(page, off+FrameHeaderSize)
	}
	if err != nil {
		return FrameHeader{}, fmt.Errorf("read frame %d: %w", no, err)
	}
	return ParseFrameHeader(b[:]), nil
}
