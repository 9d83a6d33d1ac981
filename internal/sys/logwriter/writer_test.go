package logwriter

import (
	"errors"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

var line = strings.Repeat("x", 1<<12) + "\n"

// reader is a fake log destination that can accept writes, block, or fail.
type reader struct {
	mu    sync.Mutex
	gate  chan struct{} // if not nil, writes block until it is closed
	fails bool
	text  strings.Builder
}

func (r *reader) Write(b []byte) (int, error) {
	r.mu.Lock()
	gate, fails := r.gate, r.fails
	r.mu.Unlock()
	if gate != nil {
		<-gate
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if fails {
		n, _ := r.text.Write(b[:1])
		return n, errors.New("no space left on device")
	}
	return r.text.Write(b)
}

func (r *reader) set(gate chan struct{}, fails bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.gate, r.fails = gate, fails
}

// The writer drops log lines when its destination hangs for too long, and reports their number when the
// destination recovers. The test repeats the hang to check that the second loss is reported too.
func TestHangingReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, reported := &reader{}, 0
		w := New(r, func(lines int) { reported += lines })
		written := 0
		for range 2 {
			gate := make(chan struct{})
			r.set(gate, false)
			many := 2 * maxQueued / len(line)
			for range many {
				if n, err := io.WriteString(w, line); n != len(line) || err != nil {
					t.Fatal(n, err)
				}
			}
			written += many
			close(gate)
			r.set(nil, false)
			synctest.Wait()
			if got := strings.Count(r.text.String(), line); reported == 0 || got+reported != written {
				t.Errorf("%d lines came, %d were told of as lost, of %d", got, reported, written)
			}
		}
		if err := w.Close(); err != nil {
			t.Error(err)
		}
	})
}

// Lines are dropped while the disk is full, and later lines arrive intact.
func TestFailingReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, reported := &reader{fails: true}, 0
		w := New(r, func(lines int) { reported += lines })
		for range 3 {
			_, _ = io.WriteString(w, line)
		}
		synctest.Wait()
		r.set(nil, false)
		_, _ = io.WriteString(w, "a whole one\n")
		if err := w.Close(); err != nil {
			t.Error(err)
		}
		if got := r.text.String(); reported != 3 || !strings.HasSuffix(got, "\na whole one\n") {
			t.Errorf("%d lines are told of as lost, of 3; there is %q", reported, got)
		}
	})
}

// ReadFrom waits for a slow destination without losing data. A hung destination delays ReadFrom by
// stallTimeout, and Close still returns.
func TestReadFrom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, reported := &reader{gate: make(chan struct{})}, 0
		w := New(r, func(lines int) { reported += lines })
		text := strings.Repeat(line, 2*maxQueued/len(line))
		began := time.Now()
		if n, err := w.ReadFrom(strings.NewReader(text)); int(n) != len(text) || err != nil {
			t.Error(n, err)
		}
		if took := time.Since(began); took != stallTimeout {
			t.Errorf("a reader that hangs was waited for for %s, not %s", took, stallTimeout)
		}
		if err := w.Close(); err != nil {
			t.Error(err)
		}
		close(r.gate)
		<-w.done

		slow := &slowReader{}
		w = New(slow, func(lines int) { t.Errorf("a slow reader has lost %d lines", lines) })
		if _, err := w.ReadFrom(strings.NewReader(text)); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Hour)
		synctest.Wait()
		if slow.size != len(text) {
			t.Errorf("a slow reader has %d of %d bytes", slow.size, len(text))
		}
		_ = w.Close()
	})
}

type slowReader struct{ size int }

func (r *slowReader) Write(b []byte) (int, error) {
	time.Sleep(stallTimeout / 2)
	r.size += len(b)
	return len(b), nil
}

// Write and Close still return if the destination is a pipe that is never read.
func TestFullPipe(t *testing.T) {
	testenv.Extended(t, "is slow")
	r, p, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer p.Close()
	w, done := New(p, nil), make(chan struct{})
	go func() {
		defer close(done)
		for range 2 * maxQueued / len(line) {
			_, _ = io.WriteString(w, line)
		}
		_ = w.Close()
	}()
	select {
	case <-done:
	case <-time.After(30 * time.Second):
		t.Fatal("it waits for the reader")
	}
}
