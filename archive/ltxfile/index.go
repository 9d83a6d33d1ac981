package ltxfile

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"

	"github.com/lsnode/lsnode/walstream"
)

// Chunk is a byte range of an LTX file that holds whole page frames. It can be downloaded and decoded
// independently of other chunks.
type Chunk struct {
	Offset, Length int64
	Pages          int
	// The CRC-32C of the entries that the file's page index has for this chunk. The decoder rebuilds those
	// entries from the chunk's data and compares the CRCs, to check that the index and the data agree.
	index uint32
}

// Index summarizes the index at the end of an LTX file. It divides the file's page frames into chunks that can
// be read independently.
type Index struct {
	Chunks []Chunk
	Pages  uint32
	// sums holds the checksums of the part of the file that follows the last page.
	sums Sums
	file walstream.Checksum
}

// Verify computes the file checksum and compares it with the one in the file's trailer. It needs the header's
// bytes and the checksums of all chunks, in file order. It returns the checksums of the entire file. Errors
// wrap [ErrCorrupt].
func (x *Index) Verify(header []byte, chunks []Sums) (Sums, error) {
	var all Sums
	all.add(header)
	for _, c := range chunks {
		all = all.Then(c)
	}
	return x.verify(all)
}

// verify checks an LTX file against the checksum in its trailer, and returns the checksums of the whole file.
// The caller supplies the checksums of the first part of the file, up to the end of the last page.
func (x *Index) verify(before Sums) (Sums, error) {
	all := before.Then(x.sums)
	if got := walstream.ChecksumFlag | walstream.Checksum(all.content); got != x.file {
		return Sums{}, fmt.Errorf("%w: file checksum is %s, but the trailer records %s", ErrCorrupt, got, x.file)
	}
	return all, nil
}

// ReadIndex reads the index and trailer of an LTX file of the given size. The from argument is the file offset
// just after the last page frame, as returned by [FindEnd]. The reader r must start at that offset.
//
// ReadIndex groups the frames into chunks of at most max bytes; a larger frame gets its own chunk. It calls the
// page callback for each frame, in ascending order, with the chunk's index and the page number. It retains no
// per-frame data. Errors wrap one of this package's errors or come from r.
func ReadIndex(r io.Reader, h Header, from, size, max int64, page func(chunk int, no uint32)) (*Index, error) {
	x := &indexReader{r: bufio.NewReaderSize(r, bufferSize(size-from)), header: h, max: max, next: HeaderSize}
	index, err := x.read(from, size, page)
	if err != nil {
		return nil, fmt.Errorf("read index: %w", err)
	}
	return index, nil
}

type indexReader struct {
	r      *bufio.Reader
	header Header
	max    int64
	next   int64  // expected offset of the next frame
	prev   uint32 // previous page number
	index  Index
}

func (x *indexReader) read(from, size int64, page func(int, uint32)) (*Index, error) {
	var mark [endMarkSize]byte
	if err := x.readSummed(mark[:]); err != nil {
		return nil, err
	}
	if mark != [endMarkSize]byte{} {
		return nil, fmt.Errorf("%w: no end marker after the frames", ErrCorrupt)
	}
	for {
		more, err := x.entry(page)
		if err != nil {
			return nil, err
		}
		if !more {
			break
		}
	}
	if x.next != from {
		return nil, fmt.Errorf("%w: the frames end at offset %d according to the index, but at %d in the file", ErrCorrupt,
			x.next, from)
	}
	if err := x.trailer(size - from); err != nil {
		return nil, err
	}
	return &x.index, nil
}

