package s3

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// partServer imitates the multipart uploads of one object, so that a test can add a provider's limits and faults.
type partServer struct {
	mu sync.Mutex
	// intercept returns true if it has responded. The part number is 0 for other requests.
	intercept func(w http.ResponseWriter, r *http.Request, part int) bool
	uploads   int
	parts     map[int][]byte
	object    []byte
	aborted   []string
}

func (p *partServer) assemble() {
	p.object = nil
	for _, n := range slices.Sorted(maps.Keys(p.parts)) {
		p.object = append(p.object, p.parts[n]...)
	}
}

func completes(r *http.Request) bool {
	return r.Method == http.MethodPost && r.URL.Query().Has("uploadId")
}

func (p *partServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	q := r.URL.Query()
	part, _ := strconv.Atoi(q.Get("partNumber"))
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case err != nil || p.intercept(w, r, part):
	case part > 0:
		if q.Get("uploadId") == strconv.Itoa(p.uploads) {
			p.parts[part] = body
		}
		w.Header().Set("ETag", `"part"`)
	case completes(r):
		p.assemble()
		fmt.Fprint(w, `<CompleteMultipartUploadResult><ETag>"object"</ETag></CompleteMultipartUploadResult>`)
	case r.Method == http.MethodPost:
		p.uploads, p.parts = p.uploads+1, map[int][]byte{}
		fmt.Fprintf(w, "<InitiateMultipartUploadResult><UploadId>%d</UploadId></InitiateMultipartUploadResult>", p.uploads)
	case r.Method == http.MethodDelete:
		p.aborted = append(p.aborted, q.Get("uploadId"))
	case r.URL.Path == "/bucket/key" && p.object == nil:
		w.WriteHeader(http.StatusNotFound)
	default:
		w.Header().Set("Content-Length", strconv.Itoa(len(p.object)))
	}
}

// open returns a store whose parts have 10 bytes, or up to 20 to keep their number low.
func (p *partServer) open(t *testing.T) *Store {
	server := httptest.NewServer(p)
	t.Cleanup(server.Close)
	s, err := New(t.Context(), Options{Bucket: "bucket", Endpoint: server.URL, PathStyle: true, Attempts: 1,
		MaxBackoff: 200 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	s.options.PartSize, s.roomyPart = 10, 20
	return s
}

// put uploads size bytes, and checks the stored object and the number of uploads that the server has seen so far.
func (p *partServer) put(t *testing.T, s *Store, size, uploads int) {
	t.Helper()
	want := bytes.Repeat([]byte("abcdefg"), size)[:size]
	err := s.Put(t.Context(), "key", store.Bytes(want), nil)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil || !bytes.Equal(p.object, want) || p.uploads != uploads {
		t.Fatalf("%d of %d bytes after %d uploads, want %d: %v", len(p.object), size, p.uploads, uploads, err)
	}
}

func reject(w http.ResponseWriter, status int, code string) bool {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
	return true
}

func TestPartsFitTheStoresLimits(t *testing.T) {
	testenv.Extended(t, "sends thousands of requests")
	t.Run("1,000 parts", func(t *testing.T) {
		p := &partServer{intercept: func(w http.ResponseWriter, _ *http.Request, part int) bool {
			return part > 1000 && reject(w, http.StatusBadRequest, "InvalidArgument")
		}}
		s := p.open(t)
		p.put(t, s, 20_000, 1)
		p.put(t, s, 21_000, 3)
		p.put(t, s, 21_000, 4) // the store remembers the limit
	})
	t.Run("1,000 parts, checked at the end", func(t *testing.T) {
		p := &partServer{}
		p.intercept = func(w http.ResponseWriter, r *http.Request, _ int) bool {
			return completes(r) && len(p.parts) > 1000 && reject(w, http.StatusBadRequest, "InvalidPart")
		}
		p.put(t, p.open(t), 21_000, 2)
	})
	t.Run("small requests", func(t *testing.T) {
		p := &partServer{intercept: func(w http.ResponseWriter, r *http.Request, part int) bool {
			return part > 0 && r.ContentLength > 10 && reject(w, http.StatusRequestEntityTooLarge, "")
		}}
		p.put(t, p.open(t), 11_000, 2)
	})
}

func TestCompletionWithoutResultIsNoSuccess(t *testing.T) {
	for name, response := range map[string]string{
		"empty": "", "spaces": "<?xml version=\"1.0\"?>\n   ", "cut": "<CompleteMultipartUploadResult><Bucket>b",
	} {
		t.Run(name, func(t *testing.T) {
			p, calls, assembles := &partServer{}, 0, false
			p.intercept = func(w http.ResponseWriter, r *http.Request, _ int) bool {
				if !completes(r) {
					return false
				}
				if calls++; calls == 2 { // the retry after the first response
					return false
				}
				if assembles {
					p.assemble()
				}
				fmt.Fprint(w, response)
				return true
			}
			s := p.open(t)
			p.put(t, s, 30, 1)
			if err := s.Put(t.Context(), "key", store.Bytes(make([]byte, 31)), nil); !errors.Is(err, store.ErrExists) {
				t.Errorf("another object has the key: %v", err)
			}
			p.mu.Lock()
			assembles = true
			p.mu.Unlock()
			p.put(t, s, 32, 3)
		})
	}
}

func TestOutageDoesNotRestartUpload(t *testing.T) {
	for _, status := range []int{0, http.StatusInternalServerError, http.StatusBadGateway, http.StatusServiceUnavailable} {
		t.Run(cmp.Or(http.StatusText(status), "no response"), func(t *testing.T) {
			failed := map[int]bool{}
			p := &partServer{intercept: func(w http.ResponseWriter, r *http.Request, part int) bool {
				if failed[part] || part != 6 && !completes(r) {
					return false
				}
				if failed[part] = true; status == 0 {
					panic(http.ErrAbortHandler)
				}
				return reject(w, status, "Down")
			}}
			p.put(t, p.open(t), 80, 1)
		})
	}
}

// An upload that a crash has left is aborted when it is old enough, without another restart or upload.
func TestLeftoverUploadIsAbortedLater(t *testing.T) {
	p := &partServer{intercept: func(w http.ResponseWriter, r *http.Request, _ int) bool {
		if r.Method != http.MethodGet {
			return false
		}
		fmt.Fprintf(w, "<ListMultipartUploadsResult><Upload><Key>key</Key><UploadId>left</UploadId><Initiated>%s</Initiated>"+
			"</Upload></ListMultipartUploadsResult>", time.Now().Add(500*time.Millisecond-uploadAge).UTC().Format(time.RFC3339Nano))
		return true
	}}
	s := p.open(t)
	s.options.Own = func(string) bool { return true }
	p.put(t, s, 30, 1)
	testenv.Eventually(t, "the upload is aborted", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return slices.Contains(p.aborted, "left")
	})
}

// A sweep does not abort this store's own upload, however long it has been running.
func TestSweepSparesRunningUpload(t *testing.T) {
	p := &partServer{}
	s := p.open(t)
	p.intercept = func(_ http.ResponseWriter, r *http.Request, _ int) bool {
		if completes(r) {
			p.mu.Unlock()
			defer p.mu.Lock()
			_ = s.abort(r.Context(), s.name("key"), new("1"))
		}
		return false
	}
	if p.put(t, s, 30, 1); len(p.aborted) > 0 {
		t.Errorf("aborted: %v", p.aborted)
	}
}
