package azure_test

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/azure"
	"github.com/lsnode/lsnode/archive/store/azure/azuretest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// interceptor sees each request before the fake server, and returns true if it has handled the request.
type interceptor func(w http.ResponseWriter, r *http.Request) bool

// interceptedStore returns two stores on the same fake server. Requests of the first pass through the
// interceptor; those of the second do not.
func interceptedStore(t *testing.T, response interceptor) (quirky, plain *azure.Store) {
	t.Helper()
	fake := azuretest.New()
	o := options(serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !response(w, r) {
			fake.ServeHTTP(w, r)
		}
	})))
	o.Attempts = 3
	p := o
	p.Endpoint = serve(t, fake)
	return open(t, o), open(t, p)
}

func body(n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{7}).Read(b)
	return b
}

func content(t *testing.T, s store.Store, key string) ([]byte, error) {
	t.Helper()
	r, _, err := s.Get(t.Context(), key, 0, -1)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(r)
	return b, errors.Join(err, r.Close())
}

// The store retries server errors and throttling, but not errors such as denied access. It returns each error
// as a single line that wraps the matching error of package store, if there is one.
func TestErrorClasses(t *testing.T) {
	testenv.Extended(t, "is slow")
	for _, tt := range []struct {
		status   int
		code     string
		is       error // expected sentinel error; nil if none
		attempts int64
		says     string
	}{
		{500, "InternalError", nil, 3, "status 500 InternalError: what"},
		{408, "RequestTimeout", nil, 3, "RequestTimeout"},
		{520, "GatewayError", nil, 3, "GatewayError"},
		{501, "NotImplemented", nil, 1, "NotImplemented"},
		{507, "InsufficientStorage", nil, 1, "InsufficientStorage"},
		{503, "ServerBusy", nil, 3, "ServerBusy"},
		{429, "TooManyRequests", nil, 3, "TooManyRequests"},
		{403, "AuthenticationFailed", store.ErrDenied, 1, "clock"},
		{403, "AuthorizationPermissionMismatch", store.ErrDenied, 1, "Storage Blob Data Contributor"},
		{403, "AuthorizationFailure", store.ErrDenied, 1, "network rules"},
		{401, "NoAuthenticationInformation", store.ErrDenied, 1, ""},
		{409, "BlobImmutableDueToPolicy", store.ErrDenied, 1, ""},
		{404, "ContainerNotFound", store.ErrNoBucket, 1, azuretest.Container},
		{412, "LeaseIdMissing", nil, 1, "LeaseIdMissing"},
		{409, "BlobArchived", store.ErrOffline, 1, "BlobArchived"},
	} {
		t.Run(tt.code, func(t *testing.T) {
			var requests atomic.Int64
			s, _ := interceptedStore(t, func(w http.ResponseWriter, r *http.Request) bool {
				requests.Add(1)
				// Drain the request body. Otherwise the server delays closing the connection.
				io.Copy(io.Discard, r.Body)
				azuretest.WriteError(w, tt.status, tt.code, "what")
				return true
			})
			checkErr := func(what string, err error) {
				t.Helper()
				if err == nil || !strings.Contains(err.Error(), tt.says) || strings.Contains(err.Error(), "\n") {
					t.Errorf("%s: %v", what, err)
				}
				for _, sentinel := range []error{store.ErrNotFound, store.ErrExists, store.ErrChanged, store.ErrDenied, store.ErrNoBucket,
					store.ErrOffline} {
					if errors.Is(err, sentinel) != (sentinel == tt.is) {
						t.Errorf("%s: %v; want %v", what, err, tt.is)
					}
				}
				busy := new(store.BusyError)
				if errors.As(err, &busy) != (tt.status == 503 || tt.status == 429) {
					t.Errorf("%s: busy: %v", what, err)
				}
			}
			checkErr("put", s.Put(t.Context(), "small", store.Bytes(body(100)), nil))
			if n := requests.Load(); n != tt.attempts {
				t.Errorf("%d attempts, want %d", n, tt.attempts)
			}
			checkErr("put large", s.Put(t.Context(), "large", store.Bytes(body(3*partSize)), nil))
			_, err := s.Replace(t.Context(), "small", "", body(100), nil)
			checkErr("replace", err)
			_, _, err = s.Get(t.Context(), "small", 0, -1)
			checkErr("get", err)
			for _, err := range s.List(t.Context(), "", "", false) {
				checkErr("list", err)
			}
			checkErr("delete", s.Delete(t.Context(), "small"))
		})
	}
}

// A request is not retried if Retry-After exceeds MaxBackoff.
func TestRetryAfter(t *testing.T) {
	var requests atomic.Int64
	s, _ := interceptedStore(t, func(w http.ResponseWriter, _ *http.Request) bool {
		requests.Add(1)
		w.Header().Set("Retry-After", "30")
		azuretest.WriteError(w, http.StatusServiceUnavailable, "ServerBusy", "busy")
		return true
	})
	busy := new(store.BusyError)
	if _, err := s.Stat(t.Context(), "a"); !errors.As(err, &busy) || busy.After != 30*time.Second || requests.Load() != 1 {
		t.Errorf("%v after %d requests, again in %v", err, requests.Load(), busy.After)
	}
}

