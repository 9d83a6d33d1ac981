package pull

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wire"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// repair compares the client's checksum table with that of a snapshot, and sends the pages that differ. If
// MaxRepairs repairs are already running, it waits up to a tenth of the stall timeout for one to end, and
// then returns ErrBusy. Most repairs finish quickly, so waiting is cheaper than a retry.
func (s *Server) repair(ctx context.Context, l *link, q *repairRequest) (err error) {
	db := q.database
	busy := time.NewTimer(s.cfg.Stall / 10)
	defer busy.Stop()
	select {
	case s.repairs <- struct{}{}:
		defer func() { <-s.repairs }()
	case <-busy.C:
		return fmt.Errorf("repair %s: %w: %d repairs in progress", db, ErrBusy, s.cfg.MaxRepairs)
	case <-ctx.Done():
		return ctx.Err()
	}
	snap, err := s.cfg.Snapshot(ctx, db)
	if err != nil {
		return fmt.Errorf("open snapshot of %s: %w", db, err)
	}
	defer func() { err = errors.Join(err, snap.Close()) }()
	if !sqlitefile.ValidPageSize(snap.PageSize) || snap.Sums.PageCount() != snap.PageCount {
		return fmt.Errorf("snapshot of %s: %d pages of %d bytes, table of %d", db, snap.PageCount, snap.PageSize,
			snap.Sums.PageCount())
	}
	d := &repairSender{l: l, snap: snap, expiry: time.Now().Add(s.cfg.SnapshotAge << min(q.expired, maxDoublings)),
		buf: make([]byte, max(min(repairReadBytes, int64(snap.PageCount)*int64(snap.PageSize)), int64(snap.PageSize)))}
	if err := d.run(ctx, db); err != nil {
		return fmt.Errorf("repair %s: %w", db, err)
	}
	return nil
}

// repairReadBytes is the maximum size of one read of consecutive pages.
const repairReadBytes = 256 << 10

// maxDoublings limits how many times the server doubles its time limit for a repair that keeps timing out. The
// time limit starts at [ServerConfig.SnapshotAge].
const maxDoublings = 8

// repairSender is the server side of a repair. It sends a client the pages of one snapshot that differ from
// the client's replica.
type repairSender struct {
	l      *link
	snap   *Snapshot
	expiry time.Time // when the snapshot expires

	buf []byte // read buffer for pages
	// batch collects encoded database pages, so that several can be sent to the client in one message.
	batch []byte
	pack  walstream.Packer
}

func (d *repairSender) run(ctx context.Context, db string) error {
	h := walstream.Header{
		Database: db, Kind: walstream.KindBase, Time: d.snap.Time,
		PageSize: d.snap.PageSize, PageCount: d.snap.PageCount, Post: d.snap.Position,
	}
	if err := d.l.sendNow(frameSnapshot, walstream.AppendHeader(nil, &h)); err != nil {
		return err
	}
	ranges := rangeCount(d.snap.PageCount)
	for first := uint32(0); first < ranges; {
		n := min(windowRanges, ranges-first)
		if err := d.window(ctx, first, int(n)); err != nil {
			return err
		}
		first += n
	}
	return d.l.sendNow(frameEnd, walstream.AppendPosition(nil, d.snap.Position))
}

// window compares n consecutive ranges of pages with the client's replica, and sends the pages that differ.
//
// To save bandwidth, the client sends one hash per range. It sends page checksums only for the ranges that do
// not match.
func (d *repairSender) window(ctx context.Context, first uint32, n int) error {
	differ, err := d.compare(first, n)
	if err != nil {
		return err
	}
	if err := d.l.sendNow(frameDiffer, differ); err != nil {
		return err
	}
	theirs, err := d.receiveSums(first, n, differ)
	if err != nil {
		return err
	}
	for i := range n {
		if !differ.has(i) {
			continue
		}
		if err := d.sendRange(ctx, first+uint32(i), theirs[i]); err != nil {
			return err
		}
	}
	if err := d.sendBatch(); err != nil {
		return err
	}
	return d.l.sendNow(frameSettled, nil)
}

// compare receives the client's hashes of n page ranges, starting at range number first. It returns the set
// of ranges whose hash differs from the snapshot's.
func (d *repairSender) compare(first uint32, n int) (bitmap, error) {
	payload, err := d.l.expect(frameCompare, 6+windowRanges*hashSize)
	if err != nil {
		return nil, err
	}
	r := &wire.Reader{B: payload}
	if f, m := r.U32(), r.U16(); r.Err == nil && (f != first || int(m) != n) {
		return nil, fmt.Errorf("%w: window of %d ranges from %d, expected %d from %d", ErrRefused, m, f, n, first)
	}
	differ := newBitmap(n)
	for i := range n {
		sums, err := d.localSums(first + uint32(i))
		if err != nil {
			return nil, err
		}
		if ours := rangeHash(sums); string(r.Next(hashSize)) != string(ours[:]) {
			differ.set(i)
		}
	}
	return differ, r.End()
}

