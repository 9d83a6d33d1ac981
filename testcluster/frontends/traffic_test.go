//go:build linux

package frontends

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// noCluster is the part of a cluster that a proxy uses for passthrough paths.
type noCluster struct{ proxy.Cluster }

func (noCluster) Self() (id, name string) { return "n1", "n1" }
func (noCluster) View() proxy.View        { return proxy.View{} }

// forged is the value of headers that must not reach the application.
const forged = "192.0.2.1"

// startApplication serves an application on port 3000 and lsnode's proxy on port 8080 of every address. Health
// checks on port 7480 succeed. The application's event stream breaks when a value is sent on the result.
func startApplication(t *testing.T) (breakStream chan struct{}) {
	t.Helper()
	breakStream = make(chan struct{}, 1)
	application := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/events" {
			visitor, _, _ := strings.Cut(r.Header.Get("X-Forwarded-For"), ",")
			fmt.Fprintln(w, r.Header["X-Forwarded-Host"], r.Header["Forwarded"])
			fmt.Fprint(w, visitor, r.Header["X-Real-Ip"])
			for name, values := range r.Header {
				if slices.Contains(values, forged) {
					fmt.Fprint(w, "\nforged ", name)
				}
			}
			return
		}
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, "data: first\n")
		_ = http.NewResponseController(w).Flush()
		select {
		case <-breakStream:
		case <-r.Context().Done():
		}
		panic(http.ErrAbortHandler)
	})
	front := proxy.New(proxy.Config{Cluster: noCluster{}, Route: proxy.Route{Target: "127.0.0.1:3000"},
		Rules: proxy.Rules{Passthrough: []string{"*"}}, Logger: slog.New(slog.DiscardHandler)})
	for address, handler := range map[string]http.Handler{":3000": application, ":7480": application, ":8080": front} {
		ln, err := net.Listen("tcp", address)
		testenv.Must(t, err)
		s := &httptest.Server{Listener: ln, Config: &http.Server{Handler: handler}}
		s.Start()
		t.Cleanup(s.Close)
	}
	return breakStream
}

// Every configuration in the manual replaces the forwarding headers that a visitor sends, and passes events on
// immediately. With nginx and HAProxy, a truncated response does not look complete. Caddy 2.6 fails that check
// in any configuration, as the manual warns.
func TestConfigurationsPassTrafficFaithfully(t *testing.T) {
	if !isolate(t, "nginx", "caddy", "haproxy") {
		return
	}
	breakStream, certificates := startApplication(t), t.TempDir()
	cert, key := localCertificate(t, certificates)
	ownCertificate := []string{"\n" + site + " {", "\n" + site + " {\ntls " + cert + " " + key}
	for _, tt := range []struct {
		page, server string
		number       int
		address      string
		edits        []string
	}{
		{"load-balancers.md", "haproxy", 0, "10.0.0.10:80", []string{"bind :80", "bind 10.0.0.10:80", "1:80 ", "1:8080 ", "2:80 ", "2:8080 ", "3:80 ", "3:8080 "}},
		{"nginx.md", "nginx", tlsLines, "10.0.0.1:443", []string{"/etc/letsencrypt/live/" + site, certificates}},
		{"load-balancers.md", "haproxy", 1, "10.0.0.10:80", nil},
		{"load-balancers.md", "nginx", 0, "10.0.0.1:80", nil},
		{"nginx.md", "nginx", 0, "10.0.0.1:80", nil},
		{"address.md", "caddy", 0, "10.0.0.1:443", ownCertificate},
		{"address.md", "caddy", 1, "10.0.0.1:443", ownCertificate},
	} {
		t.Run(fmt.Sprint(tt.page, " ", tt.server, " ", tt.number), func(t *testing.T) {
			config := snippet(t, tt.page, tt.server, tt.number)
			if tt.server == "nginx" {
				config = siteBlock(t, tt.page, tt.number)
			}
			dir, config := t.TempDir(), replace(t, "\n"+config, tt.edits...)
			switch tt.server {
			case "nginx":
				startNginx(t, tt.address, config)
			case "caddy":
				serve(t, dir, "caddy", "run", "--config", write(t, dir, "Caddyfile", "{\nadmin off\n}"+config))
			case "haproxy":
				serve(t, dir, "haproxy", "-db", "-f", write(t, dir, "haproxy.cfg", config))
			}
			awaitPort(t, tt.address)
			if complete := checkTraffic(t, tt.address, breakStream); complete && tt.server != "caddy" {
				t.Error("a truncated response looks complete")
			}
		})
	}
}

