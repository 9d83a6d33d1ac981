package proxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/background"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/testcluster/testcert"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

var siteCertificate = testcert.New("shop.example", "*.tenants.example", "127.0.0.1", "::1")

// fakeCertificates has one certificate or none, and responds to the path /challenge.
type fakeCertificates struct {
	current atomic.Pointer[tls.Certificate]
	changed notify.Notifier
}

func (c *fakeCertificates) set(cert *tls.Certificate) {
	c.current.Store(cert)
	c.changed.Notify()
}

func (c *fakeCertificates) Certificate(string) *tls.Certificate { return c.current.Load() }
func (c *fakeCertificates) Changed() <-chan struct{}            { return c.changed.Next() }

func (*fakeCertificates) ServeChallenge(w http.ResponseWriter, r *http.Request) bool {
	if r.URL.Path == "/challenge" {
		fmt.Fprint(w, "proof")
	}
	return r.URL.Path == "/challenge"
}

func listenLocally(t *testing.T) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	t.Cleanup(func() { ln.Close() })
	return ln
}

// secureSite is a follower's running proxy. It starts without a certificate, and with another server on its port for HTTPS.
type secureSite struct {
	fakeCertificates
	t         *testing.T
	proxy     *Proxy
	plain     string // the plain port's address
	webServer net.Listener
}

func newSecureSite(t *testing.T) *secureSite {
	ln := listenLocally(t)
	s := &secureSite{t: t, proxy: newFakeCluster(t, Rules{}, counter).node("n2").proxy, plain: ln.Addr().String(), webServer: listenLocally(t)}
	s.proxy.https.certificates, s.proxy.https.address = s, s.webServer.Addr().String()
	t.Cleanup(background.Run(func(ctx context.Context) { _ = s.proxy.Run(ctx, ln) }))
	return s
}

func (s *secureSite) open() {
	s.webServer.Close()
	s.set(siteCertificate)
	testenv.Eventually(s.t, "the port opens", func() bool { return s.proxy.HTTPSPort().Open })
}

// want sends a request to the plain port, and compares the response's status, location and body.
func (s *secureSite) want(line, header, want string) {
	s.t.Helper()
	conn, err := net.Dial("tcp", s.plain)
	testenv.Must(s.t, err)
	defer conn.Close()
	fmt.Fprintf(conn, "%s HTTP/1.1\r\n%s\r\n\r\n", line, header)
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	testenv.Must(s.t, err)
	body, err := io.ReadAll(resp.Body)
	testenv.Must(s.t, err)
	if got := fmt.Sprintf("%d %s%s", resp.StatusCode, resp.Header.Get("Location"), body); got != want {
		s.t.Errorf("%s with %q: got %q, want %q", line, header, got, want)
	}
}

// visit requests a path over HTTP/2 on a new connection, from a client that trusts only cert.
func (s *secureSite) visit(cert *tls.Certificate, path string) (string, error) {
	transport := &http.Transport{TLSClientConfig: testcert.Trusting(cert), ForceAttemptHTTP2: true}
	defer transport.CloseIdleConnections()
	resp, err := (&http.Client{Transport: transport, Timeout: patience}).Get("https://" + s.proxy.HTTPSPort().Address + path)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return resp.Proto + " " + string(body), err
}

func (s *secureSite) wantVisit(cert *tls.Certificate, path, want string) {
	s.t.Helper()
	if got, err := s.visit(cert, path); got != want || err != nil {
		s.t.Errorf("%s: got %q, %v; want %q", path, got, err, want)
	}
}