// localSums returns the snapshot's checksums for the nth range of pages. It fails if a checksum is 0 (unknown),
// except for SQLite's lock-byte page. The reason is that a client also reports 0 for a page that it lacks. The
// two zeros would match, so the page would never be sent.
func (d *repairSender) localSums(n uint32) ([]walstream.Checksum, error) {
	sums := rangeSums(d.snap.Sums, n)
	for i, sum := range sums {
		if no := rangeFirst(n) + uint32(i); sum == 0 && !isLockByte(no, d.snap.PageSize) {
			return nil, fmt.Errorf("page %d has no checksum in the table", no)
		}
	}
	return sums, nil
}

// receiveSums receives the client's page checksums for each range of pages in which its replica differs from
// the server's database. It reads them all before the server sends any page. Otherwise both sides could block
// in a send and deadlock.
func (d *repairSender) receiveSums(first uint32, n int, differ bitmap) ([][]walstream.Checksum, error) {
	theirs := make([][]walstream.Checksum, n)
	for i := range n {
		if !differ.has(i) {
			continue
		}
		payload, err := d.l.expect(frameSums, 4+rangePages*8)
		if err != nil {
			return nil, err
		}
		no, sums, err := decodeSums(payload)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrRefused, err)
		}
		if no != first+uint32(i) {
			return nil, fmt.Errorf("%w: sums of range %d, expected %d", ErrRefused, no, first+uint32(i))
		}
		theirs[i] = sums
	}
	return theirs, nil
}

// sendRange sends the pages in the nth range whose checksums differ from the client's checksums, given in
// theirs. It reads consecutive pages together.
func (d *repairSender) sendRange(ctx context.Context, n uint32, theirs []walstream.Checksum) error {
	sums, err := d.localSums(n)
	if err != nil {
		return err
	}
	lacks := func(i int) bool {
		return (i >= len(theirs) || theirs[i] != sums[i]) && !isLockByte(rangeFirst(n)+uint32(i), d.snap.PageSize)
	}
	for i := 0; i < len(sums); {
		if !lacks(i) {
			i++
			continue
		}
		end := i + 1
		for end < len(sums) && lacks(end) && (end-i+1)*int(d.snap.PageSize) <= len(d.buf) {
			end++
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := d.addPages(rangeFirst(n)+uint32(i), sums[i:end]); err != nil {
			return err
		}
		i = end
	}
	return nil
}

// addPages reads consecutive pages, starting at page first, and adds them to d.batch, which it sends whenever
// it is full. It verifies each page against sums, so that corruption does not spread to other nodes. After
// sending a batch, it returns ErrExpired if the snapshot's time limit has passed.
func (d *repairSender) addPages(first uint32, sums []walstream.Checksum) error {
	size := int(d.snap.PageSize)
	buf := d.buf[:len(sums)*size]
	if err := d.snap.ReadPages(first, buf); err != nil {
		return fmt.Errorf("read page %d: %w", first, err)
	}
	for i, sum := range sums {
		no, data := first+uint32(i), buf[i*size:(i+1)*size]
		if no == 1 {
			sqlitefile.Normalise(data)
		}
		if got := pagesum.Page(no, data); got != sum {
			return fmt.Errorf("read page %d: its checksum is %v, the table has %v", no, got, sum)
		}
		d.batch = d.pack.Append(d.batch, no, data)
		if len(d.batch) < frameTarget {
			continue
		}
		if err := d.sendBatch(); err != nil {
			return err
		}
		if time.Now().After(d.expiry) {
			return fmt.Errorf("%w at page %d", ErrExpired, no)
		}
	}
	return nil
}

func (d *repairSender) sendBatch() error {
	if len(d.batch) == 0 {
		return nil
	}
	err := d.l.sendNow(framePages, d.batch)
	d.batch = d.batch[:0]
	return err
}

// appendSums appends the range number n (4 bytes) and the range's checksums (8 bytes each).
func appendSums(b []byte, n uint32, sums []walstream.Checksum) []byte {
	b = binary.BigEndian.AppendUint32(b, n)
	for _, sum := range sums {
		b = binary.BigEndian.AppendUint64(b, uint64(sum))
	}
	return b
}

func decodeSums(b []byte) (uint32, []walstream.Checksum, error) {
	r := &wire.Reader{B: b}
	n := r.U32()
	if len(r.B)/8 > rangePages {
		return 0, nil, fmt.Errorf("%w: %d sums", walstream.ErrCorrupt, len(r.B)/8)
	}
	sums := make([]walstream.Checksum, len(r.B)/8)
	for i := range sums {
		sums[i] = walstream.Checksum(r.U64())
	}
	return n, sums, r.End()
}