// The numbers of nginx.md's blocks for HTTPS.
const (
	tlsLines   = 2
	relayBlock = 3
)

// siteBlock returns the site's nginx block from nginx.md, with the lines that a page's block replaces.
func siteBlock(t *testing.T, page string, number int) string {
	t.Helper()
	block, lines := snippet(t, "nginx.md", "nginx", 0), snippet(t, page, "nginx", number)
	switch {
	case number == tlsLines:
		return replace(t, block, "listen 80;\n", lines)
	case page == "load-balancers.md":
		upstream, _, _ := strings.Cut(block, "map ")
		return replace(t, block, upstream, lines)
	}
	return block
}

// The site's block has the settings that keep nginx from repeating a write or taking the site down. No other page has a
// copy of it, which could drift.
func TestManualHasOneNginxBlock(t *testing.T) {
	block := strings.Join(strings.Fields(snippet(t, "nginx.md", "nginx", 0)), " ")
	for setting, want := range map[string]bool{
		"'' '';": true, "proxy_read_timeout 120s;": true, "proxy_next_upstream_timeout 50s;": true, "proxy_buffering": false,
	} {
		if got := strings.Contains(block, setting); got != want {
			t.Errorf("nginx.md has %q: %t, want %t", setting, got, want)
		}
	}
	if strings.Contains(snippet(t, "load-balancers.md", "nginx", 0), "proxy_pass") {
		t.Error("load-balancers.md repeats the site's block")
	}
}

// checkTraffic checks the headers and events that pass through the server at address. It then breaks the event
// stream, and reports whether the stream looked complete.
func checkTraffic(t *testing.T, address string, breakStream chan<- struct{}) (complete bool) {
	t.Helper()
	transport, url := dialing(address), "http://"+site
	if strings.HasSuffix(address, ":443") {
		transport.TLSClientConfig, url = &tls.Config{InsecureSkipVerify: true}, "https://"+site
	}
	client := &http.Client{Transport: transport, Timeout: 25 * time.Second}
	r, err := http.NewRequest("GET", url, nil)
	testenv.Must(t, err)
	r.Header = http.Header{"X-Forwarded-Host": {"other.example"}, "Forwarded": {"host=other.example"}}
	// WSGI and CGI servers do not distinguish an underscore from a hyphen.
	for _, name := range []string{"X-Forwarded-For", "X-Real-IP", "X-Forwarded-Port", "X-Forwarded-Proto", "X_Forwarded_For", "X_Real_IP"} {
		r.Header.Set(name, forged)
	}
	var visitor string
	r = r.WithContext(httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) {
		visitor, _, _ = net.SplitHostPort(c.Conn.LocalAddr().String())
	}}))
	var resp *http.Response
	testenv.Succeeds(t, "the check passes", func() (err error) { // Caddy listens before it has loaded its certificate
		resp, err = client.Do(r)
		return err
	})
	defer resp.Body.Close()
	want := fmt.Sprintf("[%s] []\n%s[%[2]s]", site, visitor)
	if got, err := io.ReadAll(resp.Body); err != nil || string(got) != want {
		t.Errorf("the application received X-Forwarded-Host, Forwarded, X-Forwarded-For and X-Real-IP as %q, %v; want %q", got, err, want)
	}

	stream, err := client.Get(url + "/events")
	testenv.Must(t, err)
	defer stream.Body.Close()
	events := bufio.NewReader(stream.Body)
	if line, err := events.ReadString('\n'); line != "data: first\n" {
		t.Fatalf("the first event is %q, %v", line, err)
	}
	breakStream <- struct{}{}
	_, err = io.ReadAll(events)
	return err == nil
}
