package s3_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/s3"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// regionRejections holds the ways in which stores reject a request that is not signed for the region eu-1.
var regionRejections = map[string]func(http.ResponseWriter){
	"redirect": func(w http.ResponseWriter) {
		w.Header().Set("X-Amz-Bucket-Region", "eu-1")
		http.Error(w, "<Error><Code>PermanentRedirect</Code></Error>", http.StatusMovedPermanently)
	},
	"element only": func(w http.ResponseWriter) {
		http.Error(w, "<?xml version='1.0' encoding='UTF-8'?><Error><Code>AuthorizationHeaderMalformed</Code>"+
			"<Message>unexpected scope</Message><Region>eu-1</Region></Error>", http.StatusBadRequest)
	},
	"temporary redirect": func(w http.ResponseWriter) {
		w.Header().Set("Location", "/elsewhere")
		w.Header().Set("X-Amz-Bucket-Region", "eu-1")
		http.Error(w, "<Error><Code>TemporaryRedirect</Code></Error>", http.StatusTemporaryRedirect)
	},
	"temporary redirect with an element": func(w http.ResponseWriter) {
		w.Header().Set("Location", "/elsewhere")
		http.Error(w, "<Error><Code>TemporaryRedirect</Code><Region>eu-1</Region></Error>", http.StatusTemporaryRedirect)
	},
	"message only": func(w http.ResponseWriter) {
		http.Error(w, "<Error><Code>AuthorizationHeaderMalformed</Code>"+
			"<Message>the region 'us-east-1' is wrong; expecting 'eu-1'</Message></Error>", http.StatusBadRequest)
	},
}

// regionalBucket is a server with one object, in the region eu-1.
type regionalBucket struct {
	url        string
	rejections atomic.Int32
	content    atomic.Value // of the last upload, as a string
}

func newRegionalBucket(t *testing.T, reject func(http.ResponseWriter)) *regionalBucket {
	b := new(regionalBucket)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		content, _ := io.ReadAll(r.Body) // the test compares it
		if !strings.Contains(r.Header.Get("Authorization"), "/eu-1/s3/") {
			b.rejections.Add(1)
			reject(w)
		} else if r.Method == http.MethodPut {
			b.content.Store(string(content))
		}
	}))
	t.Cleanup(server.Close)
	b.url = server.URL
	return b
}

// open returns a store that sends each request once, and whose options name the given region.
func (b *regionalBucket) open(t *testing.T, region string) *s3.Store {
	o := options(b.url)
	o.Region, o.Attempts = region, 1
	return open(t, o)
}

func clearRegion(t *testing.T) {
	t.Setenv("AWS_REGION", "")
	t.Setenv("AWS_DEFAULT_REGION", "")
}

func TestUnnamedRegionFollowsTheStore(t *testing.T) {
	clearRegion(t)
	for name, reject := range regionRejections {
		t.Run(name+" to an upload", func(t *testing.T) {
			b := newRegionalBucket(t, reject)
			s := b.open(t, "")
			for _, content := range []string{"first", "second"} {
				testenv.Must(t, s.Put(t.Context(), content, store.Bytes([]byte(content)), nil))
				if got := b.content.Load(); got != content {
					t.Errorf("the store has received %q, want %q", got, content)
				}
			}
			if got := b.rejections.Load(); got != 1 {
				t.Errorf("%d requests had the wrong region, want only the first", got)
			}
		})
		t.Run(name+" to HEAD", func(t *testing.T) {
			_, err := newRegionalBucket(t, reject).open(t, "").Stat(t.Context(), "key")
			testenv.Must(t, err)
		})
	}
}

func TestNamedRegionIsKept(t *testing.T) {
	const named = "us-east-1" // the same as the default
	for source, name := range map[string]func(*testing.T) (option string){
		"option":   func(*testing.T) string { return named },
		"variable": func(t *testing.T) string { t.Setenv("AWS_DEFAULT_REGION", named); return "" },
		"file": func(t *testing.T) string {
			path := filepath.Join(t.TempDir(), "config")
			testenv.Must(t, os.WriteFile(path, []byte("[default]\nregion = "+named+"\n"), 0o600))
			t.Setenv("AWS_CONFIG_FILE", path)
			return ""
		},
	} {
		t.Run(source, func(t *testing.T) {
			clearRegion(t)
			s := newRegionalBucket(t, regionRejections["redirect"]).open(t, name(t))
			err := s.Put(t.Context(), "key", store.Bytes(nil), nil)
			if _, ok := errors.AsType[*store.RegionError](err); !ok {
				t.Errorf("Put() = %v, want an error that names the bucket's region", err)
			}
		})
	}
}

