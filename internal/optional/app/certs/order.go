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
	*acme.Client
	transport *http.Transport
	// retryAfter is the longest wait that a response has requested for a rate limit or an outage. Package acmez does not
	// expose that header, and other requests may follow that response.
	retryAfter time.Duration
}

func newClient(directory string) *client {
	c := &client{transport: httpclient.NewTransport()}
	c.Client = &acme.Client{Directory: directory, UserAgent: userAgent, HTTPClient: &http.Client{Transport: c, Timeout: time.Minute}}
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

// order requests a certificate with a new key.
func (a *authority) order(ctx context.Context, h state.HTTPS, o order) (state.Certificate, *failure) {
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	c := newClient(a.directory)
	defer c.close()
	key, encoded := newKey()
	pair, err := c.obtain(ctx, h, o, key, encoded)
	if err != nil {
		return state.Certificate{}, &failure{reason: describe(err), rejected: rejections(err, o.names), retryAfter: c.retryAfter,
			deactivated: errors.Is(err, errDeactivated)}
	}
	return state.Certificate{Names: o.names, Chain: pair.Certificate, Key: encoded, NotBefore: pair.Leaf.NotBefore,
		NotAfter: pair.Leaf.NotAfter, Obtained: a.clock.now(), Directory: a.directory, Account: h.Account.Thumbprint}, nil
}

// obtain carries out an order (RFC 8555, section 7.4). Unlike acmez's ObtainCertificate, it deactivates no authorization
// after a failure, so the next order validates only the names that have failed.
func (c *client) obtain(ctx context.Context, h state.HTTPS, o order, key crypto.Signer, encoded state.PrivateKey) (*tls.Certificate, error) {
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: o.names}, key)
	if err != nil {
		return nil, err
	}
	account, err := c.signIn(ctx, h.Account.Key, false)
	if err != nil {
		return nil, err
	}
	placed, err := c.place(ctx, account, h, o)
	if err != nil {
		return nil, err
	}
	if err := c.authorize(ctx, account, placed.Authorizations); err != nil {
		return nil, err
	}
	if placed, err = c.FinalizeOrder(ctx, account, placed, csr); err != nil {
		return nil, err
	}
	chains, err := c.GetCertificateChain(ctx, account, placed.Certificate)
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

// place creates an order at the authority.
func (c *client) place(ctx context.Context, account acme.Account, h state.HTTPS, o order) (acme.Order, error) {
	var request acme.Order
	for _, name := range o.names {
		request.Identifiers = append(request.Identifiers, acme.Identifier{Type: "dns", Value: name})
	}
	if o.replaces {
		old, err := x509.ParseCertificate(newest(h).Chain[0])
		if err != nil {
			return request, err
		}
		if request.Replaces, err = acme.ARIUniqueIdentifier(old); err != nil {
			return request, err
		}
	}
	placed, err := c.NewOrder(ctx, account, request)
	if hasType(err, acme.ProblemTypeAlreadyReplaced) {
		request.Replaces = ""
		return c.NewOrder(ctx, account, request)
	}
	return placed, err
}

// validationErrors holds an error for each name whose validation has not succeeded.
type validationErrors []error

func (e validationErrors) Error() string   { return e[0].Error() }
func (e validationErrors) Unwrap() []error { return e }

// authorize lets the authority validate each name that has no valid authorization, and waits for all results. There is nothing
// to prepare, because every host responds to challenges at all times.
func (c *client) authorize(ctx context.Context, account acme.Account, urls []string) error {
	var started []acme.Authorization
	for _, url := range urls {
		authorization, err := c.GetAuthorization(ctx, account, url)
		if err == nil && authorization.Status == acme.StatusPending {
			err = c.startValidation(ctx, account, authorization)
		}
		if err != nil {
			return err
		}
		started = append(started, authorization)
	}
	var failed validationErrors
	for _, authorization := range started {
		if _, err := c.PollAuthorization(ctx, account, authorization); err != nil {
			failed = append(failed, err)
		}
	}
	if len(failed) > 0 {
		return failed
	}
	return nil
}

// startValidation requests the HTTP challenge of a pending authorization, unless an interrupted order has done so.
func (c *client) startValidation(ctx context.Context, account acme.Account, authorization acme.Authorization) error {
	i := slices.IndexFunc(authorization.Challenges, func(c acme.Challenge) bool { return c.Type == acme.ChallengeTypeHTTP01 })
	if i < 0 {
		return fmt.Errorf("the authority offers no HTTP challenge for %s", authorization.IdentifierValue())
	}
	if authorization.Challenges[i].Status != acme.StatusPending {
		return nil
	}
	_, err := c.InitiateChallenge(ctx, account, authorization.Challenges[i])
	return err
}

// hasType reports whether the authority has sent an error of one of the given types.
func hasType(err error, types ...string) bool {
	problem, ok := errors.AsType[acme.Problem](err)
	return ok && slices.Contains(types, problem.Type)
}

// describe returns the authority's own words for an error, if it has any. It shortens them to maxReason.
func describe(err error) string {
	text := err.Error()
	if problem, ok := errors.AsType[acme.Problem](err); ok && problem.Detail != "" {
		details := []string{problem.Detail}
		for _, sub := range problem.Subproblems {
			details = append(details, sub.Detail)
		}
		text = strings.Join(details, "; ") + " (" + strings.TrimPrefix(problem.Type, acme.ProblemTypeNamespace) + ")"
	}
	return fmt.Sprintf("%.*s", maxReason, text)
}

// rejections returns the ordered names that the authority blames for a failed order, each with its own reason.
func rejections(err error, ordered []string) (all []state.Rejection) {
	causes, ok := errors.AsType[validationErrors](err)
	if !ok {
		causes = validationErrors{err}
	}
	for _, cause := range causes {
		for _, name := range blamed(cause, ordered) {
			all = append(withoutRejections(all, name), state.Rejection{Name: name, Reason: describe(cause)})
		}
	}
	return all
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
