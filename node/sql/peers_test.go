package sql

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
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
