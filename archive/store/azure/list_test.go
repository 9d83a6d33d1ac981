package azure_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/azure/azuretest"
	"github.com/lsnode/lsnode/archive/store/httpstore"
)

// List uses the startFrom query parameter to skip unwanted keys once it has seen that the service supports it.
// If the service ignores or misinterprets the parameter, the listing is still complete.
func TestListAfter(t *testing.T) {
	for name, tt := range map[string]struct {
		old    bool
		change func(prefix, from string) string
		most   int64 // Maximum number of list requests allowed for fetching the last 10 of 300 objects.
	}{
		"WholeName":   {change: func(_, from string) string { return from }, most: 1},
		"BelowPrefix": {change: func(prefix, from string) string { return prefix + from }, most: 1000},
		"Unknown":     {old: true, change: func(_, from string) string { return from }, most: 1000},
	} {
		t.Run(name, func(t *testing.T) {
			fake := azuretest.New()
			fake.Page, fake.Old = 20, tt.old
			// The handler rewrites the startFrom parameter to imitate different services. That invalidates the
			// request's signature, so the handler authenticates the request with a SAS token instead.
			o := options(serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if q := r.URL.Query(); q.Has("startFrom") {
					q.Set("startFrom", tt.change(q.Get("prefix"), q.Get("startFrom")))
					r.URL.RawQuery = q.Encode() + "&" + azuretest.SAS
					r.Header.Del("Authorization")
				}
				fake.ServeHTTP(w, r)
			})))
			var lists atomic.Int64
			o.Observer = func(r store.Request) {
				if r.Kind == store.KindList {
					lists.Add(1)
				}
			}
			s := open(t, o)
			key := func(i int) string { return fmt.Sprintf("app/0000/%04d", i) }
			if err := httpstore.Each(t.Context(), 300, func(ctx context.Context, i int) error {
				return s.Put(ctx, key(i), store.Bytes(nil), nil)
			}); err != nil {
				t.Fatal(err)
			}
			for _, delimited := range []bool{true, false} {
				for range 3 {
					lists.Store(0)
					var got []string
					for o, err := range s.List(t.Context(), "app/0000/", key(289)+"-", delimited) {
						if err != nil {
							t.Fatal(err)
						}
						got = append(got, o.Key)
					}
					if len(got) != 10 || got[0] != key(290) {
						t.Fatalf("delimited %v: %v", delimited, got)
					}
				}
				if n := lists.Load(); n > tt.most || tt.most > 1 && n < 15 {
					t.Errorf("delimited %v: %d requests, want at most %d", delimited, n, tt.most)
				}
			}
		})
	}
}

// List returns an error, instead of skipping keys, if the pages of a listing are out of order. This can happen
// in an account with a hierarchical namespace, which lists a/b before a-b.
func TestHierarchicalNamespace(t *testing.T) {
	s, _ := interceptedStore(t, func(w http.ResponseWriter, r *http.Request) bool {
		prefix, name, marker := r.URL.Query().Get("prefix"), "a/b", "next"
		if r.URL.Query().Get("marker") != "" {
			name, marker = "a-b", ""
		}
		fmt.Fprintf(w, "<EnumerationResults><Blobs><Blob><Name>%s%s</Name><Properties/></Blob></Blobs><NextMarker>%s</NextMarker></EnumerationResults>", prefix, name, marker)
		return true
	})
	var last error
	for _, last = range s.List(t.Context(), "", "", false) {
	}
	if last == nil || !strings.Contains(last.Error(), "hierarchical namespace") {
		t.Errorf("%v", last)
	}
}

// A response that is not a listing is an error. Treating it as empty would make an existing archive look
// new.
func TestNoList(t *testing.T) {
	s, _ := interceptedStore(t, func(w http.ResponseWriter, _ *http.Request) bool {
		fmt.Fprint(w, "<html/>")
		return true
	})
	err := errors.New("no error")
	n := 0
	for _, err = range s.List(t.Context(), "", "", true) {
		n++
	}
	if n != 1 || err == nil {
		t.Errorf("%d entries, %v", n, err)
	}
}

// List yields a directory prefix only once, even if the service returns it at the end of one page and again on
// the next.
func TestPrefixOnTwoPages(t *testing.T) {
	s, _ := interceptedStore(t, func(w http.ResponseWriter, r *http.Request) bool {
		first, second, marker := "a/", "b/", "next"
		if r.URL.Query().Get("marker") != "" {
			first, second, marker = "b/", "c/", ""
		}
		fmt.Fprintf(w, "<EnumerationResults><Blobs><BlobPrefix><Name>%[1]s%[2]s</Name></BlobPrefix><BlobPrefix><Name>%[1]s%[3]s</Name></BlobPrefix></Blobs><NextMarker>%[4]s</NextMarker></EnumerationResults>",
			r.URL.Query().Get("prefix"), first, second, marker)
		return true
	})
	got := ""
	for o, err := range s.List(t.Context(), "", "", true) {
		if err != nil {
			t.Fatal(err)
		}
		got += o.Key
	}
	if got != "a/b/c/" {
		t.Errorf("listed %s", got)
	}
}

// If a legal hold forbids deletes, Delete returns ErrDenied, as it does for a missing permission. Check must
// still accept the store.
func TestLegalHold(t *testing.T) {
	s, _ := interceptedStore(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodDelete {
			return false
		}
		w.Header().Set("X-Ms-Error-Code", "BlobImmutableDueToLegalHold")
		w.WriteHeader(http.StatusConflict)
		return true
	})
	if err := store.Check(t.Context(), s); err != nil {
		t.Error(err)
	}
	if err := s.Delete(t.Context(), "a"); !errors.Is(err, store.ErrDenied) {
		t.Errorf("delete: %v, want %v", err, store.ErrDenied)
	}
}
