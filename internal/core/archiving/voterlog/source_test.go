package voterlog

import (
	"errors"
	"io"
	"testing"
	"time"
)

// SetReadDeadline must succeed after the other end of the pipe is closed. A client may still have unread data
// in its buffer, and an error would make it stop before reading that data.
func TestPipeTakesDeadlines(t *testing.T) {
	own, other := newPipe()
	if err := other.Close(); err != nil {
		t.Fatal(err)
	}
	if err := own.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Errorf("once the other end is closed: %v", err)
	}
	if _, err := own.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("it reads %v", err)
	}
	if err := own.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := own.Read(make([]byte, 1)); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("closed itself it reads %v", err)
	}
}
