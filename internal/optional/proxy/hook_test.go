package proxy

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// startHook simulates a promote hook that runs until the returned function is called.
func (n *fakeNode) startHook() (end func()) {
	var ended atomic.Bool
	n.proxy.cfg.Supervisor.HookPending = func(uint64) bool { return !ended.Load() }
	return func() { ended.Store(true) }
}

func TestWritesWaitForThePromoteHook(t *testing.T) {
	w := newFakeCluster(t, Rules{Hold: patience, AlwaysPrimary: []string{"/admin"}}, counter)
	primary := w.node("n1")
	end := primary.startHook()
	writes := []<-chan testResponse{
		w.client().async("n1", "POST", "/", ""),
		w.client().async("n2", "POST", "/", "small"),
		w.client().async("n2", "GET", "/admin", ""),
		w.client().async("n1", "GET", "/", ""),                                // the hook could interrupt it, and it cannot be resent
		w.client().async("n3", "POST", "/", strings.Repeat("x", 2*maxReplay)), // held by the primary
	}
	primary.awaitHeld(t, 3)
	w.node("n2").awaitHeld(t, 2)
	if primary.requests() != 0 {
		t.Error("the application received a write during the hook")
	}
	w.client().do("n3", "GET", "/", "").want(t, 200, "n3 reads")
	end()
	for _, write := range writes {
		(<-write).want(t, 200, "n1 ")
	}
}

func TestListedReadDoesNotWaitForThePromoteHook(t *testing.T) {
	w := newFakeCluster(t, Rules{Hold: patience, ReplicaPaths: []string{"/"}}, counter)
	w.node("n1").startHook()
	w.client().do("n1", "GET", "/", "").want(t, 200, "n1 reads")
}

func TestReadThatCannotWaitForTheHookOfAnOpeningPrimaryIsDelivered(t *testing.T) {
	w := newFakeCluster(t, Rules{Hold: 30 * time.Millisecond}, counter)
	primary := w.node("n1")
	primary.startHook()
	primary.proxy.cfg.Supervisor.Opening = func() bool { return true }
	w.node("n2").proxy.cfg.Supervisor.PrimaryOnly = true
	w.epoch = 0 // not writable yet
	w.client().do("n2", "GET", "/", "").want(t, 200, "n1 reads")
}

func TestWriteThatCannotWaitForTheHookIsDelivered(t *testing.T) {
	for name, tt := range map[string]struct {
		hold    time.Duration
		maxHeld int
	}{"the hold expires": {30 * time.Millisecond, 1}, "no hold": {-1, 1}, "too many are held": {time.Hour, 0}} {
		t.Run(name, func(t *testing.T) {
			w := newFakeCluster(t, Rules{Hold: tt.hold}, counter)
			w.node("n1").startHook()
			for _, n := range w.nodes {
				n.proxy.cfg.MaxHeld = tt.maxHeld
			}
			w.client().do("n1", "POST", "/", "local").want(t, 200, "n1 wrote 2 local")
			w.client().do("n2", "POST", "/", "forwarded").want(t, 200, "n1 wrote 3 forwarded")
		})
	}
}

func TestHookLeavesTimeToSendTheWrite(t *testing.T) {
	now := time.Now()
	if h := (hold{since: now.Add(-time.Minute), until: now, forHook: true}); !h.sendBy().After(now) {
		t.Error("the deadline for sending has expired with the hold")
	}
}

// A sender whose hold has ended omits the header. It would fail a write that the primary refuses.
func TestForwardedWriteWithoutTheHeaderIgnoresTheHook(t *testing.T) {
	primary := newFakeCluster(t, Rules{}, counter).node("n1")
	primary.startHook()
	r, response := incoming("POST", "/", nil), httptest.NewRecorder()
	r.Header.Set(headerNumber, "0")
	if primary.peers.ServeHTTP(response, r); response.Code != http.StatusOK {
		t.Errorf("got status %d, %v", response.Code, response.Header())
	}
}
