package s3_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/s3"
	"github.com/lsnode/lsnode/testcluster/s3server"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// proxied returns a fault-injecting proxy for the server and a store that connects through it.
func proxied(t *testing.T, change func(*s3.Options)) (*s3server.Proxy, *s3.Store) {
	t.Helper()
	seed := testenv.Seed(t)
	p, err := s3server.StartProxy(serverEndpoint(t), seed, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	o := options(p.Endpoint())
	if change != nil {
		change(&o)
	}
	return p, open(t, o)
}

func body(n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{7}).Read(b)
	return b
}

func read(t *testing.T, s store.Store, key string) ([]byte, store.Object, error) {
	t.Helper()
	r, o, err := s.Get(t.Context(), key, 0, -1)
	if err != nil {
		return nil, o, err
	}
	b, err := io.ReadAll(r)
	return b, o, errors.Join(err, r.Close())
}

// storedKeys clears the proxy's faults and returns all keys in the store.
func storedKeys(t *testing.T, p *s3server.Proxy, s store.Store) []string {
	t.Helper()
	p.Set(s3server.Faults{})
	var all []string
	for o, err := range s.List(t.Context(), "", "", false) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, o.Key)
	}
	return all
}

func TestRandomErrors(t *testing.T) {
	p, s := proxied(t, func(o *s3.Options) { o.Attempts = 12 })
	p.Set(s3server.Faults{Answers: []s3server.Answer{s3server.InternalError, s3server.SlowDown}, Rate: 0.4})
	small, large := body(1000), body(11<<20)
	for _, o := range []struct {
		key     string
		content []byte
	}{{"a", small}, {"b/c", small}, {"large", large}} {
		if err := s.Put(t.Context(), o.key, store.Bytes(o.content), store.Meta{"k": "v"}); err != nil {
			t.Fatal(err)
		}
		b, described, err := read(t, s, o.key)
		if err != nil || !bytes.Equal(b, o.content) || described.Meta["k"] != "v" {
			t.Errorf("%s: %d bytes, %+v, %v", o.key, len(b), described, err)
		}
	}
	if _, err := s.Replace(t.Context(), "cluster.json", "", small, nil); err != nil {
		t.Error(err)
	}
	if err := s.Delete(t.Context(), "a", "b/c"); err != nil {
		t.Error(err)
	}
	if got := strings.Join(storedKeys(t, p, s), " "); got != "cluster.json large" {
		t.Errorf("keys %s", got)
	}
}

// A persistent error is returned after the expected number of attempts and leaves no partial object.
func TestErrorClasses(t *testing.T) {
	for _, tt := range []struct {
		name     string
		answer   s3server.Answer
		is       error // expected sentinel error; nil if none
		attempts int64
	}{
		{"InternalError", s3server.InternalError, nil, 3},
		{"SlowDown", s3server.SlowDown, nil, 3},
		{"RequestCanceled", s3server.Answer{Status: http.StatusRequestTimeout, Code: "RequestCanceled"}, nil, 3},
		{"Full", s3server.Full, nil, 0},
		{"ExpiredToken", s3server.ExpiredToken, store.ErrDenied, 1},
		{"ExpiredTokenAmazon", s3server.Answer{Status: http.StatusBadRequest, Code: "ExpiredToken"}, store.ErrDenied, 1},
		{"AccessDenied", s3server.Answer{Status: http.StatusForbidden, Code: "AccessDenied"}, store.ErrDenied, 1},
		{"Unauthorized", s3server.Answer{Status: http.StatusUnauthorized, Code: "Unauthorized"}, store.ErrDenied, 1},
		{"Conflict", s3server.Answer{Status: http.StatusConflict, Code: "ConditionalRequestConflict"}, nil, 3},
		{"ConflictElsewise", s3server.Answer{Status: http.StatusConflict, Code: "ExistingObjectIsDirectory"}, nil, 3},
		{"NoSuchBucket", s3server.Answer{Status: http.StatusNotFound, Code: "NoSuchBucket"}, store.ErrNoBucket, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p, s := proxied(t, func(o *s3.Options) { o.Attempts = 3 })
			all := []error{store.ErrNotFound, store.ErrExists, store.ErrChanged, store.ErrDenied, store.ErrNoBucket, store.ErrUnconditional}
			checkErr := func(what string, err error) {
				t.Helper()
				if err == nil {
					t.Errorf("%s: no error", what)
				}
				for _, sentinel := range all {
					if errors.Is(err, sentinel) != (sentinel == tt.is) {
						t.Errorf("%s: %v; want %v", what, err, tt.is)
					}
				}
			}
			fault := s3server.Faults{Answers: []s3server.Answer{tt.answer}, Rate: 1}
			p.Set(fault)
			err := s.Put(t.Context(), "small", store.Bytes(body(100)), nil)
			checkErr("put", err)
			if n := p.Counts()[http.MethodPut].Requests; tt.attempts != 0 && n != tt.attempts {
				t.Errorf("%d attempts, want %d", n, tt.attempts)
			}
			checkErr("put large", s.Put(t.Context(), "large", store.Bytes(body(6<<20)), nil))
			_, err = s.Replace(t.Context(), "small", "", body(100), nil)
			checkErr("replace", err)
			_, _, err = s.Get(t.Context(), "small", 0, -1)
			checkErr("get", err)
			for _, err := range s.List(t.Context(), "", "", false) {
				checkErr("list", err)
			}
			checkErr("delete", s.Delete(t.Context(), "small"))
			checkErr("delete two", s.Delete(t.Context(), "small", "other"))
			checkErr("check", store.Check(t.Context(), s))
			if got := storedKeys(t, p, s); len(got) != 0 {
				t.Errorf("keys %v", got)
			}
			// The store works again once the faults are cleared.
			if err := s.Put(t.Context(), "small", store.Bytes(body(100)), nil); err != nil {
				t.Error(err)
			}
		})
	}
}