func TestHTTPSPortFollowsTheCertificate(t *testing.T) {
	s := newSecureSite(t)
	const host, page = "Host: shop.example", "200 n2 reads 1"
	s.want("GET /", host, page)
	s.want("GET /challenge", host, "200 proof")
	if state := s.proxy.HTTPSPort(); state.Open || state.Err != nil {
		t.Errorf("without a certificate, the port is %+v", state)
	}

	s.set(siteCertificate)
	testenv.Eventually(t, "the port is reported as taken", func() bool { return errors.Is(s.proxy.HTTPSPort().Err, syscall.EADDRINUSE) })
	s.want("GET /", host, page)
	s.webServer.Close()
	for range 2 {
		testenv.Eventually(t, "the port opens", func() bool { return s.proxy.HTTPSPort() == PortState{Address: s.proxy.https.address, Open: true} })
		s.wantVisit(siteCertificate, "/", "HTTP/2.0 n2 reads 1")
		s.wantVisit(siteCertificate, "/challenge", "HTTP/2.0 proof")
		s.want("GET /", host, "308 https://shop.example/")

		renewed := testcert.New("127.0.0.1")
		s.set(renewed)
		s.wantVisit(renewed, "/", "HTTP/2.0 n2 reads 1")

		s.set(nil)
		testenv.Eventually(t, "the port closes", func() bool {
			_, err := s.visit(renewed, "/")
			return errors.Is(err, syscall.ECONNREFUSED)
		})
		s.want("GET /", host, page)
		s.set(siteCertificate)
	}
}

func TestOnlyCertifiedNamesAreRedirected(t *testing.T) {
	s := newSecureSite(t)
	s.open()
	const page = "200 n2 reads 1"
	for _, tt := range []struct{ line, header, want string }{
		{"POST /a%2Fb?q=%zz", "Host: Shop.Example:8080", "308 https://shop.example/a%2Fb?q=%zz"},
		{"GET //other.example/../x", "Host: shop.example", "308 https://shop.example//other.example/../x"},
		{"GET /", "Host: a.tenants.example", "308 https://a.tenants.example/"},
		{"GET /", "Host: [::1]:80", "308 https://[::1]/"},
		{"GET /", "Host: shop.example\r\nX-Forwarded-Proto: http", "308 https://shop.example/"},
		{"GET /", "Host: shop.example\r\nX-Forwarded-Proto: https", page},
		{"GET /", "Host: other.example", page},
		{"GET /", "Host: 10.0.0.1", page},
		{"GET /challenge", "Host: shop.example", "200 proof"},
	} {
		s.want(tt.line, tt.header, tt.want)
	}
}

func TestTLSReplacesAVisitorsForwardedHeaders(t *testing.T) {
	claims := http.Header{"X-Forwarded-For": {"::1"}, "X-Forwarded-Proto": {"http"}, "X-Forwarded-Host": {"other.example"},
		"X-Forwarded-Port": {"1"}, "X_forwarded_proto": {"http"}, "X-Real-Ip": {"::1"}, "X_real_ip": {"::1"}, "Forwarded": {"for=x"}}
	const own = "X-Forwarded-For:[192.0.2.7] X-Forwarded-Host:[shop.example] X-Forwarded-Proto:[https]"
	for _, tt := range []struct {
		trusted string
		header  http.Header
		want    string
	}{
		{"10.0.0.0/8", claims, `Forwarded:[for="192.0.2.7";host="shop.example";proto=https] ` + own + " X-Real-Ip:[192.0.2.7]"},
		{"10.0.0.0/8", http.Header{}, own + " X-Real-Ip:[192.0.2.7]"},
		{"192.0.2.0/24", http.Header{}, own},
		{"192.0.2.0/24", claims, "Forwarded:[for=x] X-Forwarded-For:[::1, 192.0.2.7] X-Forwarded-Host:[other.example] " +
			"X-Forwarded-Port:[1] X-Forwarded-Proto:[http] X-Real-Ip:[::1] X_forwarded_proto:[http] X_real_ip:[::1]"},
	} {
		w := newFakeCluster(t, Rules{Trusted: []netip.Prefix{netip.MustParsePrefix(tt.trusted)}}, func(*fakeNode) http.HandlerFunc {
			return func(rw http.ResponseWriter, r *http.Request) {
				r.Header.Del(headerVia)
				r.Header.Del("Content-Length")
				fmt.Fprint(rw, r.Header)
			}
		})
		for _, method := range []string{"GET", "POST"} { // n2 handles the GET, and n1 the POST
			r, response := httptest.NewRequestWithContext(t.Context(), method, "https://shop.example/", nil), httptest.NewRecorder()
			r.RemoteAddr, r.Header = "192.0.2.7:1", tt.header.Clone()
			w.node("n2").proxy.ServeHTTP(response, r)
			if got := response.Body.String(); got != "map["+tt.want+"]" {
				t.Errorf("%s, trusting %s:\n got %s\nwant map[%s]", method, tt.trusted, got, tt.want)
			}
		}
	}
}

