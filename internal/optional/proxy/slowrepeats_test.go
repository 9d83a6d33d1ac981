package proxy

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestSlowRepeatsTakeTurnsOnlyForAMinuteAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s slowRepeats
		begin := func(patience time.Duration) bool {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			return s.begin(ctx, "/", 1)
		}
		for range 3 {
			if !begin(0) {
				t.Fatal("a repetition waits although none has failed")
			}
		}
		s.end("/", false)
		if !begin(0) {
			t.Fatal("a success has started the limit")
		}
		s.end("/", true)
		s.end("/", false)
		if begin(time.Second) {
			t.Fatal("a repetition runs beside one from before the failure")
		}
		admitted := make(chan bool)
		go func() { admitted <- begin(time.Second) }()
		synctest.Wait()
		if begin(time.Hour) {
			t.Error("more repetitions wait than allowed")
		}
		if s.end("/", false); !<-admitted {
			t.Error("the waiting repetition gets no turn")
		}
		if !begin(slowLimitPeriod) {
			t.Error("the limit does not end")
		}
	})
}

func TestSlowRepeatsOfOtherPathsTakeTurnsOnlyAfterASecondPathHasFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s slowRepeats
		expect := func(path string, want bool) {
			t.Helper()
			if got := s.begin(t.Context(), path, 0); got != want {
				t.Fatalf("with %v running, %s is admitted: %t", s.running, path, got)
			}
		}
		for range 2 {
			expect("/broken", true)
			s.end("/broken", true)
		}
		expect("/cold", true)
		expect("/cold", true)
		expect("/broken", true)
		expect("/broken", false)
		s.end("/cold", true)
		expect("/other", false)

		time.Sleep(slowLimitPeriod / 2)
		s.end("/cold", true)
		start := time.Now()
		if !s.begin(t.Context(), "/other", 1) || time.Since(start) != slowLimitPeriod/2 {
			t.Errorf("further failures of one path keep the limit for all: waited %s", time.Since(start))
		}
		time.Sleep(slowLimitPeriod)
		s.end("/broken", true)
		expect("/other", true)
	})
}

// slowSite is a cluster whose primary responds to a GET of /slow only when the test sends it a status.
type slowSite struct {
	*fakeCluster
	statuses chan int
}

func newSlowSite(t *testing.T, hold time.Duration) slowSite {
	statuses := make(chan int)
	w := newFakeCluster(t, Rules{ReplicaPaths: []string{"/*"}, Hold: hold}, func(n *fakeNode) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path != "/slow":
				coldCache(n)(w, r)
			case n.name != "n1":
				time.Sleep(slowAttempt)
				coldCache(n)(w, r)
			default:
				select {
				case status := <-statuses:
					w.WriteHeader(status)
					io.WriteString(w, "n1 is slow")
				case <-t.Context().Done():
				}
			}
		}
	})
	return slowSite{w, statuses}
}

// repeat passes a slow repetition to the primary as a follower does, and returns a channel for the response's status.
func (s slowSite) repeat(ctx context.Context) <-chan int {
	r := httptest.NewRequestWithContext(ctx, "GET", "/slow", nil)
	r.Header.Set(headerNumber, "0")
	r.Header.Set(headerRepeated, repeatedSlow)
	status := make(chan int, 1)
	go func() {
		response := httptest.NewRecorder()
		s.node("n1").peers.ServeHTTP(response, r)
		status <- response.Code
	}()
	return status
}

// await waits until the primary's application has received that many requests, and that many repetitions wait for a turn.
func (s slowSite) await(received, waiting int) {
	s.t.Helper()
	n := s.node("n1")
	testenv.Eventually(s.t, "the repetitions reach the primary", func() bool {
		n.proxy.slowRepeats.mu.Lock()
		defer n.proxy.slowRepeats.mu.Unlock()
		return n.requests() == received && n.proxy.slowRepeats.waiting == waiting
	})
}