// An empty response body is an error, not an empty listing.
func TestEmptyAnswer(t *testing.T) {
	nobody := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer nobody.Close()
	count := 0
	for _, err := range open(t, options(nobody.URL)).List(t.Context(), "", "", false) {
		if count++; err == nil || !strings.Contains(err.Error(), "response is empty") {
			t.Errorf("got %v", err)
		}
	}
	if count != 1 {
		t.Errorf("%d entries or errors", count)
	}
}

func TestDelay(t *testing.T) {
	const delay = 300 * time.Millisecond
	p, s := proxied(t, func(o *s3.Options) { o.Timeout = 5 * time.Minute })
	p.Set(s3server.Faults{Delay: delay})
	start := time.Now()
	if err := s.Put(t.Context(), "slow", store.Bytes(body(1000)), nil); err != nil {
		t.Fatal(err)
	}
	if d := time.Since(start); d < delay {
		t.Errorf("put took %v", d)
	}
	if n := p.Counts()[http.MethodPut].Requests; n != 1 {
		t.Errorf("%d requests: a slow answer is not a lost one", n)
	}
	// A call returns at its deadline even if the server never responds.
	p.Set(s3server.Faults{Hang: true})
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := s.Stat(ctx, "slow"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("stat with a deadline: %v", err)
	}
}

// A request times out if the server accepts it but never responds.
func TestHang(t *testing.T) {
	p, s := proxied(t, func(o *s3.Options) { o.Timeout, o.Attempts = time.Second, 2 })
	p.Set(s3server.Faults{Hang: true})
	_, err := s.Stat(t.Context(), "x")
	if err == nil || !strings.Contains(err.Error(), "no data sent or received") || errors.Is(err, store.ErrNotFound) {
		t.Errorf("stat: %v", err)
	}
	if n := p.Counts()[http.MethodHead].Requests; n != 2 {
		t.Errorf("%d requests, want 2", n)
	}
	p.Set(s3server.Faults{})
	if _, err := open(t, options(p.Endpoint())).Stat(t.Context(), "x"); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("stat: %v", err)
	}
}

