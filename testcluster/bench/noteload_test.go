package main

import (
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// visitorOf returns a visitor with cookies, whose requests each take 300 ms and go to handler.
func visitorOf(handler http.HandlerFunc) browser {
	b := newBrowser(nil, "site")
	b.client.Transport = roundTripper(func(r *http.Request) (*http.Response, error) {
		time.Sleep(300 * time.Millisecond)
		response := httptest.NewRecorder()
		handler(response, r)
		return response.Result(), nil
	})
	return b
}

// cookieSite shows a visitor's note only if the request has the cookie that the write has set, as a follower may.
func cookieSite(host string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			http.SetCookie(w, &http.Cookie{Name: "note", Value: "7", Path: "/"})
			fmt.Fprint(w, "7")
			return
		}
		fmt.Fprintf(w, `<h1>%s</h1><p id="note-71">`, host)
		if cookie, err := r.Cookie("note"); err == nil {
			fmt.Fprintf(w, `<p id="note-%s">`, cookie.Value)
		}
	}
}

// Neither edge of the window falls between two requests, and the rate is still exact.
func TestNoteLoadCountsOnlyTheWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		load := newNoteLoad("cheap", 20, time.Second, 4*time.Second)
		if err := load.run(t.Context(), []browser{visitorOf(cookieSite("n1")), visitorOf(cookieSite("n1"))}); err != nil {
			t.Fatal(err)
		}
		if got, want := load.rate(), 2/0.3; math.Abs(got-want) > 1e-9 {
			t.Errorf("the rate is %v, want %v", got, want)
		}
		if reads := load.reads["n1"] / load.completed; reads < 0.75 || reads > 0.85 {
			t.Errorf("%.2f of the requests are reads, want about 0.8", reads)
		}
		if n1, n2 := load.readPercent("n1"), load.readPercent("n2"); math.Abs(n1-100) > 1e-9 || n2 != 0 {
			t.Errorf("n1 and n2 served %v%% and %v%% of the reads, want 100%% and 0%%", n1, n2)
		}
	})
}

func TestNoteLoadFailsOnWrongResponses(t *testing.T) {
	forgetful := visitorOf(cookieSite("n2"))
	forgetful.client.Jar = nil
	for want, visitor := range map[string]browser{
		"the page from n2 lacks note 7": forgetful,
		"503":                           visitorOf(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }),
	} {
		synctest.Test(t, func(t *testing.T) {
			err := newNoteLoad("cheap", 20, time.Second, 4*time.Second).run(t.Context(), []browser{visitor})
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want an error with %q", err, want)
			}
		})
	}
}
