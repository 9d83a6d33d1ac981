package worker

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"sync"

	"github.com/lsnode/lsnode/internal/sys/rawio"
)

// Frame kinds. A frame is its payload length (4 bytes), a call ID (4 bytes), its kind (1 byte) and the
// payload. A node and its worker are the same binary, so the format has no version.
const (
	// The node sends the frame types from kindRun through kindCredit to its SQL worker process. A kindRun,
	// kindDrain or kindForget frame starts a call with a new ID. kindRun asks the worker to run a pipeline,
	// which is a client's list of SQL requests.
	kindRun byte = iota // an encoded Task, followed by the pipeline
	// kindDrain makes the worker wait for its open transactions to finish, before the node gives up the primary
	// role. It has no payload.
	kindDrain
	// kindForget makes the worker close its connections to a database. The payload is the database's path, or
	// empty for all databases.
	kindForget
	kindCancel // interrupts the call and discards the rest of its response
	kindCredit // permits the worker to send one more chunk of the call's response body

	// Sent by the worker.
	kindHead  // an encoded Head, followed by the first chunk of the body
	kindChunk // a further chunk of the body
	kindLast  // the last chunk of a body that did not fit into the kindHead frame
)

const (
	frameHeader = 9
	// maxPayload is a sanity limit on the frames that the worker receives. It is far above the 16 MiB limit on
	// a client's request, because the node's conversion of the request to the worker's format can multiply its
	// size.
	maxPayload = 1 << 30
	// MaxChunk is the largest part of a response body in one frame. A longer body is streamed.
	MaxChunk = 32 << 10
	// window is the number of chunks of one response that the worker may send before the node has consumed
	// them. It limits the node's memory per response, and ensures that a slow client never blocks the shared
	// socket.
	window = 2
	// socketBuffer is the size of the buffers in which frames are batched.
	socketBuffer = 64 << 10
	// maxQueued is the number of frames that can wait for the socket before senders block.
	maxQueued = 256
)

// errMalformed means that the other process sent bytes that are not a valid frame.
var errMalformed = errors.New("malformed frame")

// frame is one message. Its payload is sent as prefix followed by data, and received entirely in data.
type frame struct {
	id           uint32
	kind         byte
	prefix, data []byte
	arrival      uint64 // for a received frame, the sequence number of the socket read that delivered its last byte
}

// link carries frames over the socket between a node and its worker. Any goroutine may send, and one
// goroutine receives.
type link struct {
	socket net.Conn
	in     *bufio.Reader // reads through the link's Read method
	reads  uint64        // number of reads from the socket
	queue  chan frame    // frames to send; their payloads must not be modified afterwards
	closed chan struct{} // closed when the link shuts down
	once   sync.Once
}

func newLink(socket net.Conn) *link {
	l := &link{socket: rawio.Wrap(socket), queue: make(chan frame, maxQueued), closed: make(chan struct{})}
	l.in = bufio.NewReaderSize(l, socketBuffer)
	go l.writeFrames() // exits when the link is closed
	return l
}

// Read implements [io.Reader] for l.in, and counts the reads.
func (l *link) Read(p []byte) (int, error) {
	l.reads++
	return l.socket.Read(p)
}

func (l *link) close() {
	l.once.Do(func() {
		close(l.closed)
		_ = l.socket.Close() // The other process sees the end of the stream in any case.
	})
}

// send queues f for sending, and blocks while the queue is full. If the link or the cancel channel is closed
// during that wait, send returns false without queuing f.
func (l *link) send(f frame, cancel <-chan struct{}) bool {
	select {
	case l.queue <- f:
		return true
	default:
	}
	select {
	case l.queue <- f:
		return true
	case <-l.closed:
	case <-cancel:
	}
	return false
}

// writeFrames writes queued frames to the socket. Before it flushes, it lets other runnable goroutines add
// their frames, because a system call and a wake-up of the other process cost more than a short query.
func (l *link) writeFrames() {
	defer l.close()
	out := bufio.NewWriterSize(l.socket, socketBuffer)
	for {
		select {
		case f := <-l.queue:
			f.writeTo(out)
		case <-l.closed:
			return
		}
		runtime.Gosched()
		for range len(l.queue) {
			(<-l.queue).writeTo(out)
		}
		if out.Flush() != nil {
			return
		}
	}
}

// writeTo buffers f. The next Flush reports any error.
func (f frame) writeTo(out *bufio.Writer) {
	header := binary.LittleEndian.AppendUint32(out.AvailableBuffer(), uint32(len(f.prefix)+len(f.data)))
	_, _ = out.Write(append(binary.LittleEndian.AppendUint32(header, f.id), f.kind))
	_, _ = out.Write(f.prefix)
	_, _ = out.Write(f.data)
}

// receive reads the next frame, whose payload may have up to limit bytes.
func (l *link) receive(limit uint32) (frame, error) {
	header, err := l.in.Peek(frameHeader)
	if err != nil {
		return frame{}, err
	}
	size := binary.LittleEndian.Uint32(header)
	if size > limit {
		return frame{}, fmt.Errorf("%w: %d bytes", errMalformed, size)
	}
	f := frame{id: binary.LittleEndian.Uint32(header[4:]), kind: header[8], data: make([]byte, size)}
	_, _ = l.in.Discard(frameHeader) // Peek has buffered these bytes.
	_, err = io.ReadFull(l.in, f.data)
	f.arrival = l.reads
	return f, err
}

// Head describes a response.
type Head struct {
	// Status is an HTTP status. Unless it is 200, the SQL request had no effect, and the body is an error
	// message or empty.
	Status  int
	Commits bool // the pipeline committed at least one transaction
	Length  int  // length of the body, or -1 if the body (rows or a dump) is sent as it is produced
}

// headSize is the length of an encoded Head: status (2 bytes), commits (1), more (1) and length (4).
const headSize = 8

// encode returns the wire form of h. The more argument says that further frames of the response follow.
func (h Head) encode(more bool) []byte {
	b := binary.LittleEndian.AppendUint16(make([]byte, 0, headSize), uint16(h.Status))
	return binary.LittleEndian.AppendUint32(append(b, flag(h.Commits), flag(more)), uint32(h.Length))
}

// decodeHead decodes the first headSize bytes of b.
func decodeHead(b []byte) (h Head, more bool) {
	return Head{Status: int(binary.LittleEndian.Uint16(b)), Commits: b[2] != 0,
		Length: int(int32(binary.LittleEndian.Uint32(b[4:])))}, b[3] != 0
}

func flag(b bool) byte {
	if b {
		return 1
	}
	return 0
}
