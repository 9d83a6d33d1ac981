package mux

import (
	"bytes"
	"errors"
	"net"
	"testing"
)

// recordingConn records the data of each Write call.
type recordingConn struct {
	net.Conn
	written [][]byte
	err     error
}

func (c *recordingConn) Write(b []byte) (int, error) {
	c.written = append(c.written, bytes.Clone(b))
	return len(b), c.err
}

// Data written during a batch is sent in order, in large chunks, and completely before the batch returns.
func TestWireGathers(t *testing.T) {
	under := new(recordingConn)
	w := &batchConn{Conn: under}
	var want []byte
	write := func(size int) (int, error) {
		b := bytes.Repeat([]byte{byte(len(want))}, size)
		want = append(want, b...)
		return w.Write(b)
	}
	if _, err := write(100); err != nil || len(under.written) != 1 {
		t.Fatalf("a short write: %v, sent in %d pieces", err, len(under.written))
	}
	n, err := w.batch(func() (int, error) {
		for range 20 {
			if _, err := write(tlsRecord + 22); err != nil {
				return 0, err
			}
		}
		return 7, nil
	})
	if n != 7 || err != nil || len(under.written) != 1+3 {
		t.Errorf("a long write: %d, %v, sent in %d pieces", n, err, len(under.written)-1)
	}
	if got := bytes.Join(under.written, nil); !bytes.Equal(got, want) {
		t.Errorf("%d bytes were sent, not the %d that were written", len(got), len(want))
	}
}

// If flushing buffered data fails, all later writes fail too.
func TestWireFails(t *testing.T) {
	under := &recordingConn{err: errors.New("cut")}
	w := &batchConn{Conn: under}
	if n, err := w.batch(func() (int, error) { return w.Write([]byte("lost")) }); n != 0 || !errors.Is(err, under.err) {
		t.Errorf("the long write: %d, %v", n, err)
	}
	if _, err := w.Write([]byte("more")); !errors.Is(err, under.err) || len(under.written) != 1 {
		t.Errorf("the next one: %v, %d pieces were sent", err, len(under.written))
	}
}
