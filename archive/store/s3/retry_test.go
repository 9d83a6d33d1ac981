package s3_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	uploads "github.com/lsnode/lsnode/archive/store/internal/parts"
)

func TestStatusDecidesRetryAndOutage(t *testing.T) {
	for _, c := range []struct {
		status          int
		retried, outage bool
	}{
		{400, false, false}, {408, true, true}, {409, true, false}, {429, true, true},
		{500, true, true}, {501, false, false}, {502, true, true}, {503, true, true}, {504, true, true},
		{507, false, false}, {509, true, true}, {520, true, true}, {530, true, true}, {599, true, true},
	} {
		t.Run(fmt.Sprint(c.status), func(t *testing.T) {
			var requests atomic.Int32
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				requests.Add(1)
				_, _ = io.Copy(io.Discard, r.Body) // the content does not matter
				http.Error(w, "<html>a gateway's error page</html>", c.status)
			}))
			defer server.Close()
			o := options(server.URL)
			o.Attempts, o.MaxBackoff = 2, time.Millisecond
			err := open(t, o).Put(t.Context(), "key", store.Bytes([]byte("content")), nil)
			if retried := requests.Load() > 1; retried != c.retried {
				t.Errorf("the request is retried = %t, want %t", retried, c.retried)
			}
			if outage := uploads.IsOutage(err); outage != c.outage {
				t.Errorf("IsOutage(%v) = %t, want %t", err, outage, c.outage)
			}
			if marked := errors.Is(err, store.ErrOutage) || errors.As(err, new(*store.BusyError)); marked != c.outage {
				t.Errorf("callers can recognize an outage in %v: %t, want %t", err, marked, c.outage)
			}
		})
	}
}
