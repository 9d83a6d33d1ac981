package s3_test

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

// earlyCheckServer simulates an S3 server with a race condition. It checks a conditional write before reading
// the body, so two overlapping writes can both succeed.
type earlyCheckServer struct {
	// recheck names the conditional header, such as If-None-Match, that the server evaluates a second time
	// after reading the request body. If it is empty, the server rechecks nothing.
	recheck string

	mu    sync.Mutex
	etags map[string]string // Current ETag of each object, by URL path.
	last  int
}

// conditionMet reports whether the object's current state satisfies the If-Match or If-None-Match condition of
// the write request r.
func (h *earlyCheckServer) conditionMet(r *http.Request) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	// For a create request, If-Match is empty, which equals the ETag of an object that does not exist.
	return h.etags[r.URL.Path] == r.Header.Get("If-Match")
}

func (h *earlyCheckServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet {
		_, _ = io.WriteString(w, "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>")
		return
	}
	if r.Method != http.MethodPut {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	early := h.conditionMet(r)
	if _, err := io.Copy(io.Discard, r.Body); err != nil {
		return
	}
	if !early || r.Header.Get(h.recheck) != "" && !h.conditionMet(r) {
		w.WriteHeader(http.StatusPreconditionFailed)
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.last++
	h.etags[r.URL.Path] = strconv.Quote(strconv.Itoa(h.last))
	w.Header().Set("Etag", h.etags[r.URL.Path])
}

// CheckRace passes on a server that enforces conditions but allows only one write per second to an object.
func TestRaceOneWriteASecond(t *testing.T) {
	var mu sync.Mutex
	last := map[string]time.Time{}
	s := interceptedStore(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodPut {
			return false
		}
		mu.Lock()
		defer mu.Unlock()
		if time.Since(last[r.URL.Path]) < time.Second {
			return refuse(t, w, http.StatusTooManyRequests, "TooManyRequests")
		}
		last[r.URL.Path] = time.Now()
		return false
	})
	if err := store.CheckRace(t.Context(), s); err != nil {
		t.Error(err)
	}
}

// TestRace checks that CheckRace rejects a server on which two concurrent compare-and-swap writes can both
// succeed. Versity's gateway had this bug before 1.8.0.
func TestRace(t *testing.T) {
	if err := store.CheckRace(t.Context(), open(t, options(serverEndpoint(t)))); err != nil {
		t.Errorf("Versity's gateway: %v", err)
	}
	for again, wantText := range map[string]string{"": "If-None-Match", "If-None-Match": "If-Match"} {
		fake := httptest.NewServer(&earlyCheckServer{recheck: again, etags: map[string]string{}})
		defer fake.Close()
		s := open(t, options(fake.URL))
		if err := store.CheckRace(t.Context(), s); !errors.Is(err, store.ErrUnconditional) || !strings.Contains(err.Error(), wantText+":") && !strings.Contains(err.Error(), wantText+" and") {
			t.Errorf("that looks again only at %q: %v", again, err)
		}
	}
}