// entry reads one index entry. It returns false at the end of the index.
func (x *indexReader) entry(page func(int, uint32)) (more bool, err error) {
	var buf [3 * binary.MaxVarintLen64]byte
	no, b, err := x.uvarint(buf[:0])
	if err != nil {
		return false, err
	}
	if no == 0 {
		x.index.sums.add(b)
		return false, nil
	}
	offset, b, err := x.uvarint(b)
	if err != nil {
		return false, err
	}
	length, b, err := x.uvarint(b)
	if err != nil {
		return false, err
	}
	if no > math.MaxUint32 || !x.header.allowsPage(uint32(no), x.prev) || offset != uint64(x.next) ||
		length <= frameHeaderSize || length > uint64(x.header.maxFrame()) {
		return false, fmt.Errorf("%w: page %d after %d, at %d, expected at %d, %d bytes", ErrCorrupt, no, x.prev, offset,
			x.next, length)
	}
	x.index.sums.add(b)
	x.prev, x.next = uint32(no), x.next+int64(length)
	chunk := x.chunk(int64(length))
	chunk.index = crc32.Update(chunk.index, castagnoliTable, b)
	page(len(x.index.Chunks)-1, uint32(no))
	return true, nil
}

// chunk adds a page frame of the given length to the last chunk, or starts a new chunk if the frame does not
// fit. It returns the chunk that holds the frame.
func (x *indexReader) chunk(length int64) *Chunk {
	x.index.Pages++
	if n := len(x.index.Chunks); n == 0 || x.index.Chunks[n-1].Length+length > x.max {
		x.index.Chunks = append(x.index.Chunks, Chunk{Offset: x.next - length})
	}
	last := &x.index.Chunks[len(x.index.Chunks)-1]
	last.Length += length
	last.Pages++
	return last
}

func (x *indexReader) trailer(room int64) error {
	indexLength := x.index.sums.contentLength - endMarkSize
	var b [EndSize]byte
	if err := x.readSummed(b[:indexLengthSize+TrailerSize-8]); err != nil {
		return err
	}
	if recorded := binary.BigEndian.Uint64(b[:]); recorded != uint64(indexLength) || room != endMarkSize+indexLength+EndSize {
		return fmt.Errorf("%w: length is %d bytes, but %d is recorded", ErrCorrupt, indexLength, recorded)
	}
	if post := binary.BigEndian.Uint64(b[indexLengthSize:]); !x.header.Checksums && post != 0 {
		return fmt.Errorf("%w: checksum present although the header declares none", ErrCorrupt)
	}
	file := b[EndSize-8:]
	if err := readFull(x.r, file); err != nil {
		return err
	}
	x.index.file = walstream.Checksum(binary.BigEndian.Uint64(file))
	x.index.sums.addRaw(file)
	if _, err := x.r.ReadByte(); !errors.Is(err, io.EOF) {
		return errors.Join(fmt.Errorf("%w: unexpected data after the trailer", ErrCorrupt), err)
	}
	return nil
}

func (x *indexReader) readSummed(b []byte) error {
	if err := readFull(x.r, b); err != nil {
		return err
	}
	x.index.sums.add(b)
	return nil
}

// uvarint reads a varint and appends its encoded bytes to buf.
func (x *indexReader) uvarint(buf []byte) (uint64, []byte, error) {
	start := len(buf)
	for {
		b, err := x.r.ReadByte()
		if errors.Is(err, io.EOF) {
			err = ErrTruncated
		}
		if err != nil {
			return 0, buf, err
		}
		buf = append(buf, b)
		if b < 0x80 {
			break
		}
		if len(buf)-start == binary.MaxVarintLen64 {
			return 0, buf, fmt.Errorf("%w: unterminated varint", ErrCorrupt)
		}
	}
	n, length := binary.Uvarint(buf[start:])
	if length <= 0 {
		return 0, buf, fmt.Errorf("%w: varint out of range", ErrCorrupt)
	}
	return n, buf, nil
}

// appendEntry encodes the LTX index entry for one page frame and appends it to b.
func appendEntry(b []byte, no uint32, offset, length int64) []byte {
	b = binary.AppendUvarint(b, uint64(no))
	b = binary.AppendUvarint(b, uint64(offset))
	return binary.AppendUvarint(b, uint64(length))
}

// FramesLength returns the total length of all frames, in bytes.
func (x *Index) FramesLength() (n int64) {
	for _, c := range x.Chunks {
		n += c.Length
	}
	return n
}