func TestStoreThatAlwaysNamesAnotherRegionFails(t *testing.T) {
	clearRegion(t)
	var requests atomic.Int32
	s := newRegionalBucket(t, func(w http.ResponseWriter) {
		w.Header().Set("X-Amz-Bucket-Region", fmt.Sprint("moving-", requests.Add(1)))
		w.WriteHeader(http.StatusMovedPermanently)
	}).open(t, "")
	if err := s.Put(t.Context(), "key", store.Bytes(nil), nil); err == nil || requests.Load() != 2 {
		t.Errorf("Put() = %v after %d requests, want an error after 2", err, requests.Load())
	}
}

func TestRegionElementIsIgnoredIfUnrelatedOrInvalid(t *testing.T) {
	clearRegion(t)
	for code, region := range map[string]string{"InvalidArgument": "eu-1", "AuthorizationHeaderMalformed": "eu-1/x"} {
		b := newRegionalBucket(t, func(w http.ResponseWriter) {
			http.Error(w, fmt.Sprintf("<Error><Code>%s</Code><Region>%s</Region></Error>", code, region), http.StatusBadRequest)
		})
		err := b.open(t, "").Put(t.Context(), "key", store.Bytes(nil), nil)
		if !strings.Contains(fmt.Sprint(err), code) || b.rejections.Load() != 1 {
			t.Errorf("Put() = %v after %d rejections, want %s after one", err, b.rejections.Load(), code)
		}
	}
}

func TestTemporaryRedirectIsFollowedOnlyWithSignature(t *testing.T) {
	for query, wantFollowed := range map[string]bool{"": false, "?X-Amz-Signature=0123": true} {
		var followed atomic.Bool
		target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { followed.Store(true) }))
		t.Cleanup(target.Close)
		_, err := newRegionalBucket(t, func(w http.ResponseWriter) {
			w.Header().Set("Location", target.URL+"/key"+query)
			w.WriteHeader(http.StatusTemporaryRedirect)
		}).open(t, "us-east-1").Stat(t.Context(), "key")
		if followed.Load() != wantFollowed || strings.Contains(fmt.Sprint(err), "correct the endpoint") == wantFollowed {
			t.Errorf("with the query %q, followed = %t, and Stat() = %v", query, followed.Load(), err)
		}
	}
}

func TestLoopOfRedirectsEndsWithAdvice(t *testing.T) {
	for status, wantRequests := range map[int]int{
		http.StatusMovedPermanently: 1, http.StatusFound: 1, http.StatusTemporaryRedirect: 10, http.StatusPermanentRedirect: 10,
	} {
		b := newRegionalBucket(t, func(w http.ResponseWriter) {
			w.Header().Set("Location", "?X-Amz-Signature=0123")
			w.WriteHeader(status)
		})
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		_, err := b.open(t, "us-east-1").Stat(ctx, "key")
		cancel()
		if got := int(b.rejections.Load()); !strings.Contains(fmt.Sprint(err), "correct the endpoint") || got != wantRequests {
			t.Errorf("status %d: Stat() = %v after %d requests, want advice after %d", status, err, got, wantRequests)
		}
	}
}

func TestDenialAfterAPermanentRedirectNamesTheEndpoint(t *testing.T) {
	deny := func(w http.ResponseWriter) { w.WriteHeader(http.StatusForbidden) }
	target := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { deny(w) }))
	t.Cleanup(target.Close)
	redirect := func(w http.ResponseWriter) {
		w.Header().Set("Location", target.URL+"/key")
		w.WriteHeader(http.StatusPermanentRedirect)
	}
	for redirects, respond := range map[bool]func(http.ResponseWriter){false: deny, true: redirect} {
		_, err := newRegionalBucket(t, respond).open(t, "us-east-1").Stat(t.Context(), "key")
		if !errors.Is(err, store.ErrDenied) || strings.Contains(err.Error(), "correct the endpoint") != redirects {
			t.Errorf("redirects = %t: Stat() = %v", redirects, err)
		}
	}
}
