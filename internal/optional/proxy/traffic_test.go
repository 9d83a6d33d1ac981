package proxy

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestErrorPageHidesTheCause(t *testing.T) {
	w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, _ *http.Request) {
			if conn, _, err := http.NewResponseController(rw).Hijack(); err == nil {
				fmt.Fprintln(conn, "alice@example.com")
				conn.Close()
			}
		}
	})
	for _, node := range []string{"n1", "n2"} {
		if got := w.client().do(node, "POST", "/", ""); got.code != 502 || strings.Contains(fmt.Sprint(got), "alice") {
			t.Errorf("%s: %+v", node, got)
		}
	}
	w.wantLogged("alice")
}

func TestConnectionIsNotReusedAfterHead(t *testing.T) {
	for _, node := range []string{"n1", "n2"} {
		w := newFakeCluster(t, Rules{AlwaysPrimary: []string{"*"}}, func(*fakeNode) http.HandlerFunc {
			return func(rw http.ResponseWriter, r *http.Request) {
				if r.Method != http.MethodHead {
					return
				}
				// Ignore "Connection: close", and send the body once the next request arrives.
				if conn, both, err := http.NewResponseController(rw).Hijack(); err == nil {
					fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Length: 8\r\n\r\n")
					_, _ = both.ReadByte()
					fmt.Fprintln(conn, "private")
					conn.Close()
				}
			}
		})
		w.client().do(node, "HEAD", "/", "").want(t, 200, "")
		w.client().do(node, "POST", "/", "").want(t, 200, "")
	}
}

func TestNoCookieOnCacheableResponses(t *testing.T) {
	w := newFakeCluster(t, Rules{AlwaysPrimary: []string{"/primary"}}, func(*fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, r *http.Request) {
			for _, line := range r.Header.Values("Respond-With") {
				name, value, _ := strings.Cut(line, ": ")
				rw.Header().Add(name, value)
			}
		}
	})
	future := "Expires: " + time.Now().Add(time.Hour).UTC().Format(http.TimeFormat)
	for header, cached := range map[string]bool{
		"Vary: Accept":                                          false,
		"Cache-Control: public, max-age=0":                      true,
		"Cache-Control: s-maxage=60":                            true,
		"Cache-Control: immutable,Max-Age=\"60\"":               true,
		"Cache-Control: max-age=0, must-revalidate":             false,
		"Cache-Control: max-age=-1":                             false,
		"Cache-Control: max-age=60, no-cache":                   false,
		"Cache-Control: max-age=60|Cache-Control: private":      false,
		"Cache-Control: public, no-store":                       false,
		"Cache-Control: no-store|CDN-Cache-Control: max-age=60": true,
		"Cache-Control: max-age=60|CDN-Cache-Control: no-store": true,
		future: true,
		future + "|Cache-Control: must-revalidate": true,
		future + "|Cache-Control: max-age=0":       false,
		future + "|Cache-Control: private":         false,
		"Expires: Thu, 19 Nov 1981 08:52:00 GMT":   false,
		"Expires: 0":                               false,
	} {
		for _, tt := range []struct{ method, path, bookmark string }{
			{"GET", "/", ""}, {"GET", "/", unknownText}, {"GET", "/primary", ""}, {"POST", "/", ""},
		} {
			r, _ := http.NewRequest(tt.method, w.node("n2").front.URL+tt.path, nil)
			r.Header["Respond-With"] = strings.Split(header, "|")
			r.Header.Set(HeaderBookmark, tt.bookmark)
			if got := w.client().send(r).header["Set-Cookie"]; (got == nil) != (cached && tt.method == "GET") {
				t.Errorf("%+v, %s: cookies %q", tt, header, got)
			}
		}
	}
}

