package stream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wire"
	"github.com/lsnode/lsnode/walstream/internal/wiretest"
)

// An authenticated follower that sends garbage loses its own connection, but other followers still receive
// messages. The broker does not retain the garbage in memory.
func TestBrokerBoundsWhatItIsSent(t *testing.T) {
	r := wiretest.Seeded(t)
	b, port := broker(t, BrokerConfig{})
	got := make(chan *Message, 10)
	follow(t, SubscriberConfig{Dial: port.Dial, Handle: forwardTo(got)})
	p := publisher(t, b)
	random := make([]byte, 1<<20)
	rnd := rand.NewChaCha8([32]byte{1})
	_, _ = rnd.Read(random)
	random = bytes.ReplaceAll(random, []byte("\n"), nil)
	runtime.GC()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for name, begin := range map[string]string{
		"a payload of a gigabyte": "CONNECT {\"verbose\":false}\r\nPUB x 1073741824\r\n",
		"a payload beyond int":    "CONNECT {\"verbose\":false}\r\nPUB x 99999999999999999999\r\n",
		"a line without end":      "CONNECT {\"verbose\":false}\r\nPUB ",
		"a first line":            "CONNECT ",
		"random bytes":            "",
	} {
		conn, err := port.Dial(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.SetDeadline(time.Now().Add(wiretest.Timeout))
		_, _ = io.WriteString(conn, begin)
		sent := 0
		for ; sent < 256; sent++ {
			if _, err := conn.Write(random); err != nil {
				break
			}
		}
		_, err = io.Copy(io.Discard, conn)
		if e := net.Error(nil); sent == 256 || asTimeout(err, &e) {
			t.Errorf("%s: %d MiB were taken, then %v", name, sent, err)
		}
		_ = conn.Close()
	}
	conn, err := port.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.SetDeadline(time.Now().Add(wiretest.Timeout))
	// announce a payload that is one byte too large, but do not send it
	_, _ = fmt.Fprintf(conn, "CONNECT {\"verbose\":false}\r\nPUB x %d\r\n", wire.MaxMessage+1)
	// Ignore the read error, because the broker may reset the connection.
	answer, _ := io.ReadAll(conn)
	if !bytes.Contains(answer, []byte("Maximum Payload Violation")) {
		t.Errorf("one byte more than a message may have: %q", answer)
	}
	_ = conn.Close()
	runtime.GC() // count only live memory
	runtime.ReadMemStats(&after)
	if grown := int64(after.HeapAlloc) - int64(before.HeapAlloc); grown > 64<<20 {
		t.Errorf("%d bytes more are held", grown)
	}
	x := wiretest.Txn(r, "app", 1, 4096, 1)
	record, _, err := walstream.EncodeOne(x, MaxRecord)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Publish(&x.Header, record); err != nil {
		t.Fatal(err)
	}
	select {
	case m := <-got:
		if m.Kind != Whole || m.Header.Database != "app" {
			t.Errorf("the other follower has got %+v", m)
		}
	case <-time.After(wiretest.Timeout):
		t.Error("the other follower gets nothing any more")
	}
}

// forwardTo returns a handler that sends each message to a channel.
func forwardTo(to chan<- *Message) func(context.Context, *Message) error {
	return func(ctx context.Context, m *Message) error {
		select {
		case to <- m:
		case <-ctx.Done():
		}
		return nil
	}
}

func asTimeout(err error, e *net.Error) bool { return errors.As(err, e) && (*e).Timeout() }
