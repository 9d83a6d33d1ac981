package s3_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
)

// A delimited listing that starts after "a/" does not include "a/", even if the server returns that prefix.
func TestListAfterFolder(t *testing.T) {
	const response = `<?xml version="1.0" encoding="UTF-8"?><ListBucketResult><IsTruncated>false</IsTruncated>
<Contents><Key>PREFIX/marker/</Key><Size>0</Size></Contents><Contents><Key>PREFIX/c</Key><Size>1</Size></Contents>
<CommonPrefixes><Prefix>PREFIX/a/</Prefix></CommonPrefixes><CommonPrefixes><Prefix>PREFIX/b/</Prefix></CommonPrefixes></ListBucketResult>`
	prefix := ""
	fake := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		// Ignore a write error. The client's List call would fail, which fails the test.
		_, _ = io.WriteString(w, strings.ReplaceAll(response, "PREFIX", prefix))
	}))
	defer fake.Close()
	o := options(fake.URL)
	prefix = o.Prefix
	var got []string
	for o, err := range open(t, o).List(t.Context(), "", "a/", true) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, o.Key)
	}
	if strings.Join(got, " ") != "b/ c" {
		t.Errorf("listed %v", got)
	}
}

// listV1Handler emulates a server that supports only version 1 of ListObjects, with two keys per page.
func listV1Handler(keys []string, refuses bool) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		if refuses && q.Has("list-type") {
			w.WriteHeader(http.StatusNotImplemented)
			return
		}
		var page []string
		for _, key := range keys {
			head, _, cut := strings.Cut(strings.TrimPrefix(key, q.Get("prefix")), "/")
			if !strings.HasPrefix(key, q.Get("prefix")) {
				continue
			}
			entry := "<Contents><Key>" + key + "</Key><Size>1</Size></Contents>"
			if cut && q.Has("delimiter") {
				key = q.Get("prefix") + head + "/"
				entry = "<CommonPrefixes><Prefix>" + key + "</Prefix></CommonPrefixes>"
			}
			if key > q.Get("marker") && !slices.Contains(page, entry) {
				page = append(page, entry)
			}
		}
		// A write error needs no check here, because it would make List fail and the test report that.
		_, _ = fmt.Fprintf(w, "<ListBucketResult><Name>b</Name><IsTruncated>%t</IsTruncated>%s</ListBucketResult>",
			len(page) > 2, strings.Join(page[:min(2, len(page))], ""))
	}
}

func TestFirstVersionOfLists(t *testing.T) {
	for _, refuses := range []bool{false, true} {
		var keys []string
		fake := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { listV1Handler(keys, refuses)(w, r) }))
		defer fake.Close()
		o := options(fake.URL)
		for _, key := range strings.Fields("a/1 a/2 a/3 b c/1 d e") {
			keys = append(keys, o.Prefix+"/"+key)
		}
		s := open(t, o)
		for _, tt := range []struct {
			after     string
			delimited bool
			want      string
		}{
			{"", false, "a/1 a/2 a/3 b c/1 d e"},
			{"a/3", false, "b c/1 d e"},
			{"d", false, "e"},
			{"", true, "a/ b c/ d e"},
			{"b", true, "c/ d e"},
		} {
			var got []string
			for o, err := range s.List(t.Context(), "", tt.after, tt.delimited) {
				if err != nil {
					t.Fatal(err)
				}
				got = append(got, o.Key)
			}
			if strings.Join(got, " ") != tt.want {
				t.Errorf("after %q, delimited %t, version 2 refused %t: %v, want %s", tt.after, tt.delimited, refuses, got, tt.want)
			}
		}
	}
}

// A listing whose pages are out of order fails instead of omitting keys.
func TestListPagesOutOfOrder(t *testing.T) {
	prefix := ""
	fake := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		key, more := "b", true
		if r.URL.Query().Has("continuation-token") {
			key, more = "a", false
		}
		fmt.Fprintf(w, "<ListBucketResult><IsTruncated>%t</IsTruncated><NextContinuationToken>t</NextContinuationToken>"+
			"<Contents><Key>%s/%s</Key></Contents></ListBucketResult>", more, prefix, key)
	}))
	defer fake.Close()
	o := options(fake.URL)
	prefix = o.Prefix
	var err error
	for _, err = range open(t, o).List(t.Context(), "", "", false) {
	}
	if err == nil || !strings.Contains(err.Error(), "lists a after b") {
		t.Errorf("got %v, want an error about the order", err)
	}
}

// Status 403 is reported as a denial only if it concerns credentials or permissions.
func TestForbiddenNamesItsCause(t *testing.T) {
	for code, want := range map[string]string{
		"AccessDenied": "denies access", "QuotaExceeded": "is full or over its quota", "InvalidObjectState": "storage class",
	} {
		fake := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", code)
		}))
		defer fake.Close()
		_, _, err := open(t, options(fake.URL)).Get(t.Context(), "a", 0, -1)
		if err == nil || !strings.Contains(err.Error(), want) || errors.Is(err, store.ErrDenied) != (code == "AccessDenied") ||
			errors.Is(err, store.ErrOffline) != (code == "InvalidObjectState") {
			t.Errorf("%s: %v", code, err)
		}
	}
}
