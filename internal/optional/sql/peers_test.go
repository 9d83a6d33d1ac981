package sql

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/listener"
)

// requestCancel sends /cancel for a request number, and returns the status of the response.
func requestCancel(s *Service, number string) int {
	w := httptest.NewRecorder()
	s.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/cancel?number="+number, nil))
	return w.Code
}

// /cancel interrupts the forwarded request with the given number, and no other.
func TestCancelInterruptsForwardedRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Service{peerRequests: map[string]*peerRequest{}}
		ended := make(chan string, 2)
		for _, number := range []string{"1", "2"} {
			go func() {
				_, _ = s.runOnce(number, func(ctx context.Context) (*outcome, error) {
					<-ctx.Done()
					ended <- number
					return nil, ctx.Err()
				})
			}()
		}
		synctest.Wait()
		for _, number := range []string{"2", "1"} {
			requestCancel(s, number)
			synctest.Wait()
			if len(ended) != 1 || <-ended != number {
				t.Fatalf("cancel %s did not end exactly that request", number)
			}
		}
	})
}

// A request that arrives after its cancellation does not run.
func TestCancelOvertakesForwardedRequest(t *testing.T) {
	s := &Service{peerRequests: map[string]*peerRequest{}}
	if code := requestCancel(s, "1"); code != http.StatusMisdirectedRequest {
		t.Errorf("status %d", code)
	}
	_, err := s.runOnce("1", func(context.Context) (*outcome, error) { return &outcome{}, nil })
	if !errors.Is(err, errRefused) {
		t.Errorf("the request ran: %v", err)
	}
}

// A forwarded write is repeated only if the primary provably has not run it, however long the question takes to arrive.
func TestDelayedQuestionDoesNotRepeatWrite(t *testing.T) {
	for name, test := range map[string]struct {
		committed, restarted bool
		before, transit      time.Duration
	}{
		"never arrived":                 {},
		"restart":                       {committed: true, restarted: true},
		"restart during a slow connect": {committed: true, restarted: true, transit: 3 * time.Second},
		"forgotten in transit":          {committed: true, transit: 2 * outcomeRetention},
		"forgotten before the question": {committed: true, before: 2 * outcomeRetention},
	} {
		synctest.Test(t, func(t *testing.T) {
			sent := time.Now()
			s := &Service{peerRequests: map[string]*peerRequest{}}
			if test.committed {
				_, _ = s.runOnce("1", func(context.Context) (*outcome, error) {
					return &outcome{confirm: func(context.Context) error { return nil }}, nil
				})
			}
			if test.restarted {
				s = &Service{peerRequests: map[string]*peerRequest{}, began: time.Now()}
			}
			time.Sleep(test.before)
			_, err := askOutcome(sent, func(age time.Duration) (*outcome, error) {
				time.Sleep(test.transit)
				w := httptest.NewRecorder()
				s.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/again?number=1&age="+age.String(), nil))
				return readOutcome(w.Result())
			})
			if repeated := errors.Is(err, errRefused); repeated == test.committed {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

// The connection breaks during a write, and the follower's next connection reaches a primary that has no record of it.
func TestForwardTrustsOnlyAPromptRefusal(t *testing.T) {
	for connect, wantRepeat := range map[time.Duration]bool{0: true, 3 * ageSlack: false} {
		synctest.Test(t, func(t *testing.T) {
			logger := slog.New(slog.DiscardHandler)
			primary, conns := &Service{peerRequests: map[string]*peerRequest{}}, listener.NewInbox()
			go func() {
				_ = conns.Serve(t.Context(), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if r.URL.Path == "/run" {
						panic(http.ErrAbortHandler)
					}
					primary.ServeHTTP(w, r)
				}), logger)
			}()
			var dials atomic.Int32
			transport := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
				if dials.Add(1) == 2 && connect > 0 {
					primary.began = time.Now() // the primary restarts, and forgets that it has committed the write
					time.Sleep(connect)
				}
				client, server := net.Pipe()
				conns.Offer(server)
				return client, nil
			}}
			// A node always counts itself as alive, so the follower borrows the primary's ID.
			follower := &Service{transport: transport,
				Roles: &role.Roles{Cluster: &cluster.Cluster{Member: member.New(member.Config{Logger: logger}, "n1", "c")}}}
			_, err := follower.forward(t.Context(), "n1", httpapi.SQLRequest{Write: true}, false)
			if err == nil || errors.Is(err, errRefused) != wantRepeat {
				t.Errorf("with a connection after %s, forward() = %v; want a repeatable refusal: %t", connect, err, wantRepeat)
			}
			time.Sleep(interruptWait)
		})
	}
}