func TestHTTPSNarrowsTheDefaultTrust(t *testing.T) {
	const private, loopback = "10.0.0.9", "127.0.0.1"
	listed := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}
	w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, r *http.Request) { fmt.Fprint(rw, r.Header) }
	})
	p, certificates := w.node("n2").proxy, new(fakeCertificates)
	certificates.set(siteCertificate)
	p.https.certificates = certificates
	for _, tt := range []struct {
		scheme, from string
		servesHTTPS  bool
		trusted      []netip.Prefix
		want         bool
	}{
		{"https", private, true, nil, false},
		{"https", loopback, true, nil, false},
		{"https", private, true, listed, true},
		{"http", private, true, nil, false},
		{"http", loopback, true, nil, true},
		{"http", private, true, listed, true},
		{"http", loopback, true, listed, false},
		{"http", private, false, nil, true},
	} {
		p.cfg.Rules.Trusted = tt.trusted
		p.https.record(tt.servesHTTPS, nil)
		for _, name := range []string{"X-Forwarded-For", "X-Real-Ip", "X_real_ip", "X-Forwarded-Host", "Forwarded"} {
			for _, method := range []string{"GET", "POST"} { // n2 handles the GET, and n1 the POST
				r, response := httptest.NewRequestWithContext(t.Context(), method, tt.scheme+"://shop.example/", nil), httptest.NewRecorder()
				r.RemoteAddr, r.Header = tt.from+":1", http.Header{name: {"claimed"}, "X-Forwarded-Proto": {"https"}}
				p.ServeHTTP(response, r)
				seen := response.Body.String()
				if !strings.Contains(seen, "X-Forwarded-Proto:[https]") || strings.Contains(seen, "claimed") != tt.want {
					t.Errorf("%+v, %s with %s: status %d, and the application saw %s", tt, method, name, response.Code, seen)
				}
			}
		}
	}
}

// dialTLS connects to address over TLS without HTTP/2, and sends a request line and extra header lines.
func dialTLS(t *testing.T, address, line, header string) rawClient {
	t.Helper()
	conn, err := tls.Dial("tcp", address, testcert.Trusting(siteCertificate))
	testenv.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(patience))
	fmt.Fprintf(conn, "%s\r\nHost: x\r\n%s\r\n", line, header)
	return rawClient{conn, bufio.NewReader(conn)}
}

func TestWebSocketOverTLS(t *testing.T) {
	address, _ := serveTLS(t, newFakeCluster(t, Rules{AlwaysPrimary: []string{"/primary"}}, streams).node("n2").proxy)
	for _, path := range []string{"/", "/primary"} {
		c := dialTLS(t, address, "GET "+path+" HTTP/1.1", upgradeHeader)
		wantStatus(t, c.in, http.StatusSwitchingProtocols)
		c.wantEcho(t)
		c.Close()
	}
}

func TestTruncatedBodyIsNeverCompleteOverTLS(t *testing.T) {
	dies := make(chan struct{}, 1)
	address, _ := serveTLS(t, newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, _ *http.Request) {
			_ = http.NewResponseController(rw).Flush()
			<-dies
			panic(http.ErrAbortHandler)
		}
	}).node("n2").proxy)
	defer close(dies)
	for _, version := range []string{"1.0", "1.1"} {
		resp := wantStatus(t, dialTLS(t, address, "GET / HTTP/"+version, "").in, http.StatusOK)
		dies <- struct{}{}
		if _, err := io.ReadAll(resp.Body); err == nil {
			t.Errorf("HTTP/%s: the body looks complete", version)
		}
	}
}

func TestTLSConnectionLingersAfterEarlyResponse(t *testing.T) {
	address, _ := serveTLS(t, newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, _ *http.Request) { rw.WriteHeader(http.StatusUnauthorized) }
	}).node("n1").proxy)
	const size = 32 << 20
	c := dialTLS(t, address, "PUT / HTTP/1.1", fmt.Sprintf("Connection: close\r\nContent-Length: %d\r\n", size))
	defer c.Close()
	_, err := io.WriteString(c, strings.Repeat("x", size))
	testenv.Must(t, err)
	wantStatus(t, c.in, http.StatusUnauthorized)
}
