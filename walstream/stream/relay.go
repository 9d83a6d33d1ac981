package stream

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/lsnode/lsnode/walstream/internal/wire"
)

const relayBuffer = 64 << 10

// relay connects a follower to the embedded NATS server, which accepts in-process connections only as pipes. It
// copies in both directions until either side ends or ctx is done, and then closes both.
//
// It also gives up if a write exceeds the stall timeout. The NATS server's own write deadline covers only the
// pipe, not the follower's connection.
func relay(ctx context.Context, conn, inner net.Conn, stall time.Duration) error {
	closeBoth := func() {
		conn.Close()
		inner.Close()
	}
	defer context.AfterFunc(ctx, closeBoth)()
	var in error
	var wg sync.WaitGroup
	wg.Go(func() {
		in = pump(inner, conn, stall, func([]byte) bool { return true })
		closeBoth()
	})
	out := pump(conn, inner, stall, new(framer).complete)
	closeBoth()
	wg.Wait()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return errors.Join(in, out)
}

// pump copies from src to dst until either fails or is closed. A closed connection is not an error. Each write
// must finish within the stall timeout.
//
// To avoid writing partial messages, pump buffers data until the callback reports a message boundary or the
// buffer is full.
func pump(dst, src net.Conn, stall time.Duration, complete func([]byte) bool) error {
	buf := make([]byte, relayBuffer)
	held := 0
	for {
		n, err := src.Read(buf[held:])
		atBoundary := complete(buf[held : held+n])
		held += n
		if held > 0 && (atBoundary || held == len(buf) || err != nil) {
			// SetWriteDeadline fails only on a closed connection, which Write reports.
			_ = dst.SetWriteDeadline(time.Now().Add(stall))
			if _, werr := dst.Write(buf[:held]); werr != nil {
				return ignoreClosed(werr)
			}
			held = 0
		}
		if err != nil {
			return ignoreClosed(err)
		}
	}
}

// framer finds the message boundaries in the output of the embedded NATS server. The [relay] function copies
// that output to a follower's connection, and uses a framer to send whole messages. The server writes one
// message in several pieces. Sending each piece separately would cost a TLS record and a packet, and wake the
// follower needlessly.
//
// The NATS protocol consists of lines. A MSG line ends with a length, and is followed by that many bytes and
// CRLF.
type framer struct {
	line []byte // the bytes read so far of an unfinished protocol line
	body int    // bytes still to come of the current message's payload and its final CRLF
}

// The complete method consumes the next bytes of the NATS server's output, and reports whether they end at a
// message boundary. A message is one protocol line, such as PING or MSG, plus its payload if it has one.
func (f *framer) complete(b []byte) bool {
	for len(b) > 0 {
		if f.body > 0 {
			n := min(f.body, len(b))
			f.body -= n
			b = b[n:]
			continue
		}
		end := bytes.IndexByte(b, '\n') + 1
		if end == 0 {
			f.line = append(f.line, b...)
			return false
		}
		f.line = append(f.line, b[:end]...)
		f.body = payloadSize(f.line)
		f.line, b = f.line[:0], b[end:]
	}
	return f.body == 0
}

// payloadSize returns the number of bytes, including the final CRLF, that follow a MSG line of the NATS
// protocol. It returns 0 for other lines and for an invalid or oversized length.
func payloadSize(line []byte) int {
	if !bytes.HasPrefix(line, []byte("MSG ")) {
		return 0
	}
	line = bytes.TrimRight(line, "\r\n")
	n, err := strconv.Atoi(string(line[bytes.LastIndexByte(line, ' ')+1:]))
	if err != nil || n < 0 || n > wire.MaxMessage {
		return 0 // invalid or oversized length: treat the line as having no payload
	}
	return n + len("\r\n")
}

func ignoreClosed(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}
