package main

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// For 15 seconds, a proxy holds each write for up to 10 seconds and then rejects it.
func TestWaitIncludesFailedAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		back := time.Now().Add(15 * time.Second)
		b := browser{url: "http://site", client: &http.Client{Transport: roundTripper(func(r *http.Request) (*http.Response, error) {
			response := httptest.NewRecorder()
			if r.Method == "POST" {
				if time.Sleep(min(time.Until(back), 10*time.Second)); time.Now().Before(back) {
					response.WriteHeader(http.StatusServiceUnavailable)
				}
			}
			return response.Result(), nil
		})}}
		load := newSiteLoad(t.Context())
		defer load.stop()
		load.repeat(b, "POST")
		load.repeat(b, "GET")
		if err := load.awaitSuccess(); err != nil {
			t.Fatal(err)
		}
		if w := load.take(); w.write != 15*time.Second-visitPause || w.read != 0 || w.failed != 1 {
			t.Errorf("got %v", w)
		}
		if w := load.take(); w != (waits{}) {
			t.Errorf("after a reset, got %v", w)
		}
	})
}
