//go:build linux && cgo

package sqlitefile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// errIndexDamaged reports an inconsistent wal-index, such as a missing block or a hash table with more occupied
// slots than frames. It corresponds to SQLITE_CORRUPT.
var errIndexDamaged = errors.New("wal-index is damaged")

// The methods in this file modify the wal-index. Unless a method names another lock, the caller holds the write
// lock. To call the restart method, the caller also holds the checkpoint lock and read locks 1 to 4.

// publish makes a header visible to readers. The wal-index stores the header twice. publish writes the
// second copy and then the first, so a reader that finds them equal knows that both are complete.
func (x *Index) publish(h IndexHeader) (err error) {
	defer recoverFault(debug.SetPanicOnFault(true), &err)
	b, err := x.block(0)
	if err != nil {
		return err
	}
	if b == nil {
		return errIndexDamaged
	}
	w := encodeIndexHeader(h, indexVersion)
	for i, v := range w {
		atomic.StoreUint32(&b[headerWords+i], v)
	}
	for i, v := range w {
		atomic.StoreUint32(&b[i], v)
	}
	return nil
}

// restart updates the wal-index for a WAL that starts over at its first frame.
//
// It resets the count of checkpointed frames before it publishes the new header. In the opposite order, a crash
// could leave new frames counted as checkpointed, and readers would ignore them.
func (x *Index) restart(h IndexHeader) (err error) {
	defer recoverFault(debug.SetPanicOnFault(true), &err)
	b, err := x.block(0)
	if err != nil {
		return err
	}
	if b == nil {
		return errIndexDamaged
	}
	atomic.StoreUint32(&b[wordBackfill], 0)
	if err := x.publish(h); err != nil {
		return err
	}
	atomic.StoreUint32(&b[wordAttempted], 0)
	atomic.StoreUint32(&b[wordReadMark+1], 0)
	for i := 2; i < ReadLocks; i++ {
		atomic.StoreUint32(&b[wordReadMark+i], readMarkUnused)
	}
	return nil
}

// fixBackfill resets the number of checkpointed frames if it exceeds maxFrame, the number of committed frames
// in the WAL. That state arises when a SQLite writer dies during a WAL restart.
func (x *Index) fixBackfill(maxFrame uint32) {
	if x.Backfill() > maxFrame {
		x.setWord(wordBackfill, 0)
		x.setWord(wordAttempted, 0)
	}
}

// setReadMark sets read mark i. The caller holds read lock i exclusively.
func (x *Index) setReadMark(i int, mark uint32) { x.setWord(wordReadMark+i, mark) }

// setWord stores word i of the header. The caller holds the lock that protects that word.
func (x *Index) setWord(i int, v uint32) {
	defer recoverFault(debug.SetPanicOnFault(true), nil)
	if b, err := x.mapHead(); b != nil && err == nil {
		atomic.StoreUint32(&b[i], v)
	}
}

// grow extends the -shm file so that the wal-index has room for the given frame. It writes zeros rather than
// creating a hole. A full disk then causes an error here, instead of a SIGBUS in a process that accesses the
// mapping.
func (x *Index) grow(frame uint32) error {
	n, _ := frameBlock(frame)
	if b, err := x.block(n); b != nil || err != nil {
		return err
	}
	var st unix.Stat_t
	if err := unix.Fstat(int(x.shm.Fd()), &st); err != nil {
		return fmt.Errorf("grow wal-index: stat: %w", err)
	}
	zeros := make([]byte, os.Getpagesize())
	end := (int64(n)*blockSize/int64(x.unit) + 1) * int64(x.unit)
	for off := st.Size; off < end; {
		part := zeros[:min(int64(len(zeros))-off%int64(len(zeros)), end-off)]
		if _, err := x.shm.WriteAt(part, off); err != nil {
			return fmt.Errorf("grow wal-index to block %d: %w", n, err)
		}
		off += int64(len(part))
	}
	b, err := x.block(n)
	if err == nil && b == nil {
		err = errIndexDamaged
	}
	return err
}

