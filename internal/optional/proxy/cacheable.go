package proxy

import (
	"net/http"
	"strconv"
	"strings"
	"time"
)

// cacheable reports whether a response's header explicitly lets a shared cache reuse the response (RFC 9111
// and RFC 9213).
func cacheable(h http.Header) bool {
	// A CDN obeys its own header instead of Cache-Control. Other caches ignore that header.
	if allowed, _ := sharedCaching(h["Cdn-Cache-Control"]); allowed {
		return true
	}
	allowed, decided := sharedCaching(h["Cache-Control"])
	if decided || len(h["Expires"]) == 0 {
		return allowed
	}
	expires, err := http.ParseTime(h["Expires"][0])
	return err == nil && expires.After(time.Now())
}

// sharedCaching evaluates the values of a Cache-Control header. The decided result is false if they neither
// allow nor forbid shared caching.
func sharedCaching(values []string) (allowed, decided bool) {
	var public, fresh, revalidate bool
	for _, value := range values {
		for directive := range strings.SplitSeq(value, ",") {
			name, argument, _ := strings.Cut(strings.TrimSpace(directive), "=")
			switch strings.ToLower(name) {
			case "private", "no-store":
				return false, true
			case "public", "s-maxage":
				public = true
			case "no-cache":
				revalidate = true
			case "max-age":
				seconds, _ := strconv.ParseUint(strings.Trim(argument, `"`), 10, 64) // an invalid age means stale
				fresh, decided = seconds > 0, true
			}
		}
	}
	return public || fresh && !revalidate, decided || public || revalidate
}