// discard is a ResponseWriter that drops the response.
type discard struct{ header http.Header }

func (d discard) Header() http.Header         { return d.header }
func (d discard) Write(p []byte) (int, error) { return len(p), nil }
func (d discard) WriteHeader(int)             {}

// If the response to a write is lost, the retry conflicts with the first attempt, so the caller gets
// ErrExists or ErrChanged. The content must still be stored intact.
func TestLostAnswer(t *testing.T) {
	fake := azuretest.New()
	var lose atomic.Bool
	s := open(t, options(serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && r.URL.Query().Get("comp") != "block" && lose.CompareAndSwap(true, false) {
			fake.ServeHTTP(discard{http.Header{}}, r)
			panic(http.ErrAbortHandler)
		}
		fake.ServeHTTP(w, r)
	}))))
	for key, n := range map[string]int{"small": 100, "large": 3 * partSize} {
		lose.Store(true)
		if err := s.Put(t.Context(), key, store.Bytes(body(n)), nil); !errors.Is(err, store.ErrExists) {
			t.Errorf("put %s: %v", key, err)
		}
		if got, err := content(t, s, key); err != nil || !bytes.Equal(got, body(n)) {
			t.Errorf("%s: %d bytes, %v", key, len(got), err)
		}
	}
	o, err := s.Stat(t.Context(), "small")
	if err != nil {
		t.Fatal(err)
	}
	lose.Store(true)
	if _, err := s.Replace(t.Context(), "small", o.Version, []byte("new"), nil); !errors.Is(err, store.ErrChanged) {
		t.Errorf("replace: %v", err)
	}
	if got, err := content(t, s, "small"); err != nil || string(got) != "new" {
		t.Errorf("replaced: %q, %v", got, err)
	}
}

// truncatingWriter aborts a response after a number of bytes.
type truncatingWriter struct {
	http.ResponseWriter
	left int
}

func (s *truncatingWriter) Write(p []byte) (int, error) {
	if len(p) > s.left {
		s.ResponseWriter.Write(p[:s.left]) // the response is aborted anyway, so ignore errors
		s.ResponseWriter.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	}
	s.left -= len(p)
	return s.ResponseWriter.Write(p)
}

// An interrupted read resumes where it stopped. It fails with ErrChanged if the object has changed in the
// meantime.
func TestReadResumes(t *testing.T) {
	fake := azuretest.New()
	s := open(t, options(serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			w = &truncatingWriter{w, 40_000}
		}
		fake.ServeHTTP(w, r)
	}))))
	version, err := s.Replace(t.Context(), "a", "", body(300_000), nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := content(t, s, "a"); err != nil || !bytes.Equal(got, body(300_000)) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	r, _, err := s.Get(t.Context(), "a", 10, -1)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if _, err := s.Replace(t.Context(), "a", version, body(300_001), nil); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(r); !errors.Is(err, store.ErrChanged) {
		t.Errorf("read on after a change: %v", err)
	}
}

// A Put that uploads in blocks returns ErrExists if another writer creates the blob first. The service then
// discards the uploaded blocks and rejects the block list.
func TestOvertaken(t *testing.T) {
	var plain *azure.Store
	s, plain := interceptedStore(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Query().Get("comp") != "blocklist" {
			return false
		}
		if err := plain.Put(t.Context(), "a", store.Bytes([]byte("first")), nil); err != nil {
			t.Error(err)
		}
		azuretest.WriteError(w, http.StatusBadRequest, "InvalidBlockList", "The specified block list is invalid.")
		return true
	})
	if err := s.Put(t.Context(), "a", store.Bytes(body(3*partSize)), nil); !errors.Is(err, store.ErrExists) {
		t.Errorf("put: %v", err)
	}
	if got, err := content(t, s, "a"); err != nil || string(got) != "first" {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

// An outage that outlasts a request's attempts does not discard the blocks that are stored.
func TestUploadOutlastsOutage(t *testing.T) {
	var requests atomic.Int64
	s, plain := interceptedStore(t, func(w http.ResponseWriter, r *http.Request) bool {
		// Eight blocks succeed. The last block and the block list then each fail more often than there are attempts.
		switch n := requests.Add(1); {
		case n <= 8 || n == 13 || n > 17:
			return false
		case n < 13:
			panic(http.ErrAbortHandler)
		}
		azuretest.WriteError(w, http.StatusInternalServerError, "InternalError", "down")
		return true
	})
	want := body(9 * partSize)
	if err := s.Put(t.Context(), "large", store.Bytes(want), nil); err != nil {
		t.Fatal(err)
	}
	if got, err := content(t, plain, "large"); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}
