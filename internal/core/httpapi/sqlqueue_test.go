package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/sys/budget"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// slowSQL takes a tenth of a second for each request.
type slowSQL struct{}

func (slowSQL) Do(context.Context, SQLRequest) (SQLAnswer, error) {
	time.Sleep(100 * time.Millisecond)
	return SQLAnswer{}, nil
}

// readDeadlineRecorder also records the last read deadline that was not zero.
type readDeadlineRecorder struct {
	*httptest.ResponseRecorder
	deadline time.Time
}

func (w *readDeadlineRecorder) SetReadDeadline(t time.Time) error {
	if !t.IsZero() {
		w.deadline = t
	}
	return nil
}

// paddedRequest describes an SQL request with size bytes of padding.
type paddedRequest struct {
	path               string
	size               int
	transaction, http2 bool
}

// send expects success, and returns how long the request waited before its time for reading began.
func (p paddedRequest) send(t *testing.T, shared *budget.Budget) time.Duration {
	s := New(Config{Backend: &sqlNode{}, SQL: slowSQL{}, SQLBudget: shared, Tokens: func() []string { return []string{sqlClusterToken} }})
	body := fmt.Sprintf(`{"baton":%q}`, hrana.NewBaton("", p.transaction, false).String()) + strings.Repeat(" ", p.size)
	r := httptest.NewRequest(http.MethodPost, "/db/app/v3/"+p.path, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+sqlClusterToken)
	if p.http2 {
		r.ProtoMajor = 2
	}
	w := &readDeadlineRecorder{ResponseRecorder: httptest.NewRecorder()}
	began := time.Now()
	s.Handler().ServeHTTP(w, r)
	if w.Code != http.StatusOK {
		t.Errorf("status %d (%s), want 200", w.Code, w.Body)
	}
	return w.deadline.Sub(began) - sqlTimeout
}

func TestBurstOfLargeSQLRequestsTakesTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := budget.New(1 << 20)
		var clients sync.WaitGroup
		for i := range 20 { // The last ones exceed half of the budget.
			clients.Go(func() { paddedRequest{path: "pipeline", size: 200_000 + i*20_000}.send(t, shared) })
		}
		clients.Wait()
	})
}

func TestWhichSQLRequestsWaitBehindAStalledClient(t *testing.T) {
	for name, c := range map[string]struct {
		request paddedRequest
		want    time.Duration
	}{
		"large":       {paddedRequest{path: "pipeline", size: 300_000}, 10 * time.Second},
		"fits":        {paddedRequest{path: "pipeline", size: 150_000}, 0},
		"cursor":      {paddedRequest{path: "cursor", size: 150_000}, 10 * time.Second},
		"medium":      {paddedRequest{path: "cursor", size: 130_000}, 0},
		"transaction": {paddedRequest{path: "pipeline", size: 300_000, transaction: true}, 0},
		"HTTP2":       {paddedRequest{path: "pipeline", size: 300_000, http2: true}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				stalled := &budget.Claim{Budget: budget.New(1_000_000)}
				stalled.Queue(t.Context(), 300_000, 1)
				if got := c.request.send(t, stalled.Budget); got != c.want {
					t.Errorf("the request waited for %s, want %s", got, c.want)
				}
			})
		})
	}
}

func TestRequestWithLateBatonDoesNotOutwaitItsTransaction(t *testing.T) {
	const full = 10 * time.Second
	for name, c := range map[string]struct {
		start, database string
		readOnly, ended bool
		want            time.Duration
	}{
		"open writer":      {database: "app"},
		"former writer":    {database: "app", ended: true, want: full},
		"reader":           {database: "app", readOnly: true, want: full},
		"another database": {database: "other", want: full},
		"null baton":       {database: "app", start: `{"baton": null,`, want: full},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				stalled := &budget.Claim{Budget: budget.New(1_000_000)}
				stalled.Queue(t.Context(), 300_000, 1)
				s := New(Config{Backend: &sqlNode{}, SQLBudget: stalled.Budget})
				baton := hrana.NewBaton("", true, false)
				baton.ReadOnly = c.readOnly
				answer := SQLAnswer{Open: baton.String(), OpenFor: time.Minute}
				s.watchTransaction(SQLRequest{Database: c.database}, answer, func() bool { return true })
				if c.ended {
					s.forgetTransaction(answer.Open)
				}
				r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(c.start+strings.Repeat(" ", 300_000)))
				began := time.Now()
				_, err := s.readSQLBody(httptest.NewRecorder(), r, &budget.Claim{Budget: stalled.Budget}, SQLRequest{Database: "app"})
				if got := time.Since(began); err != nil || got != c.want {
					t.Errorf("the request waited for %s (error: %v), want %s", got, err, c.want)
				}
			})
		})
	}
}