// A read resumes and completes even if every response is cut off after 500,000 bytes. If responses are cut
// before their first byte, the read fails.
func TestCutReads(t *testing.T) {
	p, s := proxied(t, nil)
	want := body(3 << 20)
	if err := s.Put(t.Context(), "cut", store.Bytes(want), nil); err != nil {
		t.Fatal(err)
	}
	p.Reset()
	p.Set(s3server.Faults{CutAfter: 500_000, CutRate: 1})
	b, _, err := read(t, s, "cut")
	if err != nil || !bytes.Equal(b, want) {
		t.Errorf("%d bytes of %d, %v", len(b), len(want), err)
	}
	if n := p.Counts()[http.MethodGet].Requests; n < 6 {
		t.Errorf("%d requests: nothing was cut", n)
	}
	p.Set(s3server.Faults{CutAfter: 0, CutRate: 1})
	if b, _, err := read(t, s, "cut"); !errors.Is(err, io.ErrUnexpectedEOF) || len(b) != 0 {
		t.Errorf("all cut at once: %d bytes, %v", len(b), err)
	}
}

// A resumed read fails with ErrChanged instead of mixing two versions of an object.
func TestChangedWhileRead(t *testing.T) {
	p, s := proxied(t, nil)
	version, err := s.Replace(t.Context(), "o", "", body(1<<20), nil)
	if err != nil {
		t.Fatal(err)
	}
	p.Set(s3server.Faults{CutAfter: 1000, CutRate: 1})
	r, _, err := s.Get(t.Context(), "o", 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	p.Set(s3server.Faults{})
	if _, err := s.Replace(t.Context(), "o", version, make([]byte, 1<<20), nil); err != nil {
		t.Fatal(err)
	}
	if _, err = io.ReadAll(r); !errors.Is(err, store.ErrChanged) {
		t.Errorf("read: %v", err)
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
}

// After a lost response, a write is retried and may report a conflict with its own first attempt. The object
// must be complete either way.
func TestLostAnswers(t *testing.T) {
	p, s := proxied(t, func(o *s3.Options) { o.Attempts = 30 })
	p.Set(s3server.Faults{Lost: 0.5})
	for i, size := range []int{100, 1000, 6 << 20, 11 << 20} {
		key, want := string(rune('a'+i)), body(size)
		if err := s.Put(t.Context(), key, store.Bytes(want), nil); err != nil && !errors.Is(err, store.ErrExists) {
			t.Errorf("put %d bytes: %v", size, err)
		}
		b, _, err := read(t, s, key)
		if err != nil || !bytes.Equal(b, want) {
			t.Errorf("read back %d bytes of %d: %v", len(b), size, err)
		}
	}
	if _, err := s.Replace(t.Context(), "r", "", []byte("x"), nil); err != nil && !errors.Is(err, store.ErrChanged) {
		t.Error(err)
	}
	if got := strings.Join(storedKeys(t, p, s), " "); got != "a b c d r" {
		t.Errorf("keys %s", got)
	}
}

func TestUnconditional(t *testing.T) {
	p, s := proxied(t, nil)
	if err := store.Check(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	p.Set(s3server.Faults{Unconditional: true})
	err := store.Check(t.Context(), s)
	if !errors.Is(err, store.ErrUnconditional) || !strings.Contains(err.Error(), "If-None-Match: * replaced the object") {
		t.Errorf("check: %v", err)
	}
	if got := storedKeys(t, p, s); len(got) != 0 {
		t.Errorf("left behind: %v", got)
	}
}

func TestNoBucket(t *testing.T) {
	o := options(serverEndpoint(t))
	o.Bucket = "absent"
	s := open(t, o)
	if err := s.Put(t.Context(), "x", store.Bytes(nil), nil); !errors.Is(err, store.ErrNoBucket) {
		t.Errorf("put: %v", err)
	}
	if _, err := s.Stat(t.Context(), "x"); !errors.Is(err, store.ErrNoBucket) || errors.Is(err, store.ErrNotFound) {
		t.Errorf("stat: %v", err)
	}
	if _, _, err := s.Get(t.Context(), "x", 0, -1); !errors.Is(err, store.ErrNoBucket) || errors.Is(err, store.ErrNotFound) {
		t.Errorf("get: %v", err)
	}
	for _, err := range s.List(t.Context(), "", "", false) {
		if !errors.Is(err, store.ErrNoBucket) {
			t.Errorf("list: %v", err)
		}
	}
}

func TestDenied(t *testing.T) {
	t.Setenv("AWS_SECRET_ACCESS_KEY", "wrong")
	s := open(t, options(serverEndpoint(t)))
	if _, err := s.Stat(t.Context(), "x"); !errors.Is(err, store.ErrDenied) {
		t.Errorf("stat with a wrong key: %v", err)
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	s = open(t, options(serverEndpoint(t)))
	err := s.Put(t.Context(), "x", store.Bytes(nil), nil)
	if !errors.Is(err, store.ErrDenied) || !strings.Contains(err.Error(), "AWS_ACCESS_KEY_ID") {
		t.Errorf("put without a key: %v", err)
	}
}

// A write that is being retried succeeds once the server has restarted, and earlier objects survive.
func TestServerAway(t *testing.T) {
	o := options(serverEndpoint(t))
	o.Attempts, o.MaxBackoff = 100, 100*time.Millisecond
	s := open(t, o)
	if err := s.Put(t.Context(), "before", store.Bytes(body(10)), nil); err != nil {
		t.Fatal(err)
	}
	if err := server.Kill(); err != nil {
		t.Fatal(err)
	}
	put := make(chan error, 1)
	go func() { put <- s.Put(t.Context(), "meanwhile", store.Bytes(body(20)), nil) }()
	short := o
	short.Attempts = 2
	if _, err := open(t, short).Stat(t.Context(), "before"); err == nil || errors.Is(err, store.ErrNotFound) {
		t.Errorf("stat without a server: %v", err)
	}
	if err := server.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := <-put; err != nil {
		t.Error(err)
	}
	for _, key := range []string{"before", "meanwhile"} {
		if _, err := s.Stat(t.Context(), key); err != nil {
			t.Error(err)
		}
	}
}

// A multipart upload that conflicts or is canceled leaves no parts behind.
func TestAbort(t *testing.T) {
	p, s := proxied(t, func(o *s3.Options) { o.Attempts = 1 })
	if err := s.Put(t.Context(), "there", store.Bytes(body(11<<20)), nil); err != nil {
		t.Fatal(err)
	}
	if err := s.Put(t.Context(), "there", store.Bytes(body(11<<20)), nil); !errors.Is(err, store.ErrExists) {
		t.Errorf("put again: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	err := s.Put(ctx, "half", cancelingBody{cancel: cancel, after: 7 << 20}, nil)
	if !errors.Is(err, context.Canceled) {
		t.Errorf("put that was canceled: %v", err)
	}
	if got := strings.Join(storedKeys(t, p, s), " "); got != "there" {
		t.Errorf("keys %s", got)
	}
	if left := parts(t); len(left) != 0 {
		t.Errorf("left behind: %v", left)
	}
}

// cancelingBody is a body that cancels its context when it is read beyond a given offset.
type cancelingBody struct {
	cancel func()
	after  int64
}

func (cancelingBody) Size() int64 { return 20 << 20 }

func (b cancelingBody) ReadAt(p []byte, off int64) (int, error) {
	if off > b.after {
		b.cancel()
	}
	return min(len(p), int(b.Size()-off)), nil
}

// parts returns the files of incomplete uploads in the server's data directory.
func parts(t *testing.T) (found []string) {
	t.Helper()
	root := filepath.Join(server.DataDir(), ".sgwtmp", "multipart")
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			found = append(found, path)
		}
		return err
	})
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	return found
}

// sized is a body of the given size that allocates no memory.
type sized int64

func (b sized) Size() int64 { return int64(b) }

func (b sized) ReadAt(p []byte, off int64) (int, error) {
	n := min(int64(len(p)), int64(b)-off)
	if n < int64(len(p)) {
		return int(n), io.EOF
	}
	return int(n), nil
}

// Uploading a large object does not allocate memory in proportion to its size.
func TestBoundedMemory(t *testing.T) {
	p, s := proxied(t, nil)
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	if err := s.Put(t.Context(), "large", sized(64<<20), nil); err != nil {
		t.Fatal(err)
	}
	runtime.ReadMemStats(&after)
	if grown := int64(after.TotalAlloc - before.TotalAlloc); grown > 32<<20 {
		t.Errorf("%d MiB allocated for an object of 64 MiB", grown>>20)
	}
	if n := p.Counts()[http.MethodPut]; n.Requests != 13 || n.In < 64<<20 {
		t.Errorf("%d requests of %d bytes", n.Requests, n.In)
	}
}
