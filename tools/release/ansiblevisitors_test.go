package main

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"
)

// slowStart delays a Django release by 20 s, during which gunicorn accepts connections but does not respond.
const slowStart = "echo 'import time; time.sleep(20)' >>mysite/wsgi.py; echo 'timeout = 120' >gunicorn.conf.py"

// deployUnnoticed runs six deploys under steady reads and writes. No request may fail, and no proxy may hold a read.
func (s djangoSite) deployUnnoticed() {
	deploy := func(event, defect string) {
		release := s.build(defect)
		s.amongVisitors(event, func() { s.run(release, onlyDeploy) })
	}
	deploy("good release", workingRelease)
	for _, c := range brokenReleases {
		release := s.build(c.defect)
		s.amongVisitors(c.cause, func() { s.runAndFail(release, c.cause+".*"+deployFailed, onlyDeploy) })
		s.expectRelease()
	}
	deploy("start of 20 s", slowStart)
	deploy("NOT NULL column", requiredColumn) // last, because the other releases do not fit that schema
}

// amongVisitors calls deploy while one follower's users write. The primary and the other follower get only reads, so any
// request that their proxies hold is a read.
func (s djangoSite) amongVisitors(event string, deploy func()) {
	hosts := s.primaryFirst()
	readOnly, writable := hosts[:2], hosts[2:]
	session := s.logIn(writable[0]).browser.Jar
	ctx, stop := context.WithCancel(s.t.Context())
	var readers sync.WaitGroup
	defer readers.Wait()
	defer stop()
	var heldBefore []int
	for _, h := range readOnly {
		heldBefore = append(heldBefore, h.heldRequests())
		v := s.newVisitor(h.address + ":80")
		v.browser.Jar = session
		readers.Go(func() { s.keepReading(ctx, v, event+": through "+h.name) })
	}
	s.underLoadThrough(writable, event, nil, deploy)
	for i, h := range readOnly {
		if held := h.heldRequests() - heldBefore[i]; held > 0 {
			s.t.Errorf("%s: %s has held %d reads", event, h.name, held)
		}
	}
}

// keepReading reads the first note until ctx is done or a request fails, and logs the slowest read.
func (s djangoSite) keepReading(ctx context.Context, v *visitor, label string) {
	note := s.confirmed.list()[0]
	var durations []time.Duration
	for len(durations) == 0 || ctx.Err() == nil {
		began := time.Now()
		if err := s.readNote(v, note); err != nil {
			s.t.Errorf("%s, after %d reads: %v", label, len(durations), err)
			return
		}
		durations = append(durations, time.Since(began))
		time.Sleep(*thinkTime)
	}
	s.t.Logf("%s, the slowest of %d reads took %v", label, len(durations), slices.Max(durations).Round(time.Millisecond))
}

// heldRequests returns how many requests the host's proxy has held in the last five minutes.
func (h *host) heldRequests() int {
	t := h.lab.t
	text, err := h.try(curl + "localhost:7480/v1/status")
	must(t, err)
	var status struct{ Proxies []struct{ Held int } }
	must(t, json.Unmarshal([]byte(text), &status))
	if len(status.Proxies) != 1 {
		t.Fatalf("the status of %s has %d proxies, want 1", h.name, len(status.Proxies))
	}
	return status.Proxies[0].Held
}
