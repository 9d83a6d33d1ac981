package ltxfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/pierrec/lz4/v4"
)

// frame is the encoded form of one page.
type frame struct {
	no    uint32
	block bool   // The page is encoded as an LZ4 block. If false, it uses the LZ4 frame format of older LTX files.
	head  []byte // frame header: page number, flags and, for an LZ4 block, its length
	data  []byte // the compressed page
}

func (f frame) length() int64 { return int64(len(f.head) + len(f.data)) }

// next reads the frame of the next page. After the last page it returns a frame with page number 0. The
// frame's slices are valid until the next call.
func (d *unpacker) next(r io.Reader) (frame, error) {
	head := d.head[:frameHeaderSize]
	if err := readFull(r, head); err != nil {
		return frame{}, fmt.Errorf("read frame: %w", err)
	}
	f := frame{no: binary.BigEndian.Uint32(head), head: head}
	flags := binary.BigEndian.Uint16(head[4:])
	switch {
	case f.no == 0 && flags == 0:
		return f, nil
	case f.no == 0 || flags&^frameFlagBlock != 0:
		return frame{}, fmt.Errorf("read frame of page %d: %w: flags %#x", f.no, ErrCorrupt, flags)
	case flags == 0:
		return d.legacy(r, f)
	}
	f.block, f.head = true, d.head[:]
	if err := readFull(r, f.head[frameHeaderSize:]); err != nil {
		return frame{}, fmt.Errorf("read frame of page %d: %w", f.no, err)
	}
	length := binary.BigEndian.Uint32(f.head[frameHeaderSize:])
	if int64(length) > int64(cap(d.packed)) {
		return frame{}, fmt.Errorf("read frame of page %d: %w: %d bytes", f.no, ErrCorrupt, length)
	}
	f.data = d.packed[:length]
	if err := readFull(r, f.data); err != nil {
		return frame{}, fmt.Errorf("read frame of page %d: %w", f.no, err)
	}
	return f, nil
}

// legacy reads a page in the LZ4 frame format, which LTX used before 0.5.1. Such a page has no length prefix,
// so legacy parses the LZ4 frame to find its end. Source: the LZ4 frame format, version 1.6.3.
func (d *unpacker) legacy(r io.Reader, f frame) (frame, error) {
	f.data = d.packed[:0]
	more := func(n int) ([]byte, error) {
		at := len(f.data)
		if n > cap(f.data)-at {
			return nil, fmt.Errorf("%w: an LZ4 frame of more than %d bytes", ErrCorrupt, at+n)
		}
		f.data = f.data[:at+n]
		return f.data[at:], readFull(r, f.data[at:])
	}
	head, err := more(7) // the shortest LZ4 frame header: magic, flags, block size, header checksum
	if err != nil {
		return frame{}, fmt.Errorf("read frame of page %d: %w", f.no, err)
	}
	const (
		magic           = 0x184D2204
		blockChecksum   = 1 << 4
		contentSize     = 1 << 3
		contentChecksum = 1 << 2
		dictionary      = 1 << 0
	)
	flags := head[4]
	if binary.LittleEndian.Uint32(head) != magic || flags&dictionary != 0 {
		return frame{}, fmt.Errorf("read frame of page %d: %w: not an LZ4 frame", f.no, ErrCorrupt)
	}
	if flags&contentSize != 0 {
		_, err = more(8)
	}
	for length := uint32(1); err == nil && length != 0; {
		var b []byte
		if b, err = more(4); err != nil {
			break
		}
		length = binary.LittleEndian.Uint32(b) &^ (1 << 31) // the top bit marks an uncompressed block
		n := int64(length)
		if length != 0 && flags&blockChecksum != 0 {
			n += 4
		}
		_, err = more(int(n))
	}
	if err == nil && flags&contentChecksum != 0 {
		_, err = more(4)
	}
	if err != nil {
		return frame{}, fmt.Errorf("read frame of page %d: %w", f.no, err)
	}
	return f, nil
}

// unpacker reads the page frames of an LTX file and decompresses them, one at a time.
type unpacker struct {
	head   [frameHeaderSize + frameLengthSize]byte
	packed []byte // buffer for compressed data; its capacity limits the frame size
	lz4    *lz4.Reader
}

func newUnpacker(h Header) *unpacker {
	return &unpacker{packed: make([]byte, 0, h.maxFrame()-frameHeaderSize)}
}

// unpack decompresses a frame into dst, which must be one page long.
func (d *unpacker) unpack(f frame, dst []byte) error {
	n, err := 0, error(nil)
	if f.block {
		n, err = lz4.UncompressBlock(f.data, dst)
	} else {
		if d.lz4 == nil {
			d.lz4 = lz4.NewReader(nil)
		}
		d.lz4.Reset(bytes.NewReader(f.data))
		if n, err = io.ReadFull(d.lz4, dst); err == nil {
			var one [1]byte
			if _, err = io.ReadFull(d.lz4, one[:]); errors.Is(err, io.EOF) {
				err = nil
			} else if err == nil {
				n++
			}
		}
	}
	if err != nil {
		return fmt.Errorf("decompress page %d: %w: %w", f.no, ErrCorrupt, err)
	}
	if n != len(dst) {
		return fmt.Errorf("decompress page %d: %w: expected %d bytes", f.no, ErrCorrupt, len(dst))
	}
	return nil
}

// readFull is like [io.ReadFull] but reports any EOF as [ErrTruncated].
func readFull(r io.Reader, b []byte) error {
	_, err := io.ReadFull(r, b)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return ErrTruncated
	}
	return err
}