// add records that a frame contains a page. Frames must be added in order, after a call to grow. The page
// number is stored before the hash slot, so a reader that finds the slot also finds the number.
func (x *Index) add(frame, page uint32) (err error) {
	defer recoverFault(debug.SetPanicOnFault(true), &err)
	n, idx := frameBlock(frame)
	b, err := x.block(n)
	if err != nil {
		return err
	}
	if b == nil {
		return errIndexDamaged
	}
	if idx == 1 { // clear stale entries when the block gets its first frame
		clearBlock(b, n, 0)
	}
	key := page * hashFactor % blockSlots
	for steps := uint32(0); loadSlot(b, key) != 0; steps++ {
		if steps >= idx {
			return fmt.Errorf("add frame %d: %w", frame, errIndexDamaged)
		}
		key = (key + 1) % blockSlots
	}
	atomic.StoreUint32(&b[pageWord(n, idx)], page)
	storeSlot(b, key, uint16(idx))
	return nil
}

// cleanup removes wal-index entries for frames after maxFrame, left by a writer that died or by an aborted
// transaction. It changes only the block that contains maxFrame. Each later block is cleared when its first
// frame is added.
func (x *Index) cleanup(maxFrame uint32) (err error) {
	defer recoverFault(debug.SetPanicOnFault(true), &err)
	if maxFrame == 0 {
		return nil
	}
	n, idx := frameBlock(maxFrame)
	b, err := x.block(n)
	if err != nil {
		return err
	}
	if b == nil {
		return fmt.Errorf("clean wal-index after frame %d: %w", maxFrame, errIndexDamaged)
	}
	clearBlock(b, n, idx)
	return nil
}

// clearBlock erases entries from b, which is block number n of the wal-index. A block holds a page number and a
// hash slot for each of its WAL frames. Only the entries of the first idx frames remain.
func clearBlock(b *block, n int, idx uint32) {
	for slot := range uint32(blockSlots) {
		if uint32(loadSlot(b, slot)) > idx {
			storeSlot(b, slot, 0)
		}
	}
	last := uint32(blockFrames)
	if n == 0 {
		last = firstFrames
	}
	for i := idx + 1; i <= last; i++ {
		// Most words are already zero, and a store would needlessly dirty a whole memory page.
		if word := &b[pageWord(n, i)]; atomic.LoadUint32(word) != 0 {
			atomic.StoreUint32(word, 0)
		}
	}
}

// storeSlot atomically stores a two-byte hash slot. The read-modify-write of the word is safe because there
// is only one writer.
func storeSlot(b *block, slot uint32, v uint16) {
	word, shift := slotWord(slot)
	old := atomic.LoadUint32(&b[word])
	atomic.StoreUint32(&b[word], old&^(0xffff<<shift)|uint32(v)<<shift)
}

func encodeIndexHeader(h IndexHeader, version uint32) [headerWords]uint32 {
	var b [headerWords * 4]byte
	put := func(i int, v uint32) { binary.NativeEndian.PutUint32(b[4*i:], v) }
	put(0, version)
	put(2, h.Change)
	b[12] = 1
	if h.BigEndian {
		b[13] = 1
	}
	binary.NativeEndian.PutUint16(b[14:], uint16(h.PageSize&0xff00|h.PageSize>>16))
	put(4, h.MaxFrame)
	put(5, h.PageCount)
	put(6, h.Cksum[0])
	put(7, h.Cksum[1])
	put(8, hostFromBE(h.Salt[0]))
	put(9, hostFromBE(h.Salt[1]))
	c := Checksum(NativeBigEndian(), Cksum{}, b[:40])
	put(10, c[0])
	put(11, c[1])
	var w [headerWords]uint32
	for i := range w {
		w[i] = binary.NativeEndian.Uint32(b[4*i:])
	}
	return w
}
