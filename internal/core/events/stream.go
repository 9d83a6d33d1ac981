package events

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
)

// AppendSSE appends e to b in server-sent event format, with its ID, its type as the event name, and its
// JSON encoding as the data. A zero ID is omitted.
func AppendSSE(b []byte, e Event) ([]byte, error) {
	data, err := e.encode() // contains no newlines, so it fits in one data field
	if err != nil {
		return b, err
	}
	if e.ID != 0 {
		b = append(strconv.AppendUint(append(b, "id: "...), e.ID, 10), '\n')
	}
	b = append(append(append(b, "event: "...), string(e.Type)...), '\n')
	return append(append(append(b, "data: "...), data...), "\n\n"...), nil
}

// Heartbeat is a server-sent event comment that shows readers and intermediaries that the stream is alive.
const Heartbeat = ": alive\n\n"

// ErrTooLong is returned if a line or event in a stream exceeds the size limit.
var ErrTooLong = errors.New("a line of the event stream is too long")

// Reader reads a stream of server-sent events.
type Reader struct {
	in *bufio.Reader
}

// NewReader returns a Reader that reads from r.
func NewReader(r io.Reader) *Reader { return &Reader{in: bufio.NewReaderSize(r, maxEvent+64)} }

// Next returns the next event, or io.EOF at the end of the stream. It ignores comments and all fields other
// than "data".
func (r *Reader) Next() (Event, error) {
	var data []byte
	for {
		line, err := r.in.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) {
			return Event{}, fmt.Errorf("read events: %w", ErrTooLong)
		}
		if err != nil {
			return Event{}, err // discard an incomplete event
		}
		line = bytes.TrimRight(line, "\r\n")
		if len(line) == 0 {
			if data == nil {
				continue
			}
			return Decode(data)
		}
		field, value, _ := bytes.Cut(line, []byte(":"))
		if string(field) != "data" {
			continue
		}
		if len(data)+len(value) > maxEvent {
			return Event{}, fmt.Errorf("read events: %w", ErrTooLong)
		}
		if data != nil {
			data = append(data, '\n')
		}
		data = append(data, bytes.TrimPrefix(value, []byte(" "))...)
	}
}
