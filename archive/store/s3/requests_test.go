package s3_test

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/s3"
)

// interceptedStore returns a store whose requests pass through a proxy. The proxy calls the front callback for
// each request. The callback can modify the request before it is forwarded, or respond itself and return true.
func interceptedStore(t *testing.T, front func(w http.ResponseWriter, r *http.Request) (answered bool)) *s3.Store {
	t.Helper()
	target, err := url.Parse(serverEndpoint(t))
	if err != nil {
		t.Fatal(err)
	}
	forward := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(target)
		r.Out.Host = r.In.Host // Keep the original Host header, because the signature covers it.
	}}
	fake := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !front(w, r) {
			forward.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(fake.Close)
	return open(t, options(fake.URL))
}

// Signatures stay valid if a front end rewrites Accept-Encoding, as Google's does.
func TestAcceptEncodingChanged(t *testing.T) {
	s := interceptedStore(t, func(_ http.ResponseWriter, r *http.Request) bool {
		r.Header.Set("Accept-Encoding", r.Header.Get("Accept-Encoding")+",gzip(gfe)")
		return false
	})
	if err := store.Check(t.Context(), s); err != nil {
		t.Error(err)
	}
}

// refuse writes an S3 error response and returns true.
func refuse(t *testing.T, w http.ResponseWriter, status int, code string) bool {
	t.Helper()
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	if _, err := io.WriteString(w, "<Error><Code>"+code+"</Code><Message>as some servers do</Message></Error>"); err != nil {
		t.Error(err)
	}
	return true
}

// put creates objects of a few bytes.
func put(t *testing.T, s store.Store, keys ...string) {
	t.Helper()
	for _, key := range keys {
		if err := s.Put(t.Context(), key, store.Bytes(body(10)), nil); err != nil {
			t.Fatal(err)
		}
	}
}

func isBatchDelete(r *http.Request) bool {
	return r.Method == http.MethodPost && r.URL.Query().Has("delete")
}

// Writes and batch deletes carry a Content-MD5 header. Buckets with Object Lock require a checksum on writes,
// and older servers require Content-MD5 on batch deletes.
func TestContentMD5(t *testing.T) {
	s := interceptedStore(t, func(w http.ResponseWriter, r *http.Request) bool {
		if (r.Method == http.MethodPut || isBatchDelete(r)) && r.Header.Get("Content-MD5") == "" {
			return refuse(t, w, http.StatusBadRequest, "InvalidRequest")
		}
		return false
	})
	put(t, s, "a", "b")
	if err := s.Put(t.Context(), "large", store.Bytes(body(6<<20)), nil); err != nil {
		t.Error(err)
	}
	if _, err := s.Replace(t.Context(), "r", "", body(10), nil); err != nil {
		t.Error(err)
	}
	if err := s.Delete(t.Context(), "a", "b", "large", "r"); err != nil {
		t.Error(err)
	}
	if left := listed(t, s, ""); left != "" {
		t.Errorf("left: %s", left)
	}
}

// listed returns the keys that sort after the given key, joined by spaces.
func listed(t *testing.T, s store.Store, after string) string {
	t.Helper()
	var all []string
	for o, err := range s.List(t.Context(), "", after, false) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, o.Key)
	}
	return strings.Join(all, " ")
}

// Delete falls back to one request per object if the server rejects batch deletes.
func TestDeletesSingly(t *testing.T) {
	for _, status := range []int{http.StatusBadRequest, http.StatusMethodNotAllowed, http.StatusNotImplemented} {
		s := interceptedStore(t, func(w http.ResponseWriter, r *http.Request) bool {
			return isBatchDelete(r) && refuse(t, w, status, "NotImplemented")
		})
		put(t, s, "a", "b", "c")
		if err := s.Delete(t.Context(), "a", "c"); err != nil {
			t.Errorf("status %d: %v", status, err)
		}
		if left := listed(t, s, ""); left != "b" {
			t.Errorf("status %d: left %s", status, left)
		}
	}
}

// Replace works on servers that match ETags only without quotes, as Ceph and its derivatives do.
func TestBareETag(t *testing.T) {
	s := interceptedStore(t, func(w http.ResponseWriter, r *http.Request) bool {
		return r.Method == http.MethodPut && strings.Contains(r.Header.Get("If-Match"), `"`) && refuse(t, w, http.StatusPreconditionFailed, "PreconditionFailed")
	})
	first, err := s.Replace(t.Context(), "o", "", []byte("1"), nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Replace(t.Context(), "o", `"another"`, []byte("2"), nil); !errors.Is(err, store.ErrChanged) {
		t.Errorf("replace another version: %v", err)
	}
	if _, err := s.Replace(t.Context(), "o", first, []byte("2"), nil); err != nil {
		t.Errorf("replace: %v", err)
	}
	if _, err := s.Replace(t.Context(), "o", first, []byte("3"), nil); !errors.Is(err, store.ErrChanged) {
		t.Errorf("replace what it was: %v", err)
	}
	if err := store.Check(t.Context(), s); err != nil {
		t.Error(err)
	}
}

// The error from Check names the feature that the server lacks.
func TestCheckSaysWhatIsMissing(t *testing.T) {
	for header, wantText := range map[string]string{"If-None-Match": "conditionally create an object", "If-Match": "conditionally replace an object"} {
		s := interceptedStore(t, func(w http.ResponseWriter, r *http.Request) bool {
			return r.Method == http.MethodPut && r.Header.Get(header) != "" && refuse(t, w, http.StatusBadRequest, "NotImplemented")
		})
		if err := store.Check(t.Context(), s); err == nil || !strings.Contains(err.Error(), wantText) || !strings.Contains(err.Error(), "the store does not support this operation") {
			t.Errorf("without %s: %v", header, err)
		}
	}
}

// Requests to a custom endpoint carry the signed X-Tigris-Consistent header. Without it, the Tigris object
// store may evaluate write conditions against one region's stale copy.
func TestStrict(t *testing.T) {
	s := interceptedStore(t, func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Header.Get("X-Tigris-Consistent") != "true" || !strings.Contains(r.Header.Get("Authorization"), "x-tigris-consistent") {
			t.Errorf("%s %s is not strict", r.Method, r.URL)
		}
		return false
	})
	if err := store.Check(t.Context(), s); err != nil {
		t.Error(err)
	}
}
