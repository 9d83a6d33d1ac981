//go:build linux

package frontends

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// recordingAuthority is one cluster's Pebble, behind a server that records its orders. That server also stands in for what
// Pebble lacks: renewal advice (ARI) and rate limits.
type recordingAuthority struct {
	url    string // of the directory
	roots  *x509.CertPool
	pebble *httputil.ReverseProxy

	mu          sync.Mutex
	requests    int
	validations int
	orders      []recordedOrder
	behavior    authorityBehavior
	held        int // requests for finalization that got no response
}

type authorityBehavior struct {
	advisesRenewal bool // of every certificate, immediately
	limitAfter     int  // if not 0, the number of orders after which it reports a rate limit of a day
	holds          bool // it does not respond to the request that finalizes an order
	reuses         bool // it reuses valid authorizations, as Let's Encrypt does
}

type recordedOrder struct {
	at       time.Time
	names    string // sorted, and separated by spaces
	replaces string
}

// startRecordingAuthority starts the authority of the cluster with the given number. It needs [preparePebble].
func startRecordingAuthority(t *testing.T, number int, lifetime time.Duration, behavior authorityBehavior) *recordingAuthority {
	t.Helper()
	port := 14000 + number
	var variables []string
	if behavior.reuses {
		variables = []string{"PEBBLE_AUTHZREUSE=100"}
	}
	a := &recordingAuthority{roots: startPebble(t, port, lifetime, variables...), behavior: behavior}
	// Pebble derives its URLs from the Host header, which the proxy keeps.
	a.pebble = httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: fmt.Sprint("127.0.0.1:", port)})
	a.pebble.ErrorLog = log.New(io.Discard, "", 0)
	server := httptest.NewTLSServer(a)
	t.Cleanup(server.Close)
	a.url = server.URL + "/dir"
	return a
}

func (a *recordingAuthority) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // Pebble rejects a truncated request
	r.Body = io.NopCloser(bytes.NewReader(body))
	isOrder := r.URL.Path == "/order-plz"
	a.mu.Lock()
	if a.requests++; isOrder {
		a.orders = append(a.orders, decodeOrder(body))
	}
	if strings.HasPrefix(r.URL.Path, "/chalZ/") {
		a.validations++
	}
	behavior, orders := a.behavior, len(a.orders)
	holds := behavior.holds && strings.HasPrefix(r.URL.Path, "/finalize-order/")
	if holds {
		a.held++
	}
	a.mu.Unlock()
	switch {
	case holds:
		<-r.Context().Done()
	case isOrder && behavior.limitAfter > 0 && orders > behavior.limitAfter:
		w.Header().Set("Retry-After", "86400")
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusTooManyRequests)
		fmt.Fprint(w, `{"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many certificates"}`)
	case behavior.advisesRenewal && r.URL.Path == "/dir":
		response := httptest.NewRecorder()
		a.pebble.ServeHTTP(response, r)
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, strings.Replace(response.Body.String(), "{", `{"renewalInfo": "https://`+r.Host+`/advice",`, 1))
	case strings.HasPrefix(r.URL.Path, "/advice/"):
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"suggestedWindow": {"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"}}`)
	default:
		a.pebble.ServeHTTP(w, r)
	}
}

// decodeOrder reads a request for a new order. A malformed one has no names.
func decodeOrder(request []byte) recordedOrder {
	var signed struct{ Payload string }
	var order struct {
		Identifiers []struct{ Value string }
		Replaces    string
	}
	_ = json.Unmarshal(request, &signed)
	payload, _ := base64.RawURLEncoding.DecodeString(signed.Payload)
	_ = json.Unmarshal(payload, &order)
	var names []string
	for _, identifier := range order.Identifiers {
		names = append(names, identifier.Value)
	}
	slices.Sort(names)
	return recordedOrder{at: time.Now(), names: strings.Join(names, " "), replaces: order.Replaces}
}

// with calls f, which may read and change the fields that a.mu guards.
func (a *recordingAuthority) with(f func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f()
}

// expectOrders checks the names of all orders so far, and returns those orders.
func (a *recordingAuthority) expectOrders(t *testing.T, want ...string) (orders []recordedOrder) {
	t.Helper()
	a.with(func() { orders = slices.Clone(a.orders) })
	if !slices.EqualFunc(orders, want, func(o recordedOrder, names string) bool { return o.names == names }) {
		t.Fatalf("the authority got the orders %+v, want %q", orders, want)
	}
	return orders
}

// expectRetries is like expectOrders, but waits for the last order, which may repeat.
func (a *recordingAuthority) expectRetries(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	testenv.Eventually(t, "the orders", func() bool {
		got = nil
		a.with(func() {
			for _, o := range a.orders {
				got = append(got, o.names)
			}
		})
		return len(got) >= len(want)
	})
	last := len(want) - 1
	if !slices.Equal(append(got[:last:last], slices.Compact(slices.Clone(got[last:]))...), want) {
		t.Fatalf("the authority got the orders %q, want %q", got, want)
	}
}

// served returns the certificate that a host serves for a name, if a client would accept it.
func (a *recordingAuthority) served(host, name string) (*x509.Certificate, error) {
	conn, err := tls.Dial("tcp", host+":443", &tls.Config{RootCAs: a.roots, ServerName: name})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.ConnectionState().PeerCertificates[0], nil
}

// setPublicAddress sets the record by which the authorities resolve a name. An empty address removes it.
func setPublicAddress(t *testing.T, name, address string) {
	t.Helper()
	paths := []string{"clear-a", "add-a"}
	if address == "" {
		paths = paths[:1]
	}
	for _, path := range paths {
		resp, err := http.Post("http://127.0.0.1:8055/"+path, "", strings.NewReader(`{"host":"`+name+`.","addresses":["`+address+`"]}`))
		testenv.Must(t, err)
		resp.Body.Close()
	}
}
