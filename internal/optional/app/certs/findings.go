package certs

import (
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
)

// observations holds what this host has found out besides the record.
type observations struct {
	declareErr error // why this host's changed flags are not applied yet

	// Only a primary sets these fields.
	checks       map[string]error // see [situation]; never modified
	authorityErr error            // why the last request for the authority's directory failed
	clock        authorityClock
}

// Finding is a problem or a notice about the cluster's certificates.
type Finding struct {
	Message, Remedy string
	Notice          bool // the name is served, and there is time left, so no health check fails
	Transient       bool // no obstacle is known, so a certificate should arrive within seconds
}

// findings returns a problem for each name without a certificate, or with less than a quarter of its lifetime left. It returns
// a notice for each other name whose key is exposed, or whose next certificate has met an obstacle.
func findings(h state.HTTPS, o observations, now time.Time) (all []Finding) {
	if o.declareErr != nil {
		all = append(all, Finding{Message: fmt.Sprintf("--https is not applied yet: %v", o.declareErr), Transient: true,
			Remedy: "lsnode applies it once all nodes are upgraded, and a majority is up"})
	}
	for _, name := range h.Names {
		cause, remedy, blocked := obstacle(h, o, name)
		f := Finding{Remedy: remedy, Transient: !blocked}
		i := serving(h, name, now)
		if i < 0 {
			f.Message = fmt.Sprintf("%s has no certificate: %s", name, cause)
			all = append(all, f)
			continue
		}
		cert := h.Certificates[i]
		end := cert.NotAfter.UTC().Format(time.RFC3339)
		switch left := cert.NotAfter.Sub(now); {
		case left <= 0:
			f.Message = fmt.Sprintf("the certificate of %s expired at %s: %s", name, end, cause)
		case left < lifetime(cert)/4:
			f.Message = fmt.Sprintf("the certificate of %s expires at %s, and is not renewed: %s", name, end, cause)
		case cert.Exposed:
			f.Message, f.Notice = fmt.Sprintf("the certificate of %s still has its key from before the token rotation: %s", name, cause), true
		case blocked:
			f.Message, f.Notice = fmt.Sprintf("%s has a certificate until %s, but may not get the next one: %s", name, end, cause), true
		default:
			continue
		}
		all = append(all, f)
	}
	return all
}

// obstacle describes why a name gets no new certificate. Blocked is false if no obstacle is known.
func obstacle(h state.HTTPS, o observations, name string) (cause, remedy string, blocked bool) {
	retry := "lsnode retries after " + h.Orders.Next.UTC().Format(time.RFC3339)
	if canShortenWait(h) {
		retry += ", or sooner if you pass the same --https to lsnode setup"
	}
	reason, rejected := rejection(h, name)
	switch {
	case o.checks[name] != nil:
		return fmt.Sprintf("the name does not lead to this cluster: %v", o.checks[name]),
			"point its DNS records at the hosts and let port 80 reach lsnode's proxy, or remove it from --https; " +
				"if the hosts cannot reach their own public address, also add the name to /etc/hosts on each", true
	case o.authorityErr != nil:
		return fmt.Sprintf("cannot reach the authority: %v", o.authorityErr),
			"check --https-acme, and that this host may connect to it; SSL_CERT_FILE adds trust in a private authority", true
	case rejected:
		return "the authority rejects the name: " + reason,
			"check that all its A and AAAA records lead to the hosts, that port 80 is open to the internet, and that its CAA " +
				"records allow the authority; " + retry, true
	case h.Orders.Error != "":
		return "the last order failed: " + h.Orders.Error, "correct what the authority reports; " + retry, true
	case h.Orders.Attempts > 0:
		return "an order is running, or was interrupted", "wait; if it was interrupted, " + retry, false
	}
	return "the primary is about to order one", "wait a few seconds", false
}
