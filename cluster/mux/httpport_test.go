package mux

import (
	"errors"
	"net"
	"testing"
)

func TestUnreachableDefaultHTTPPortIsRecognized(t *testing.T) {
	refused := &net.OpError{Op: "dial", Err: errors.New("connection refused")}
	for address, want := range map[string]bool{"web1:7480": true, "web1:7400": false, "web1:17480": false} {
		if got := mayBeHTTP(address, refused); got != want {
			t.Errorf("%s: got %t, want %t", address, got, want)
		}
	}
	if mayBeHTTP("web1:7480", nil) {
		t.Error("a node that listens on port 7480 counts as an HTTP server")
	}
}
