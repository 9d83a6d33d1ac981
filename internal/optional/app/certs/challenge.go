package certs

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/network"
)

const (
	challengePath = "/.well-known/acme-challenge/"
	tokenAlphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_" // base64url
	// checkDialTimeout is shared by a name's addresses. The rest of checkTimeout is left for the response.
	checkDialTimeout = 8 * time.Second
	checkTimeout     = 15 * time.Second
)

// ServeChallenge responds if r is an HTTP challenge for one of the cluster's names, and reports whether it did.
func (s *Site) ServeChallenge(w http.ResponseWriter, r *http.Request) bool {
	token, isChallenge := strings.CutPrefix(r.URL.Path, challengePath)
	if !isChallenge {
		return false
	}
	h := &s.current.Load().Record
	if name, _, _ := strings.Cut(strings.ToLower(r.Host), ":"); !slices.Contains(h.Names, name) {
		return false
	}
	// The response repeats the token, so any other character could be used to plant content on the site.
	if token == "" || strings.Trim(token, tokenAlphabet) != "" || h.Account.Thumbprint == "" {
		http.NotFound(w, r)
		return true
	}
	w.Header().Set("Content-Type", "text/plain")
	w.Header().Set("Cache-Control", "no-store")
	_, _ = io.WriteString(w, keyAuthorization(token, h.Account.Thumbprint)) // the authority reports a broken connection
	return true
}

// keyAuthorization returns the response to a challenge (RFC 8555, section 8.1).
func keyAuthorization(token, thumbprint string) string { return token + "." + thumbprint }

// checkAll runs [check] for several names concurrently.
func checkAll(ctx context.Context, names []string, thumbprint string) map[string]error {
	errs := make([]error, len(names))
	var checks sync.WaitGroup
	for i, name := range names {
		checks.Go(func() { errs[i] = check(ctx, name, thumbprint) })
	}
	checks.Wait()
	results := map[string]error{}
	for i, name := range names {
		results[name] = errs[i]
	}
	return results
}

// check returns nil if a name leads to the cluster whose account has the given thumbprint. Like an authority, it uses no
// HTTP proxy, and follows a redirect to HTTPS without verifying the certificate there. An error names the last address that
// the check has reached or tried.
func check(ctx context.Context, name, thumbprint string) error {
	client := &http.Client{Timeout: checkTimeout, Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
		DialContext: func(dialing context.Context, _, address string) (net.Conn, error) {
			return network.From(ctx).Dial(dialing, net.Dialer{Timeout: checkDialTimeout}, address)
		},
	}}
	token := rand.Text() // no cache knows the response
	var reached net.Addr // of the last request's connection, or nil
	trace := &httptrace.ClientTrace{
		GetConn: func(string) { reached = nil },
		GotConn: func(got httptrace.GotConnInfo) { reached = got.Conn.RemoteAddr() },
	}
	r, err := http.NewRequestWithContext(httptrace.WithClientTrace(ctx, trace), http.MethodGet, "http://"+name+challengePath+token, nil)
	if err != nil {
		return err
	}
	resp, err := client.Do(r)
	if err != nil {
		if request, ok := errors.AsType[*url.Error](err); ok {
			err = request.Err // without the URL, whose token changes with each check
		}
		if reached != nil {
			return fmt.Errorf("the server at %s sends no usable response: %w", reached, err)
		}
		return err // the error of a dial has the address
	}
	defer resp.Body.Close()
	want := keyAuthorization(token, thumbprint)
	if got, _ := io.ReadAll(io.LimitReader(resp.Body, int64(len(want))+1)); string(got) != want {
		return fmt.Errorf("another server responds at %s, with status %d", reached, resp.StatusCode)
	}
	return nil
}
