package proxy

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"sync"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/background"
	"github.com/lsnode/lsnode/testcluster/testcert"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// overHTTP2 makes the requests of this package's tests reach the proxies over HTTP/2.
var overHTTP2 = os.Getenv("LSNODE_TEST_HTTP2") == "1"

func TestAllOverHTTP2(t *testing.T) {
	if overHTTP2 {
		t.Skip("this is the second run")
	}
	testenv.Extended(t, "runs all tests of the package again")
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.timeout=5m")
	cmd.Env = append(os.Environ(), "LSNODE_TEST_HTTP2=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("with LSNODE_TEST_HTTP2=1: %v\n%s", err, out)
	}
}

// onlyHTTP1 skips a test of something that HTTP/2 lacks.
func onlyHTTP1(t *testing.T, feature string) {
	t.Helper()
	if overHTTP2 {
		t.Skip("HTTP/2 has no " + feature)
	}
}

// incoming returns a request as the server would pass it to a proxy.
func incoming(method, target string, body io.Reader) *http.Request {
	r := httptest.NewRequest(method, target, body)
	if overHTTP2 {
		r.Proto, r.ProtoMajor, r.ProtoMinor = "HTTP/2.0", 2, 0
	}
	return r
}

// serveTLS serves p with siteCertificate, until stop is called or the test ends.
func serveTLS(t *testing.T, p *Proxy) (address string, stop func()) {
	ln, certificates := listenLocally(t), new(fakeCertificates)
	certificates.set(siteCertificate)
	port := &httpsPort{certificates: certificates}
	stop = sync.OnceFunc(background.Run(func(ctx context.Context) { _ = p.serve(ctx, ln, port.tlsConfig()) }))
	t.Cleanup(stop)
	return ln.Addr().String(), stop
}

// newHTTP2Transport returns a transport that speaks only HTTP/2, and trusts siteCertificate.
func newHTTP2Transport(t *testing.T) *http.Transport {
	transport := &http.Transport{TLSClientConfig: testcert.Trusting(siteCertificate), Protocols: new(http.Protocols), DisableCompression: true}
	transport.Protocols.SetHTTP2(true)
	transport.TLSClientConfig.CurvePreferences = []tls.CurveID{tls.X25519} // the cheapest handshake
	t.Cleanup(transport.CloseIdleConnections)
	return transport
}

// frontOf returns the handler to which tests send their requests for p in HTTP/1.1. With overHTTP2, it translates them, and
// passes on an aborted stream as an aborted connection. Like a browser, it opens WebSockets without HTTP/2.
func frontOf(t *testing.T, p *Proxy) http.Handler {
	if !overHTTP2 {
		return p
	}
	address, _ := serveTLS(t, p)
	translator := &httputil.ReverseProxy{
		Transport: newHTTP2Transport(t), FlushInterval: -1, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError),
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host, r.Out.URL.RawQuery = "https", address, r.In.URL.RawQuery
			r.Out.Header.Del("Expect") // the translator's server has responded to it
			copyForwarded(r)
		},
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header["Upgrade"] != nil || !r.ProtoAtLeast(1, 1) {
			p.ServeHTTP(w, r)
			return
		}
		w.Header()["Content-Type"] = nil
		control := http.NewResponseController(w)
		_ = control.EnableFullDuplex()
		translator.ServeHTTP(w, r)
	})
}
