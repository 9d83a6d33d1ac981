package voterlog

import (
	"errors"
	"io"
	"testing"
	"time"
)

// A client with a buffered reader may set a deadline after the server has sent everything and closed its
// end. That must not fail, or the buffered data would be lost.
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
