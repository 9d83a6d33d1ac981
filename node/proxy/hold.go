package proxy

import (
	"net/http"
	"time"
)

const (
	// restartHold is how long a request is held for an application that lsnode is restarting, unless Rules.Hold is set.
	restartHold = 30 * time.Second
	// restartRecheck is how long such a request stays held after the last evidence of that restart.
	restartRecheck = 2 * time.Second
	// maxExtendedBytes limits the buffered bodies of the requests that are held for longer than Rules.Hold.
	maxExtendedBytes = 64 << 20
)

// hold is the time and memory that one request may use while it waits for a retry.
type hold struct {
	p            *Proxy
	size         int64 // the result of bufferedSize
	since, until time.Time
	counted      bool // the request counts in Proxy.held
	extended     bool // size counts in Proxy.extendedBytes
}

// bufferedSize returns how many bytes of a request's body may be buffered for retries.
func bufferedSize(r *http.Request) int64 {
	if r.ContentLength < 0 {
		return maxReplay
	}
	return min(r.ContentLength, maxReplay)
}

// start lets the request wait for Rules.Hold from the given time.
func (h *hold) start(since time.Time) { h.since, h.until = since, since.Add(h.p.cfg.Rules.Hold) }

// sendBy returns by when the request must have been sent.
func (h *hold) sendBy() time.Time { return h.since.Add(max(h.until.Sub(h.since), dialTimeout)) }

// admit reports whether the request is within Config.MaxHeld.
func (h *hold) admit() bool {
	if h.counted {
		return true
	}
	h.counted = true
	return h.p.held.Add(1) <= int64(h.p.cfg.MaxHeld)
}

// extend lets the request wait a little longer for a restart that is still under way.
func (h *hold) extend() {
	until := h.since.Add(min(time.Since(h.since)+restartRecheck, restartHold))
	if !h.p.extendsHold || !until.After(h.until) {
		return
	}
	if !h.extended && h.p.extendedBytes.Add(h.size) > maxExtendedBytes {
		h.p.extendedBytes.Add(-h.size)
		return
	}
	h.extended, h.until = true, until
}

func (h *hold) release() {
	if h.counted {
		h.p.held.Add(-1)
	}
	if h.extended {
		h.p.extendedBytes.Add(-h.size)
	}
}
