package virtualtest

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/vtime"
)

const hostA, hostB = "127.0.0.2", "127.0.0.3"

// connect returns both ends of a connection from hostA to hostB, with a round trip of 100 ms.
func connect(t *testing.T) (a, b *conn) {
	n := NetworkOf(t)
	n.SetRoundTrip(hostA, hostB, 100*time.Millisecond)
	l, err := n.Start(hostB).Listen(t.Context(), net.ListenConfig{}, ":80")
	wantError(t, err, nil)
	near, err := n.Start(hostA).Dial(t.Context(), net.Dialer{}, hostB+":80")
	wantError(t, err, nil)
	far, err := l.Accept()
	wantError(t, err, nil)
	return near.(*conn), far.(*conn)
}

func wantError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got error %v, want %v", got, want)
	}
}

func readWithin(c *conn, d time.Duration) error {
	_ = c.SetReadDeadline(time.Now().Add(d))
	_, err := c.Read(make([]byte, 1))
	return err
}

func TestOneWayPartition(t *testing.T) {
	Run(t, func(t *testing.T) {
		a, b := connect(t)
		NetworkOf(t).Cut(hostA, hostB)
		_, _ = a.Write([]byte{1})
		_, _ = b.Write([]byte{1})
		wantError(t, readWithin(a, 40*time.Millisecond), os.ErrDeadlineExceeded)
		wantError(t, readWithin(a, 20*time.Millisecond), nil)
		wantError(t, readWithin(b, 5*time.Second), os.ErrDeadlineExceeded)
		NetworkOf(t).Heal()
		wantError(t, readWithin(b, 6*time.Second), nil)

		NetworkOf(t).Cut(hostA, hostB)
		b.SetUserTimeout(time.Second)
		_, _ = b.Write([]byte{1})
		wantError(t, readWithin(b, 2*time.Second), syscall.ETIMEDOUT)
	})
}

// With a round trip of 100 ms, the first retransmission follows after 300 ms.
func TestRetransmissionBacksOff(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		linear       bool
		packets      int
		loss, resent time.Duration
	}{
		"exponential":            {false, 1, 1000 * ms, 2100 * ms},
		"linear":                 {true, 1, 1000 * ms, 1200 * ms},
		"too many packets":       {true, 4, 1000 * ms, 2100 * ms},
		"after the linear phase": {true, 1, 2800 * ms, 3900 * ms},
	} {
		RunSub(t, name, func(t *testing.T) {
			a, b := connect(t)
			if c.linear {
				a.SetLinearTimeouts()
			}
			NetworkOf(t).Cut(hostA, hostB)
			for range c.packets {
				_, _ = a.Write([]byte{1})
			}
			time.Sleep(c.loss)
			NetworkOf(t).Heal()
			wantError(t, readWithin(b, c.resent-c.loss), os.ErrDeadlineExceeded)
			wantError(t, readWithin(b, 60*ms), nil)
		})
	}
}

func TestWriteBlocksUntilPeerReads(t *testing.T) {
	Run(t, func(t *testing.T) {
		a, b := connect(t)
		_ = a.SetWriteDeadline(time.Now().Add(time.Minute))
		first, err := a.Write(make([]byte, 2*window))
		wantError(t, err, os.ErrDeadlineExceeded)
		_ = a.SetWriteDeadline(time.Time{})
		go func() {
			_, _ = a.Write(make([]byte, 2*window))
			_ = a.Close()
		}()
		if n, err := io.Copy(io.Discard, b); first != window || n != 3*window || err != nil {
			t.Errorf("the first write sent %d bytes; read %d, error %v", first, n, err)
		}
	})
}

func TestPoweredOffHostIsSilent(t *testing.T) {
	Run(t, func(t *testing.T) {
		a, b := connect(t)
		b.process.PowerOff()
		wantError(t, readWithin(a, time.Minute), os.ErrDeadlineExceeded)
		NetworkOf(t).Start(hostB)
		wantError(t, readWithin(a, time.Minute), io.EOF)
		_, err := a.process.Dial(t.Context(), net.Dialer{}, hostB+":80")
		wantError(t, err, syscall.ECONNREFUSED)
	})
}

func TestTimePassesWhileWaitingForMutex(t *testing.T) {
	if vtime.Active() {
		t.Fatal("real time counts as virtual")
	}
	Run(t, func(t *testing.T) {
		var mu vtime.Mutex
		mu.RLock()
		began := time.Now()
		time.AfterFunc(time.Hour, mu.RUnlock)
		if mu.Lock(); time.Since(began) != time.Hour || mu.TryRLock() {
			t.Error("a reader and a writer held the lock together")
		}
	})
}

func TestLargePacketStallsItsConnection(t *testing.T) {
	Run(t, func(t *testing.T) {
		a, b := connect(t)
		NetworkOf(t).DropLarge(hostA, hostB, 1)
		_, _ = a.Write([]byte{1})
		wantError(t, readWithin(b, time.Second), nil)
		_, _ = a.Write([]byte{2, 3})
		_, _ = a.Write([]byte{4})
		wantError(t, readWithin(b, 5*time.Second), os.ErrDeadlineExceeded)
		NetworkOf(t).Heal()
		for range 3 {
			wantError(t, readWithin(b, 6*time.Second), nil)
		}

		NetworkOf(t).DropLarge(hostA, hostB, 1)
		a.SetUserTimeout(time.Second)
		_, _ = a.Write([]byte{5, 6})
		wantError(t, readWithin(a, 2*time.Second), syscall.ETIMEDOUT)
	})
}
