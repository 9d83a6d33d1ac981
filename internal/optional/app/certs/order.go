package certs

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/httpclient"
)

const (
	userAgent    = "lsnode"
	orderTimeout = 5 * time.Minute
	maxReason    = 500 // characters of an authority's error that the record stores
)

// client is an ACME client for one exchange with the authority.
type client struct {
	acmez.Client
	transport *http.Transport
	// retryAfter is the longest wait that a response has requested for a rate limit or an outage. Package acmez does not
	// expose that header, and may send further requests to clean up.
	retryAfter time.Duration
}

func newClient(directory string) *client {
	c := &client{transport: httpclient.NewTransport()}
	c.ChallengeSolvers = map[string]acmez.Solver{acme.ChallengeTypeHTTP01: everyHost{}}
	c.Client.Client = &acme.Client{Directory: directory, UserAgent: userAgent, HTTPClient: &http.Client{Transport: c, Timeout: time.Minute}}
	return c
}

func (c *client) close() { c.transport.CloseIdleConnections() }

// RoundTrip implements [http.RoundTripper].
func (c *client) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := c.transport.RoundTrip(r)
	if err == nil {
		c.retryAfter = max(c.retryAfter, requestedWait(resp))
	}
	return resp, err
}

// requestedWait returns the Retry-After header of a response that reports a rate limit or an outage, and otherwise zero.
func requestedWait(resp *http.Response) time.Duration {
	if resp.StatusCode != http.StatusTooManyRequests && resp.StatusCode != http.StatusServiceUnavailable {
		return 0
	}
	value := resp.Header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	until, untilErr := http.ParseTime(value)
	now, nowErr := http.ParseTime(resp.Header.Get("Date"))
	if untilErr != nil || nowErr != nil {
		return 0
	}
	return max(until.Sub(now), 0)
}

// everyHost is a solver with nothing to do, because every host responds to challenges at all times.
type everyHost struct{}

func (everyHost) Present(context.Context, acme.Challenge) error { return nil }
func (everyHost) CleanUp(context.Context, acme.Challenge) error { return nil }

// order requests a certificate with a new key.
func (a *authority) order(ctx context.Context, h state.HTTPS, o order) (state.Certificate, *failure) {
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	c := newClient(a.directory)
	defer c.close()
	key, encoded := newKey()
	pair, err := c.obtain(ctx, h, o, key, encoded)
	if err != nil {
		return state.Certificate{}, &failure{reason: fmt.Sprintf("%.*s", maxReason, describe(err)), rejected: blamed(err, o.names),
			retryAfter: c.retryAfter}
	}
	return state.Certificate{Names: o.names, Chain: pair.Certificate, Key: encoded, NotBefore: pair.Leaf.NotBefore,
		NotAfter: pair.Leaf.NotAfter, Obtained: a.clock.now(), Directory: a.directory, Account: h.Account.Thumbprint}, nil
}

func (c *client) obtain(ctx context.Context, h state.HTTPS, o order, key crypto.Signer, encoded state.PrivateKey) (*tls.Certificate, error) {
	parsed, err := x509.ParsePKCS8PrivateKey(h.Account.Key)
	signer, ok := parsed.(crypto.Signer)
	if err != nil || !ok {
		return nil, errors.New("the account's key is damaged; set --https off, and then the names again")
	}
	// For a known key, the authority returns the existing account.
	account, err := c.NewAccount(ctx, acme.Account{PrivateKey: signer, TermsOfServiceAgreed: true})
	if err != nil {
		return nil, err
	}
	csr, err := acmez.NewCSR(key, o.names)
	if err != nil {
		return nil, err
	}
	params, err := acmez.OrderParametersFromCSR(account, csr)
	if err != nil {
		return nil, err
	}
	if o.replaces {
		if params.Replaces, err = x509.ParseCertificate(newest(h).Chain[0]); err != nil {
			return nil, err
		}
	}
	chains, err := c.ObtainCertificate(ctx, params)
	if err != nil {
		return nil, err
	}
	for _, chain := range chains { // the authority's default comes first
		if pair, err := tls.X509KeyPair(chain.ChainPEM, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: encoded})); err == nil {
			return &pair, nil
		}
	}
	return nil, errors.New("the authority sent no certificate for the requested key")
}

// describe returns the authority's own words for an error, if it has any.
func describe(err error) string {
	problem, ok := errors.AsType[acme.Problem](err)
	if !ok || problem.Detail == "" {
		return err.Error()
	}
	details := []string{problem.Detail}
	for _, sub := range problem.Subproblems {
		details = append(details, sub.Detail)
	}
	return strings.Join(details, "; ") + " (" + strings.TrimPrefix(problem.Type, acme.ProblemTypeNamespace) + ")"
}

// blamed returns the ordered names that the authority gives as the cause of an error.
func blamed(err error, ordered []string) []string {
	problem, ok := errors.AsType[acme.Problem](err)
	if !ok || problem.Type == acme.ProblemTypeServerInternal {
		return nil
	}
	var names []string
	if authorization, ok := problem.Resource.(acme.Authorization); ok {
		names = append(names, authorization.IdentifierValue())
	}
	for _, sub := range problem.Subproblems {
		names = append(names, sub.Identifier.Value)
	}
	// If these errors concern a single name, some authorities mention it only in the text.
	concernsNames := []string{acme.ProblemTypeRejectedIdentifier, acme.ProblemTypeCAA}
	if len(names) == 0 && slices.Contains(concernsNames, problem.Type) {
		for _, word := range strings.Fields(problem.Detail) {
			names = append(names, strings.Trim(word, `"':,.()`))
		}
	}
	return slices.DeleteFunc(slices.Clone(ordered), func(name string) bool { return !slices.Contains(names, name) })
}

// newKey returns a new key, and its encoding.
func newKey() (*ecdsa.PrivateKey, state.PrivateKey) {
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader) // neither call fails for this curve
	encoded, _ := x509.MarshalPKCS8PrivateKey(key)
	return key, encoded
}

// newAccount returns an account with a new key. The authority learns of it with the first order.
func newAccount() state.Account {
	key, encoded := newKey()
	thumbprint, _ := (&acme.Account{PrivateKey: key}).Thumbprint() // it does not fail for this curve
	return state.Account{Key: encoded, Thumbprint: thumbprint}
}