func TestForwardedHeadersNeedTrust(t *testing.T) {
	cdn := []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	for _, tt := range []struct {
		trusted []netip.Prefix
		client  string
		as      string // the client in the replaced Forwarded header; empty if the client is trusted
	}{
		{nil, "127.0.0.1:1", ""},
		{nil, "[::ffff:10.1.2.3]:1", ""},
		{nil, "[fd00::1%eth0]:1", ""},
		{nil, "192.0.2.7:1", "192.0.2.7"},
		{nil, "[2001:db8::1]:1", "[2001:db8::1]"},
		{nil, "@", "unknown"},
		{cdn, "192.0.2.7:1", ""},
		{cdn, "10.1.2.3:1", "10.1.2.3"},
	} {
		got := make(chan http.Header, 1)
		w := newFakeCluster(t, Rules{Trusted: tt.trusted}, func(*fakeNode) http.HandlerFunc {
			return func(_ http.ResponseWriter, r *http.Request) { got <- r.Header }
		})
		ip, _, _ := net.SplitHostPort(tt.client) // empty for "@"
		want := []string{"other.example", "host=other.example", "https", "", "::1, " + ip, "::1", "::1", "::1"}
		if tt.as != "" {
			want = []string{"shop.example", `for="` + tt.as + `";host="shop.example";proto=https`, "https", "", ip, "", "", ""}
		}
		for _, method := range []string{"GET", "POST"} { // n2 handles the GET, and n1 the POST
			r := httptest.NewRequestWithContext(t.Context(), method, "http://shop.example/", nil)
			r.RemoteAddr = tt.client
			r.Header = http.Header{"X-Forwarded-Host": {"other.example"}, "Forwarded": {"host=other.example"},
				"X-Forwarded-Proto": {"https"}, "X_forwarded_host": {"other.example"},
				"X-Forwarded-For": {"::1"}, "X-Real-Ip": {"::1"}, "X_forwarded-For": {"::1"}, "X_real_ip": {"::1"}}
			w.node("n2").proxy.ServeHTTP(httptest.NewRecorder(), r)
			var values []string
			h := <-got
			for _, name := range []string{"X-Forwarded-Host", "Forwarded", "X-Forwarded-Proto", "X_Forwarded_Host",
				"X-Forwarded-For", "X-Real-IP", "X_Forwarded-For", "X_Real_IP"} {
				values = append(values, strings.Join(h.Values(name), "|"))
			}
			if !slices.Equal(values, want) {
				t.Errorf("%s from %s, trusting %v: got %q, want %q", method, tt.client, tt.trusted, values, want)
			}
		}
	}
}

func TestReadOlderThanHoldIsRetried(t *testing.T) {
	t.Parallel()
	const hold = time.Second
	w := newFakeCluster(t, Rules{Hold: hold}, func(n *fakeNode) http.HandlerFunc {
		if n.name != "n2" {
			return counter(n)
		}
		return func(http.ResponseWriter, *http.Request) {
			time.Sleep(hold)
			panic(http.ErrAbortHandler)
		}
	})
	w.client().do("n2", "GET", "/", "").want(t, 200, "n1 reads")
}

func TestEarlyHintsNeedHTTP11(t *testing.T) {
	w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			rw.WriteHeader(http.StatusEarlyHints)
		}
	})
	for _, n := range w.nodes[:2] {
		for _, size := range []int{0, 2 * maxDirectBody} {
			for version, first := range map[string]int{"1.0": 200, "1.1": 103} {
				c := request(t, n.front.URL, "POST / HTTP/"+version, fmt.Sprintf("Content-Length: %d\r\n", size))
				_, _ = c.Write(make([]byte, size))
				wantStatus(t, c.in, first)
			}
		}
	}
}

// A truncated body is an error even for an HTTP/1.0 client, and is reported to the proxy's logger.
func TestTruncatedBodyIsNeverComplete(t *testing.T) {
	dies := make(chan struct{}, 1)
	w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, _ *http.Request) {
			_ = http.NewResponseController(rw).Flush()
			select {
			case <-dies:
			case <-t.Context().Done():
			}
			panic(http.ErrAbortHandler)
		}
	})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- w.node("n2").proxy.Run(t.Context(), ln) }()
	t.Cleanup(func() { <-ended })
	for _, version := range []string{"1.0", "1.1"} {
		resp := wantStatus(t, request(t, ln.Addr().String(), "GET / HTTP/"+version, "").in, 200)
		dies <- struct{}{}
		if _, err := io.ReadAll(resp.Body); err == nil {
			t.Errorf("HTTP/%s: the body looks complete", version)
		}
	}
	w.wantLogged("during body copy")
}

// Each response is observed once, by the node that the client uses.
func TestResponsesAreObserved(t *testing.T) {
	w := newFakeCluster(t, Rules{Hold: -1}, counter)
	observed := make(chan string, 10)
	for _, n := range w.nodes {
		n.proxy.cfg.Observe = func(status int, _ time.Duration) { observed <- fmt.Sprint(n.name, " ", status) }
	}
	w.client().do("n2", "POST", "/", "")
	w.elect("")
	w.client().do("n3", "POST", "/", "")
	if got := <-observed + ", " + <-observed; got != "n2 200, n3 503" || len(observed) > 0 {
		t.Errorf("observed %s and %d more", got, len(observed))
	}
}

func TestSettleTimeoutLeavesTimeForTheHandover(t *testing.T) {
	for hold, want := range map[time.Duration]time.Duration{0: 7, -1: 2, 15: 12, 600: 20} {
		if got := (Rules{Hold: hold * time.Second}).SettleTimeout(); got != want*time.Second {
			t.Errorf("hold of %d s: %v", hold, got)
		}
	}
}
