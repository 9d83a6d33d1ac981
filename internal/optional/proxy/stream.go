package proxy

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// endless reports whether a response is a protocol upgrade (such as a WebSocket) or an event stream. These
// stay open until one side closes them.
func endless(resp *http.Response) bool {
	return resp.StatusCode == http.StatusSwitchingProtocols || streamsEvents(resp)
}

// streamsEvents reports whether a response consists of server-sent events.
func streamsEvents(resp *http.Response) bool {
	return strings.HasPrefix(resp.Header.Get("Content-Type"), "text/event-stream")
}

// streamsJSONLines reports whether a response to GET consists of JSON lines and has no length. Such a response is
// either a subscription, which never ends, or an export.
func streamsJSONLines(resp *http.Response) bool {
	mediaType, _, _ := strings.Cut(resp.Header.Get("Content-Type"), ";")
	return resp.Request.Method == http.MethodGet && resp.ContentLength < 0 &&
		strings.EqualFold(strings.TrimSpace(mediaType), "application/x-ndjson")
}

// disableBuffering makes an nginx in front pass on events and JSON lines immediately, unless the application has
// made its own choice.
func disableBuffering(resp *http.Response) {
	const header = "X-Accel-Buffering"
	if resp.Header[header] == nil && (streamsEvents(resp) || streamsJSONLines(resp)) {
		resp.Header.Set(header, "no")
	}
}

// startStream is called when a response starts that may never end. It arranges to close the stream once it is connected
// to the wrong node or to an application that is being drained, so that the client reconnects.
func (a *attempt) startStream(resp *http.Response) {
	t, node := a.delivery, resp.Request.URL.Host
	t.endless.Store(endless(resp))
	// A switchover waits for the events that respond to a POST, which usually end, but not for a subscription.
	if t.class == primaryRead || resp.StatusCode == http.StatusSwitchingProtocols {
		a.endWrite()
	}
	if node == applicationHost {
		a.closeOnDrain(resp)
	}
	cluster, mayWrite, epoch := t.p.cfg.Cluster, t.class.mayWrite(), t.writable
	switch {
	case node != applicationHost:
		// The primary closes the stream itself, unless it is dead.
		go a.cancelWhen(resp.Request.Context(), func(v View) bool {
			return v.hasReplaced(node) && (mayWrite || !cluster.Alive(node))
		})
	case mayWrite:
		// Writable is also 0 during a switchover, which may still fail and leave this node primary.
		self, _ := cluster.Self()
		go a.cancelWhen(resp.Request.Context(), func(v View) bool {
			return v.Primary != self || v.Writable != 0 && v.Writable != epoch
		})
	}
}

// closeOnDrain lets [Proxy.Drain] and [Proxy.Switch] close a stream of the local application. One that may end by itself gets until
// the drain's deadline.
func (a *attempt) closeOnDrain(resp *http.Response) {
	drained, retired := a.drained, a.release.retiring
	if safe(resp.Request.Method) && endless(resp) || resp.StatusCode == http.StatusSwitchingProtocols {
		a.uncount()
	} else {
		drained, retired = a.delivery.p.drainExpired.Next(), a.release.retired
	}
	go func() {
		select {
		case <-drained:
			a.cancel(nil)
		case <-retired:
			a.cancel(nil)
		case <-resp.Request.Context().Done():
		}
	}()
}

// cancelWhen cancels the attempt as soon as obsolete returns true for the cluster's state. It returns then, or
// when ctx is done.
func (a *attempt) cancelWhen(ctx context.Context, obsolete func(View) bool) {
	for {
		view := a.delivery.p.cfg.Cluster.View()
		if obsolete(view) {
			a.cancel(nil)
			return
		}
		select {
		case <-view.Changed:
		case <-time.After(time.Second):
		case <-ctx.Done():
			return
		}
	}
}

// syncsBody reports whether the commits that the application makes while it sends resp's body must reach a
// quorum before that body ends. A 5xx response claims no success, and an upgraded connection has no end that
// could confirm anything.
func (t *delivery) syncsBody(resp *http.Response) bool {
	syncsWrite := t.class.mayWrite() && !t.p.cfg.Rules.NoSync
	syncs := syncsWrite || t.syncPage != nil
	return syncs && resp.Request.URL.Host == applicationHost &&
		resp.Body != http.NoBody && resp.StatusCode >= http.StatusOK && resp.StatusCode < http.StatusInternalServerError
}

// maxBufferedBody is the largest response body that is read in full before the wait for a quorum, so that a
// single wait covers the whole response.
const maxBufferedBody = 64 << 10

// bufferBody reads a response body of known length into memory.
func bufferBody(resp *http.Response) error {
	body := make([]byte, resp.ContentLength)
	if _, err := io.ReadFull(resp.Body, body); err != nil {
		return fmt.Errorf("read the response body: %w", err)
	}
	_ = resp.Body.Close() // the body is complete
	resp.Body = io.NopCloser(bytes.NewReader(body))
	return nil
}

// syncedBody is a response body that withholds its end until the application's commits are on a quorum. If
// they are not, Read fails, and the reverse proxy aborts the response.
type syncedBody struct {
	io.ReadCloser
	ctx      context.Context // the request's context
	delivery *delivery
	left     int64 // bytes that have not been read yet; negative if the length is unknown
}

// Read implements [io.Reader].
func (b *syncedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	// If the length is known, the last byte completes the response for the client.
	if b.left -= int64(n); b.left != 0 && err != io.EOF {
		return n, err
	}
	if _, err := b.delivery.confirm(b.ctx); err != nil {
		return 0, fmt.Errorf("confirm the commits of a streamed response: %w", err)
	}
	return n, io.EOF
}
