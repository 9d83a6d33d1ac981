package app

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

const (
	// maxRedirects is how many redirects the default check follows in a deploy.
	maxRedirects = 4
	// landingTimeout limits the requests for all their targets together. With one port, visitors wait meanwhile.
	landingTimeout = 5 * time.Second
)

// fetchLanding is like [healthCheck.fetch], but returns the status of the page at which a visitor arrives, because a redirect
// does not show that a release works.
//
// If that page does not respond, the redirect passes. The page may only be slow, or it may call its own site through the
// proxy, which holds that call until the check has passed.
func (h healthCheck) fetchLanding(ctx context.Context) (status int, err error) {
	r, err := h.visit(ctx)
	ctx, cancel := context.WithTimeout(ctx, landingTimeout)
	defer cancel()
	for hops := 0; r.redirect != "" && hops < maxRedirects; hops++ {
		h.url = r.redirect
		next, nextErr := h.visit(ctx)
		if next.status == 0 {
			break
		}
		r, err = next, nextErr
	}
	return r.status, err
}

// landingStatus returns the status with which a deploy compares the new release's, given the running release's response to h.
func (h healthCheck) landingStatus(ctx context.Context, status int) int {
	if !h.implicit || status/100 != 3 {
		return status
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	landing, _ := h.fetchLanding(ctx) // only the status is compared
	return cmp.Or(landing, status)
}

// redirectWithinSite returns the URL of the page to which resp redirects, or "" unless that is another page of the same site.
// The URL has the address of req, so a check never connects to anything but the application.
func redirectWithinSite(req *http.Request, resp *http.Response) string {
	to, err := req.URL.Parse(resp.Header.Get("Location"))
	if err != nil || resp.StatusCode/100 != 3 || to.RequestURI() == req.URL.RequestURI() {
		return ""
	}
	// The scheme and the port do not count, because a web server in front of the application may change both.
	isTarget := func(host string) bool {
		return host != "" && strings.EqualFold((&url.URL{Host: host}).Hostname(), to.Hostname())
	}
	if !slices.ContainsFunc([]string{req.URL.Host, req.Host, req.Header.Get("X-Forwarded-Host")}, isTarget) {
		return ""
	}
	page := url.URL{Scheme: req.URL.Scheme, Host: req.URL.Host, Path: to.Path, RawPath: to.RawPath, RawQuery: to.RawQuery}
	return page.String()
}
