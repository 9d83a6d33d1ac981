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

	"github.com/mholt/acmez/v3/acme"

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
	problem          string // the type of the authority's error

	isPrimary                 atomic.Bool
	checks, contacts, ordered atomic.Int32 // challenges, requests to the authority, and those for an order
}

func newLimitedSite(t *testing.T) *limitedSite {
	s := &limitedSite{onCheck: func() {}, onOrder: func() {}, problem: acme.ProblemTypeRateLimited}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	h := record("a", "")
	h.Directory, h.Account = server.URL, withNewKey(state.Account{})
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
	if s.problem != acme.ProblemTypeRateLimited {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, `{"type": %q}`, s.problem)
		return
	}
	w.Header().Set("Retry-After", "7200")
	w.WriteHeader(http.StatusTooManyRequests)
	fmt.Fprintf(w, `{"type": %q, "detail": "too many requests"}`, s.problem)
}

func TestRateLimitBindsTheNextPrimary(t *testing.T) {
	s := newLimitedSite(t)
	s.step(s.ctx, new(authority))
	s.step(s.ctx, new(authority)) // as on another host
	orders := s.cluster.State().HTTPS.Orders
	if s.ordered.Load() != 1 || time.Until(orders.Next) < time.Hour || !strings.Contains(orders.Error, "too many requests") {
		t.Errorf("after %d orders, the record has %+v", s.ordered.Load(), orders)
	}
}

func TestRetryDuringAnOrderKeepsItsRateLimit(t *testing.T) {
	s := newLimitedSite(t)
	s.onOrder = func() {
		if err := s.applyFlags(s.ctx, Flags{Names: []string{"a"}}, false); err != nil {
			t.Error(err)
		}
	}
	s.step(s.ctx, new(authority))
	if orders := s.cluster.State().HTTPS.Orders; time.Until(orders.Next) < time.Hour {
		t.Errorf("the record has %+v", orders)
	}
}

func TestOnlyADeactivatedAccountIsReplaced(t *testing.T) {
	for problem, want := range map[string]bool{acme.ProblemTypeUnauthorized: true, acme.ProblemTypeRateLimited: false} {
		s := newLimitedSite(t)
		s.problem = problem
		for range 3 {
			s.step(s.ctx, new(authority))
		}
		got := s.cluster.State().HTTPS.Account.Thumbprint
		if got == "" || (got != s.thumbprint) != want || s.ordered.Load() != 1 {
			t.Errorf("%s: after %d orders, the account %s has become %q", problem, s.ordered.Load(), s.thumbprint, got)
		}
	}
}

func TestRetiredKeyStaysUntilTheAuthorityHasDecided(t *testing.T) {
	for problem, kept := range map[string]int{
		acme.ProblemTypeRateLimited: 1, acme.ProblemTypeUnauthorized: 0, acme.ProblemTypeAccountDoesNotExist: 0, acme.ProblemTypeMalformed: 0,
	} {
		s, ca := newLimitedSite(t), new(authority)
		s.problem, s.thumbprint = problem, "original" // no order follows
		s.cluster.state.HTTPS.Account.Retired = []state.PrivateKey{withNewKey(state.Account{}).Key}
		s.step(s.ctx, ca)
		s.step(s.ctx, ca)
		if got := len(s.cluster.State().HTTPS.Account.Retired); got != kept || s.ordered.Load() != 1 {
			t.Errorf("%s: after %d requests, %d keys are left, want %d", problem, s.ordered.Load(), got, kept)
		}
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
	s.thumbprint = "original" // the name leads to the original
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
