package certs

import (
	"context"
	"crypto/x509"
	"fmt"
	"net/http"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

const (
	// refreshInterval is the time between requests for the authority's clock and advice, unless the authority asks for less.
	refreshInterval    = 6 * time.Hour
	minRefreshInterval = time.Minute
	queryTimeout       = 30 * time.Second
	// maxReconnectWait limits the wait between requests to an authority that does not respond.
	maxReconnectWait = time.Minute
)

// authority holds what the primary knows about the certificate authority. It is not safe for concurrent use.
type authority struct {
	directory string
	clock     authorityClock
	advice    advice

	err       error // of the last request for the directory
	failures  int   // consecutive such errors
	retryAt   time.Time
	refreshAt time.Time

	deactivateAt time.Time // when to retry [Site.deactivateRetired]
}

// authorityClock extrapolates the authority's time with this host's monotonic clock. The zero value is this host's wall clock.
type authorityClock struct{ remote, local time.Time }

func (c authorityClock) now() time.Time {
	if c.remote.IsZero() {
		return time.Now().UTC()
	}
	return c.remote.Add(time.Since(c.local))
}

// advice is the time at which the authority wants a certificate to be renewed (RFC 9773).
type advice struct {
	obtained time.Time // identifies the certificate
	at       time.Time // zero if the authority gives no advice
}

// timeFor returns the advised time, or zero if the advice concerns another certificate.
func (a advice) timeFor(cert state.Certificate) time.Time {
	if !a.obtained.Equal(cert.Obtained) {
		return time.Time{}
	}
	return a.at
}

// readClock requests the directory, and sets a.clock from the response. It reports whether the authority has responded. After
// a failure, it sends no request for a while.
func (a *authority) readClock(ctx context.Context) bool {
	if time.Now().Before(a.retryAt) {
		return false
	}
	if a.err = a.requestDirectory(ctx); a.err != nil {
		a.retryAt = time.Now().Add(backoff.Delay(time.Second, maxReconnectWait, a.failures))
		a.failures++
		return false
	}
	a.failures = 0
	return true
}

func (a *authority) requestDirectory(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, a.directory, nil)
	if err != nil {
		return err
	}
	r.Header.Set("User-Agent", userAgent)
	client := newClient(a.directory)
	defer client.close()
	resp, err := client.HTTPClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s responds with status %d", a.directory, resp.StatusCode)
	}
	if remote, err := http.ParseTime(resp.Header.Get("Date")); err == nil {
		a.clock = authorityClock{remote: remote, local: time.Now()}
	}
	return nil
}

// refresh requests the authority's time, and its advice on the newest certificate, unless both are recent.
func (a *authority) refresh(ctx context.Context, h state.HTTPS) {
	cert := newest(h)
	isRecent := a.err == nil && a.advice.obtained.Equal(cert.Obtained) && time.Now().Before(a.refreshAt)
	if isRecent || !a.readClock(ctx) {
		return
	}
	a.advice, a.refreshAt = advice{obtained: cert.Obtained, at: a.advice.timeFor(cert)}, time.Now().Add(refreshInterval)
	if cert.Directory != a.directory {
		return
	}
	leaf, err := x509.ParseCertificate(cert.Chain[0])
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	client := newClient(a.directory)
	defer client.close()
	info, err := client.GetRenewalInfo(ctx, leaf)
	if err != nil { // not every authority offers advice
		return
	}
	a.advice.at = info.SelectedTime
	if info.RetryAfter != nil {
		a.refreshAt = time.Now().Add(min(max(time.Until(*info.RetryAfter), minRefreshInterval), refreshInterval))
	}
}
