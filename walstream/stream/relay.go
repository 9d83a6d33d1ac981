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

// relay copies bytes both ways between a follower's connection and the
// broker's end of it until either ends or ctx does, then closes both and waits.
// The NATS server takes connections from inside the process only as pipes, so
// this is how one that was accepted elsewhere reaches it. A write to a follower
// that stalls blocks the pipe, which blocks the server's writer for that
// follower alone; after the stall timeout the connection is closed. (The server
// has a write deadline too, but its closing the pipe doesn't end a write to the
// follower.)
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

// pump copies from src to dst. What was read waits for more until complete, which
// is told of every byte once, says that nothing more is about to come, or the
// buffer is full. It isn't io.Copy, whose choice of ReadFrom and WriteTo and of
// buffer size would be a matter of the connections' types. The end of either side
// is no error.
func pump(dst, src net.Conn, stall time.Duration, complete func([]byte) bool) error {
	buf := make([]byte, relayBuffer)
	held := 0
	for {
		n, err := src.Read(buf[held:])
		whole := complete(buf[held : held+n])
		held += n
		if held > 0 && (whole || held == len(buf) || err != nil) {
			// An error of SetWriteDeadline means a closed connection: Write says it.
			_ = dst.SetWriteDeadline(time.Now().Add(stall))
			if _, werr := dst.Write(buf[:held]); werr != nil {
				return endOfConn(werr)
			}
			held = 0
		}
		if err != nil {
			return endOfConn(err)
		}
	}
}

// framer follows what a NATS server sends: lines, and after those that begin with
// MSG and end with a length as many bytes and a line's end. The server hands over
// one message in several pieces; sent one by one, each would be a TLS record and a
// packet of its own, and wake the follower for nothing.
type framer struct {
	line []byte // the beginning of one whose end has not come
	body int    // bytes of a message that are still to come
}

// complete takes the next bytes and tells whether they end with a line or message.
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
		f.body = bodyOf(f.line)
		f.line, b = f.line[:0], b[end:]
	}
	return f.body == 0
}

// bodyOf returns how many bytes belong to a line and follow it.
func bodyOf(line []byte) int {
	if !bytes.HasPrefix(line, []byte("MSG ")) {
		return 0
	}
	line = bytes.TrimRight(line, "\r\n")
	n, err := strconv.Atoi(string(line[bytes.LastIndexByte(line, ' ')+1:]))
	if err != nil || n < 0 || n > wire.MaxMessage {
		return 0 // the follower's client will say what is wrong with it
	}
	return n + len("\r\n")
}

func endOfConn(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}