func TestSlowPagesOfAColdCacheAreRepeatedConcurrently(t *testing.T) {
	s := newSlowSite(t, time.Hour)
	for round := 1; round <= 2; round++ {
		first, second := s.repeat(t.Context()), s.repeat(t.Context())
		s.await(2*round, 0)
		s.statuses <- http.StatusOK
		s.statuses <- http.StatusOK
		if a, b := <-first, <-second; a != http.StatusOK || b != http.StatusOK {
			t.Fatalf("the statuses are %d and %d", a, b)
		}
	}
}

func TestSlowRepeatKeepsItsTurnAfterItsClientHasLeft(t *testing.T) {
	s := newSlowSite(t, time.Hour)
	crawler, leave := context.WithCancel(t.Context())
	abandoned := s.repeat(crawler)
	s.await(1, 0)
	leave()
	s.statuses <- http.StatusInternalServerError
	<-abandoned
	primary := &s.node("n1").proxy.slowRepeats
	primary.mu.Lock()
	primary.limit.siteUntil = primary.limit.pathUntil // so that only its speed exempts the quick page
	primary.mu.Unlock()

	crawler, leave = context.WithCancel(t.Context())
	abandoned = s.repeat(crawler)
	s.await(2, 0)
	leave()
	waiting := s.repeat(t.Context())
	s.await(2, 1)
	if held := s.node("n1").proxy.held.Load(); held != 0 {
		t.Errorf("%d waiting reads count as held requests", held)
	}
	s.client().do("n2", "POST", "/", "").want(t, http.StatusOK, "n1 cached")
	s.client().do("n2", "GET", "/quick", "").want(t, http.StatusOK, "n1 cached")
	s.await(4, 1)

	s.statuses <- http.StatusInternalServerError
	<-abandoned
	s.statuses <- http.StatusOK
	if status := <-waiting; status != http.StatusOK {
		t.Errorf("the waiting repetition has got status %d", status)
	}
}

func TestSlowRepeatThatCrashesTheApplicationCountsAsAFailure(t *testing.T) {
	w := newFakeCluster(t, Rules{ReplicaPaths: []string{"/*"}}, func(*fakeNode) http.HandlerFunc {
		return func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	})
	<-slowSite{fakeCluster: w}.repeat(t.Context())
	if s := &w.node("n1").proxy.slowRepeats; len(s.running) > 0 || s.limit.path != "/slow" {
		t.Errorf("%v still run, and the limit is %+v", s.running, s.limit)
	}
}

func TestAbandonedSlowRepeatsNeitherPileUpNorDelayAHandover(t *testing.T) {
	for name, handOver := range map[string]func(*Proxy){
		"switchover": func(p *Proxy) { p.Settle(t.Context()) },
		"deploy":     func(p *Proxy) { p.Drain(t.Context())() },
	} {
		s := newSlowSite(t, time.Hour)
		primary := s.node("n1").proxy
		running := func(want int) {
			t.Helper()
			testenv.Eventually(t, name+": the abandoned repetitions end", func() bool {
				primary.slowRepeats.mu.Lock()
				defer primary.slowRepeats.mu.Unlock()
				return len(primary.slowRepeats.running) == want
			})
		}
		crawler, leave := context.WithCancel(t.Context())
		for range 3 {
			s.repeat(crawler)
		}
		s.await(3, 0)
		leave()
		running(1)
		handOver(primary)
		running(0)
		if limit := primary.slowRepeats.limit; limit != (slowLimit{}) {
			t.Errorf("%s: a canceled repetition counts as a failure: %+v", name, limit)
		}
	}
}

func TestSlowReadWithoutATurnGetsTheFollowersResponse(t *testing.T) {
	testenv.Extended(t, "waits for a slow page")
	s := newSlowSite(t, 20*time.Millisecond)
	failed := s.repeat(t.Context())
	s.statuses <- http.StatusGatewayTimeout
	<-failed
	running := s.repeat(t.Context())
	s.await(2, 0)
	s.client().do("n2", "GET", "/slow", "").want(t, http.StatusInternalServerError, "n2 is read-only")
	s.wantLogged(errNoSlowTurn.Error())
	s.wantRequests("n1", 2)
	s.statuses <- http.StatusOK
	<-running
}
