package certs

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// limitedSite is a primary without a certificate, whose authority rejects every order for a rate limit of two hours.
// One server plays the authority, and the host to which the site's name leads.
type limitedSite struct {
	*Site
	ctx     context.Context
	cluster *localCluster

	thumbprint       string // with which that host responds to challenges
	onCheck, onOrder func() // called while the server handles such a request

	isPrimary                 atomic.Bool
	checks, contacts, ordered atomic.Int32 // challenges, requests to the authority, and those for an order
}

func newLimitedSite(t *testing.T) *limitedSite {
	s := &limitedSite{onCheck: func() {}, onOrder: func() {}}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	h := record("a", "")
	h.Directory, h.Account = server.URL, newAccount()
	s.ctx = network.With(t.Context(), oneServer{address: server.Listener.Addr().String()})
	s.cluster, s.thumbprint = &localCluster{state: &state.State{HTTPS: h}}, h.Account.Thumbprint
	s.Site = s.cluster.site(t.TempDir(), Flags{}, true)
	s.cfg.IsPrimary = s.isPrimary.Load
	s.isPrimary.Store(true)
	return s
}

func (s *limitedSite) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if token, isChallenge := strings.CutPrefix(r.URL.Path, challengePath); isChallenge {
		s.checks.Add(1)
		s.onCheck()
		fmt.Fprint(w, keyAuthorization(token, s.thumbprint))
		return
	}
	s.contacts.Add(1)
	w.Header().Set("Replay-Nonce", "nonce")
	if r.Method != http.MethodPost {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"newNonce": %[1]q, "newAccount": %[1]q, "newOrder": %[1]q}`, "http://"+r.Host)
		return
	}
	s.ordered.Add(1)
	s.onOrder()
	w.Header().Set("Content-Type", "application/problem+json")
	w.Header().Set("Retry-After", "7200")
	w.WriteHeader(http.StatusTooManyRequests)
	fmt.Fprint(w, `{"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many requests"}`)
}

func TestRateLimitBindsTheNextPrimary(t *testing.T) {
	s := newLimitedSite(t)
	s.step(s.ctx, new(authority))
	s.step(s.ctx, new(authority)) // as on another host
	orders := s.cluster.State().HTTPS.Orders
	if s.ordered.Load() != 1 || time.Until(orders.Next) < longestWait || !strings.Contains(orders.Error, "too many requests") {
		t.Errorf("after %d orders, the record has %+v", s.ordered.Load(), orders)
	}
}

func TestFailureAtTheFormerAuthorityDelaysNoOrder(t *testing.T) {
	s := newLimitedSite(t)
	s.onOrder = func() {
		if err := s.applyFlags(s.ctx, Flags{Directory: testDirectory}, false); err != nil {
			t.Error(err)
		}
	}
	s.step(s.ctx, new(authority))
	if orders := s.cluster.State().HTTPS.Orders; s.ordered.Load() != 1 || !orders.Next.IsZero() {
		t.Errorf("after %d orders, the record has %+v", s.ordered.Load(), orders)
	}
}

func TestCopyOfAClusterNeverContactsTheAuthority(t *testing.T) {
	s := newLimitedSite(t)
	s.thumbprint = newAccount().Thumbprint // the name leads to the original
	s.step(s.ctx, new(authority))
	if s.checks.Load() == 0 || s.contacts.Load() > 0 {
		t.Errorf("%d checks have led to %d requests", s.checks.Load(), s.contacts.Load())
	}
}

func TestOrderNeedsThePrimaryAndARecordedAttempt(t *testing.T) {
	for name, trouble := range map[string]func(*limitedSite){
		"the role moves during the check": func(s *limitedSite) { s.onCheck = func() { s.isPrimary.Store(false) } },
		"no quorum stores the attempt":    func(s *limitedSite) { s.cluster.noQuorum = errors.New("no leader") },
	} {
		s := newLimitedSite(t)
		trouble(s)
		if s.step(s.ctx, new(authority)); s.checks.Load() == 0 || s.ordered.Load() > 0 {
			t.Errorf("%s: %d checks have led to %d orders", name, s.checks.Load(), s.ordered.Load())
		}
	}
}

func TestHostOrdersOnlyOnceItIsPrimary(t *testing.T) {
	s := newLimitedSite(t)
	var polls atomic.Int32
	s.cfg.IsPrimary = func() bool { return polls.Add(1) > 1 }
	s.onCheck = func() {
		if polls.Load() == 1 {
			t.Error("a follower checks the name")
		}
	}
	ctx, stop := context.WithCancel(s.ctx)
	ended := make(chan error)
	go func() { ended <- s.Run(ctx) }()
	testenv.Eventually(t, "the order", func() bool { return s.ordered.Load() > 0 })
	stop()
	testenv.Must(t, <-ended)
}
