package pull

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wire"
)

const (
	frameHeaderSize = 9 // payload length (4 bytes), CRC (4) and type (1)
	linkBuffer      = 64 << 10
	maxControl      = 4 << 10 // payload limit, in bytes, for small frames such as requests and hellos
	// frameTarget is the size in bytes at which a batch of pages is sent as one frame. It is small because a
	// broken connection loses the whole frame in transit.
	frameTarget = 64 << 10
)

// errPeerClosed means that the peer closed the connection between two frames. It lets the server distinguish
// a disconnect from an io.EOF that comes from reading a file.
var errPeerClosed = fmt.Errorf("receive frame: %w", io.EOF)

// link sends and receives the frames of the pull protocol. A frame has this layout, with sizes in bytes:
//
//	payload length (4) | CRC-32C of type and payload (4) | type (1) | payload
//
// One goroutine may send while another receives. The send, flush and receive methods fail if they take longer
// than the stall timeout.
type link struct {
	conn  net.Conn
	stall time.Duration
	r     *bufio.Reader
	w     *bufio.Writer
	in    []byte // last payload received; grows to the longest frame, at most wire.MaxMessage
}

func newLink(conn net.Conn, stall time.Duration) *link {
	return &link{conn: conn, stall: stall,
		r: bufio.NewReaderSize(conn, linkBuffer), w: bufio.NewWriterSize(conn, linkBuffer)}
}

// send buffers one frame. Call flush to make sure that it is sent.
func (l *link) send(t frameType, payload []byte) error {
	if len(payload) > wire.MaxMessage {
		return fmt.Errorf("send frame of %d bytes: it is longer than %d", len(payload), wire.MaxMessage)
	}
	var head [frameHeaderSize]byte
	head[8] = byte(t)
	sum := crc32.Update(wire.CRC(head[8:]), crc32.MakeTable(crc32.Castagnoli), payload)
	binary.BigEndian.PutUint32(head[:], uint32(len(payload)))
	binary.BigEndian.PutUint32(head[4:], sum)
	if err := l.conn.SetWriteDeadline(time.Now().Add(l.stall)); err != nil {
		return fmt.Errorf("send frame: %w", err)
	}
	if _, err := l.w.Write(head[:]); err != nil {
		return fmt.Errorf("send frame: %w", err)
	}
	if _, err := l.w.Write(payload); err != nil {
		return fmt.Errorf("send frame: %w", err)
	}
	return nil
}

func (l *link) flush() error {
	if l.w.Buffered() == 0 {
		return nil
	}
	if err := l.conn.SetWriteDeadline(time.Now().Add(l.stall)); err != nil {
		return fmt.Errorf("send frame: %w", err)
	}
	if err := l.w.Flush(); err != nil {
		return fmt.Errorf("send frame: %w", err)
	}
	return nil
}

// sendNow sends one frame and flushes the buffer.
func (l *link) sendNow(t frameType, payload []byte) error {
	if err := l.send(t, payload); err != nil {
		return err
	}
	return l.flush()
}

// receive returns the next frame. Its payload is valid until the next call, and a payload of more than limit
// bytes is an error. If the connection ends, the error wraps io.EOF between frames and io.ErrUnexpectedEOF
// within a frame.
func (l *link) receive(limit int) (frameType, []byte, error) {
	if err := l.conn.SetReadDeadline(time.Now().Add(l.stall)); err != nil {
		return 0, nil, fmt.Errorf("receive frame: %w", err)
	}
	return l.readFrame(limit)
}

// readFrame is like receive but does not set the read deadline.
func (l *link) readFrame(limit int) (frameType, []byte, error) {
	var head [frameHeaderSize]byte
	if _, err := io.ReadFull(l.r, head[:]); err == io.EOF {
		return 0, nil, errPeerClosed
	} else if err != nil {
		return 0, nil, fmt.Errorf("receive frame: %w", err)
	}
	n := binary.BigEndian.Uint32(head[:])
	if uint64(n) > uint64(min(limit, wire.MaxMessage)) {
		return 0, nil, fmt.Errorf("receive frame of %d bytes: %w: at most %d", n, walstream.ErrCorrupt, limit)
	}
	if cap(l.in) < int(n) {
		l.in = make([]byte, n)
	}
	l.in = l.in[:n]
	if _, err := io.ReadFull(l.r, l.in); err != nil {
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		return 0, nil, fmt.Errorf("receive frame: %w", err)
	}
	sum := crc32.Update(wire.CRC(head[8:]), crc32.MakeTable(crc32.Castagnoli), l.in)
	if sum != binary.BigEndian.Uint32(head[4:]) {
		return 0, nil, fmt.Errorf("receive frame: %w: checksum mismatch", walstream.ErrCorrupt)
	}
	return frameType(head[8]), l.in, nil
}

// expect receives a frame that must have the given type. If the peer sends an error frame, expect returns
// that error.
func (l *link) expect(want frameType, limit int) ([]byte, error) {
	t, payload, err := l.receive(limit)
	switch {
	case err != nil:
		return nil, err
	case t == frameError:
		return nil, decodeError(payload)
	case t != want:
		return nil, fmt.Errorf("%w: frame of type %d, expected %d", ErrProtocol, t, want)
	}
	return payload, nil
}
